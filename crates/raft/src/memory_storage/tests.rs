use super::*;
use crate::types::NO_LIMIT;

fn entries(terms: &[(u64, u64)]) -> Vec<Entry> {
    let entry = |(index, term): &(u64, u64)| Entry {
        term: *term,
        index: *index,
        ..Entry::default()
    };
    terms.iter().map(entry).collect()
}

fn storage(before: (u64, u64), terms: &[(u64, u64)]) -> MemoryStorage {
    let mut storage = MemoryStorage::new();
    let mut snapshot = Snapshot::default();
    (snapshot.metadata.index, snapshot.metadata.term) = before;
    storage.apply_snapshot(snapshot).unwrap();
    storage.append(&entries(terms));
    storage
}

fn all(storage: &MemoryStorage) -> Vec<Entry> {
    let (first, last) = (storage.first_index(), storage.last_index());
    storage.entries(first, last + 1, NO_LIMIT).unwrap()
}

#[test]
fn append_overwrites_extends_and_skips_what_is_compacted() {
    type Terms<'a> = &'a [(u64, u64)];
    let cases: &[(Terms, Terms)] = &[
        (&[(1, 1), (2, 2)], &[(4, 4), (5, 5)]),
        (&[(3, 3), (4, 4), (5, 5)], &[(4, 4), (5, 5)]),
        (&[(3, 3), (4, 6), (5, 6)], &[(4, 6), (5, 6)]),
        (&[(2, 3), (3, 3), (4, 5)], &[(4, 5)]),
        (&[(4, 5)], &[(4, 5)]),
        (&[(6, 5)], &[(4, 4), (5, 5), (6, 5)]),
    ];
    for (added, expected) in cases {
        let mut storage = storage((3, 3), &[(4, 4), (5, 5)]);
        storage.append(&entries(added));
        assert_eq!(all(&storage), entries(expected), "{added:?}");
    }
}

#[test]
#[should_panic(expected = "missing log entry")]
fn append_refuses_a_gap() {
    storage((3, 3), &[(4, 4)]).append(&entries(&[(6, 6)]));
}

#[test]
fn compaction_keeps_the_term_before_the_first_entry() {
    let mut storage = storage((3, 3), &[(4, 4), (5, 5), (6, 6)]);
    assert_eq!(storage.compact(3), Err(StorageError::Compacted));
    assert_eq!(storage.compact(7), Err(StorageError::Unavailable));
    storage.compact(5).unwrap();
    assert_eq!(storage.term(4), Err(StorageError::Compacted));
    assert_eq!(storage.term(5), Ok(5));
    assert_eq!(storage.term(6), Ok(6));
    assert_eq!(storage.term(7), Err(StorageError::Unavailable));
    assert_eq!((storage.first_index(), storage.last_index()), (6, 6));
    assert_eq!(
        storage.entries(5, 7, NO_LIMIT),
        Err(StorageError::Compacted)
    );
    assert_eq!(
        storage.entries(6, 8, NO_LIMIT),
        Err(StorageError::Unavailable)
    );
}

#[test]
fn a_read_is_limited_by_size_but_returns_at_least_one_entry() {
    let storage = storage((3, 3), &[(4, 4), (5, 5), (6, 6)]);
    let one = entries(&[(4, 4)])[0].encoded_len();
    for (max_size, count) in [
        (0, 1),
        (one, 1),
        (2 * one, 2),
        (3 * one - 1, 2),
        (NO_LIMIT, 3),
    ] {
        assert_eq!(
            storage.entries(4, 7, max_size).unwrap().len(),
            count,
            "{max_size}"
        );
    }
}

#[test]
fn the_configuration_to_start_with_leaves_the_snapshot_alone() {
    let mut storage = storage((3, 3), &[(4, 4)]);
    let ahead = ConfState {
        voters: vec![1, 2],
        ..ConfState::default()
    };
    storage.set_conf_state(ahead.clone());
    assert_eq!(storage.initial_state().1, ahead);
    assert_eq!(
        storage.snapshot().unwrap().metadata.conf_state,
        ConfState::default()
    );
}

#[test]
fn snapshots_only_go_forward() {
    let mut storage = storage((3, 3), &[(4, 4), (5, 5)]);
    let conf_state = ConfState {
        voters: vec![1],
        ..ConfState::default()
    };
    let made = storage.create_snapshot(4, Some(conf_state.clone()), Bytes::from_static(b"x"));
    assert_eq!(
        made.unwrap().metadata,
        crate::types::SnapshotMetadata {
            conf_state,
            index: 4,
            term: 4,
        }
    );
    let again = storage.create_snapshot(4, None, Bytes::new());
    assert_eq!(again.unwrap_err(), StorageError::SnapshotOutOfDate);
    let later = storage.create_snapshot(9, None, Bytes::new());
    assert_eq!(later.unwrap_err(), StorageError::Unavailable);
    assert_eq!(
        storage.apply_snapshot(Snapshot::default()),
        Err(StorageError::SnapshotOutOfDate)
    );
    assert_eq!(storage.last_index(), 5);
}

#[test]
fn bytes_are_counted_through_truncation_and_compaction() {
    let entry = |(index, bytes)| Entry {
        index,
        term: 1,
        data: vec![0; bytes].into(),
        ..Entry::default()
    };
    let mut storage = MemoryStorage::new();
    assert_eq!(storage.bytes_between(0, 9), 0);
    storage.append(&[(1, 1), (2, 20), (3, 999), (4, 999)].map(entry));
    storage.append(&[(3, 300), (4, 4_000)].map(entry));
    assert_eq!(storage.bytes_between(0, 9), 4_321);
    storage.compact(1).unwrap();
    assert_eq!(storage.bytes_between(0, 3), 320);
    assert_eq!(storage.bytes_between(3, 2), 0);
    let before = [0, 3_999, 4_000, 4_319, 4_320].map(|bytes| storage.index_before(4, bytes));
    assert_eq!(before, [4, 4, 3, 2, 1]);
}
