//! Watchers that read what they missed from the database.

use super::*;
use crate::watch::budget::{TURN, cost};
use crate::watch::events::Events;
use crate::watch::large::READ_ROWS;
use crate::watch::watched_rows::LOOKED_AT;
use quorate_api::etcdserverpb::request_op::Request as Op;
use quorate_api::etcdserverpb::{RequestOp, TxnRequest};
use quorate_api::txn::Txn;
use quorate_api::wire::FromWire;

/// The messages in which a client gets these events.
fn messages(events: &Arc<Events>, fragment: bool) -> Vec<Piece> {
    match fragment {
        true => events.fragments(bounds().fragment_bytes),
        false => vec![events.whole()],
    }
}

/// Puts "k", deletes it, puts it again and so on, all in one revision.
fn change_in_one_revision(fixture: &mut Fixture, changes: usize, value: &str) {
    let op = |i| match i % 2 {
        0 => Op::RequestPut(PutRequest {
            key: "k".into(),
            value: value.to_owned().into(),
            ..Default::default()
        }),
        _ => Op::RequestDeleteRange(DeleteRangeRequest {
            key: "k".into(),
            ..Default::default()
        }),
    };
    let success = (0..changes).map(|i| RequestOp {
        request: Some(op(i)),
    });
    let txn = TxnRequest {
        success: success.collect(),
        ..Default::default()
    };
    let txn = Txn::from_wire(&txn.encode_to_vec().into()).unwrap();
    fixture.apply(Request::Txn(txn));
}

#[test]
fn a_key_that_changes_several_times_in_a_revision_loses_no_event() {
    const REVISIONS: usize = 300;
    // The index gives a key's changes in blocks, and a block may end within a revision, wherever the
    // revisions begin. Short values are sent from memory, long ones are read again from the database.
    for (changes, value_len) in [(2, 1), (3, 1), (2, 4000), (3, 4000)] {
        for changes_before in 0..changes {
            let mut fixture = Fixture::new(1, bounds());
            let value = "v".repeat(value_len);
            let mut expected = Vec::new();
            for _ in 0..changes_before {
                fixture.put("k", &value);
                expected.push((0, "k".to_owned(), fixture.store.revision()));
            }
            for _ in 0..REVISIONS {
                change_in_one_revision(&mut fixture, changes, &value);
                let revision = fixture.store.revision();
                let change = |i| (i as i32 % 2, "k".to_owned(), revision);
                expected.extend((0..changes).map(change));
            }
            fixture.commit();
            let ear = Ear::default();
            fixture.hub.open(1, Box::new(ear.clone()), 0);
            for fragment in [false, true] {
                let request = WatchCreateRequest {
                    fragment,
                    ..create("k", "", 2)
                };
                fixture.watch(1, request);
            }
            fixture.finish();
            let mut heard = [Vec::new(), Vec::new()];
            for message in ear.take() {
                let Message::Events {
                    to,
                    events,
                    fragment,
                    ..
                } = message
                else {
                    continue;
                };
                for piece in messages(&events, fragment) {
                    let response = WatchResponse::decode(piece.read().unwrap()).unwrap();
                    heard[to[0] as usize].extend(response.events.iter().map(told));
                }
            }
            for events in heard {
                assert!(
                    events == expected,
                    "{changes} changes a revision after {changes_before} others, values of \
                     {value_len} bytes: {} events of {}",
                    events.len(),
                    expected.len()
                );
            }
        }
    }
}

#[test]
fn few_rows_are_looked_at_for_a_piece_of_a_large_message() {
    let bounds = Bounds {
        rows: 100_000,
        message_bytes: 100,
        fragment_bytes: 150_000,
        ..bounds()
    };
    // Changes of another key between the events, length of the values, rows that are looked at for a piece.
    let cases = [
        (3 * READ_ROWS, 100_000, 1),
        (READ_ROWS - 1, 10, 1),
        (READ_ROWS - 2, 10, READ_ROWS),
    ];
    for (others, value_len, rows) in cases {
        let mut fixture = Fixture::new(1, bounds);
        let mut expected = Vec::new();
        for _ in 0..8 {
            (0..others).for_each(|_| fixture.put("other", "v"));
            fixture.put("w", &"v".repeat(value_len));
            expected.push((0, "w".to_owned(), fixture.store.revision()));
        }
        (0..others).for_each(|_| fixture.put("other", "v"));
        fixture.commit();
        let ear = Ear::default();
        fixture.hub.open(1, Box::new(ear.clone()), 0);
        let request = WatchCreateRequest {
            fragment: true,
            ..create("w", "x", 2)
        };
        fixture.watch(1, request);
        fixture.finish();
        let heard = ear.take();
        let [Message::Created { .. }, Message::Events { events, .. }] = &heard[..] else {
            panic!("{heard:?}");
        };
        for fragment in [false, true] {
            let mut all = Vec::new();
            for piece in messages(events, fragment) {
                let Piece::Read(mut reader) = piece else {
                    panic!("the message is too large for memory");
                };
                while !reader.is_empty() {
                    LOOKED_AT.set(0);
                    all.extend_from_slice(&reader.next_chunk(usize::MAX).unwrap());
                    assert_eq!(LOOKED_AT.get(), rows);
                }
            }
            // Messages that follow each other are decoded as one with the fields of all.
            let response = WatchResponse::decode(&all[..]).unwrap();
            let events: Vec<_> = response.events.iter().map(told).collect();
            assert_eq!(events, expected);
        }
    }
}

#[test]
fn looking_for_recent_events_counts_as_the_work_that_it_is() {
    const ROWS: usize = 1000;
    const WATCHERS: usize = 100;
    // The watched key has no event, or too many to be sent at once.
    for key in ["other", "k"] {
        let mut fixture = Fixture::new(1, bounds());
        (0..ROWS).for_each(|_| fixture.put(key, "v"));
        fixture.commit();
        fixture.finish();
        let inbox = fixture.hub.inbox();
        let _wakes = inbox.open(1, Box::new(Ear::default()));
        for _ in 0..WATCHERS {
            let what = Wanted::Watcher(Box::new(create("k", "", 2)));
            let _awake = inbox.request(1, inbox::Request { what, held: None });
        }
        let work = match key {
            "k" => notify::INLINE_EVENTS * (1 + cost::EVENT),
            _ => ROWS,
        };
        let mut made = 0;
        while made < WATCHERS {
            fixture.advance();
            let now = fixture.hub.counts().watchers;
            assert!(
                now > made && now - made <= TURN / work + 1,
                "{made}, then {now}"
            );
            made = now;
        }
    }
}

#[test]
fn many_events_keep_their_previous_values_through_a_compaction_for_a_while() {
    use kept_views::{KEPT_MS, VIEWS_MAX};
    let cases = [
        (1, KEPT_MS - 1, true),
        (1, KEPT_MS, false),
        (VIEWS_MAX, 0, true),
        (VIEWS_MAX + 1, 0, false),
    ];
    for (deletions, later_ms, are_kept) in cases {
        let (mut fixture, ear) = (Fixture::new(1, bounds()), Ear::default());
        fixture.hub.open(1, Box::new(ear.clone()), 0);
        for deletion in 0..deletions {
            let (start, end) = (format!("{deletion}/"), format!("{deletion}0"));
            (0..=notify::INLINE_EVENTS).for_each(|key| fixture.put(&format!("{start}{key}"), "v"));
            fixture.publish();
            let mut request = create(&start, &end, 0);
            request.prev_kv = true;
            fixture.watch(1, request);
            fixture.apply(Request::DeleteRange(DeleteRangeRequest {
                key: start.into(),
                range_end: end.into(),
                ..Default::default()
            }));
            // The last one is published together with the compaction.
            if deletion + 1 < deletions {
                fixture.publish();
            }
        }
        fixture.compact(fixture.store.revision());
        fixture.publish();
        fixture.hub.tick(0);
        fixture.hub.tick(later_ms);
        fixture.finish();
        let events = ear.events(deletions as i64 - 1);
        assert_eq!(events.len(), notify::INLINE_EVENTS + 1);
        assert!(
            events
                .iter()
                .all(|event| event.prev_kv.is_some() == are_kept)
        );
    }
}
