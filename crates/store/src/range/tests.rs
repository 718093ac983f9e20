//! Reads against a plain list of key-values.

use super::*;
use crate::commit::commit;
use crate::store::Applied;
use crate::{AnswerWanted, Config, Store, lease, open};
use prost::Message as _;
use quorate_api::entry::Request;
use quorate_api::etcdserverpb::{DeleteRangeRequest, PutRequest};
use quorate_api::mvccpb::KeyValue;
use quorate_disk::faulty::FaultyDisk;
use quorate_disk::faulty::Random;
use std::collections::BTreeMap;
use std::path::Path;

type Content = BTreeMap<Vec<u8>, KeyValue>;

/// A store with some history, and its content after each revision.
fn history(seed: u64) -> (Store, Vec<Content>) {
    let mut random = Random::new(seed);
    let disk: Arc<dyn quorate_disk::Disk> = Arc::new(FaultyDisk::new(seed));
    disk.create_dir_all(Path::new("/d")).unwrap();
    let lease = lease::Config {
        min_ttl_s: 2,
        checkpoint_interval_ms: None,
    };
    let config = Config {
        quota_bytes: 0,
        lease,
    };
    let (mut store, db) = open(disk, Path::new("/d/db"), config).unwrap();
    let mut content = vec![Content::new()];
    for index in 1..200 {
        let key = format!("k{:02}", random.below(30)).into_bytes();
        let mut now = content.last().unwrap().clone();
        let revision = content.len() as i64 + 1;
        let request = if random.below(4) > 0 || !now.contains_key(&key) {
            let value = format!("{}", random.below(10)).into_bytes();
            let old = now.get(&key);
            let kv = KeyValue {
                key: key.clone().into(),
                create_revision: old.map_or(revision, |kv| kv.create_revision),
                mod_revision: revision,
                version: old.map_or(1, |kv| kv.version + 1),
                value: value.clone().into(),
                lease: 0,
            };
            now.insert(key.clone(), kv);
            let put = PutRequest {
                key: key.into(),
                value: value.into(),
                ..Default::default()
            };
            Request::Put(put)
        } else {
            now.remove(&key);
            let delete = DeleteRangeRequest {
                key: key.into(),
                ..Default::default()
            };
            Request::DeleteRange(delete)
        };
        content.push(now);
        store
            .apply(
                Applied { index, term: 1 },
                &request,
                0,
                AnswerWanted::NoKeyValues,
            )
            .unwrap()
            .unwrap();
        if random.below(20) == 0 {
            let frozen = store.freeze().unwrap();
            let committed = commit(&db, &frozen).unwrap();
            store.committed(committed);
        }
    }
    (store, content)
}

/// What etcd's rules make of a request, told from the content alone.
fn expected(content: &Content, request: &RangeRequest) -> (Vec<KeyValue>, bool, i64) {
    let keys = Keys::new(&request.key, &request.range_end);
    let mut kvs: Vec<KeyValue> = content
        .values()
        .filter(|kv| keys.contains(&kv.key))
        .cloned()
        .collect();
    let count = kvs.len() as i64;
    if request.count_only {
        return (Vec::new(), false, count);
    }
    let limit = request.limit as usize;
    if limit > 0 && is_default_order(request) && !has_filters(request) {
        kvs.truncate(limit + 1);
    }
    kvs.retain(|kv| {
        let fits = |value: i64, min: i64, max: i64| value >= min && (max == 0 || value <= max);
        fits(
            kv.mod_revision,
            request.min_mod_revision,
            request.max_mod_revision,
        ) && fits(
            kv.create_revision,
            request.min_create_revision,
            request.max_create_revision,
        )
    });
    match request.sort_target {
        1 => kvs.sort_by_key(|kv| kv.version),
        2 => kvs.sort_by_key(|kv| kv.create_revision),
        3 => kvs.sort_by_key(|kv| kv.mod_revision),
        4 => kvs.sort_by(|a, b| a.value.cmp(&b.value)),
        _ => {}
    }
    if request.sort_order == 2 {
        // Reversed, but with equal ones in the order of their keys.
        kvs.sort_by(|a, b| match request.sort_target {
            1 => b.version.cmp(&a.version),
            2 => b.create_revision.cmp(&a.create_revision),
            3 => b.mod_revision.cmp(&a.mod_revision),
            4 => b.value.cmp(&a.value).then(a.key.cmp(&b.key)),
            _ => b.key.cmp(&a.key),
        });
        if request.sort_target == 1 {
            kvs.sort_by(|a, b| b.version.cmp(&a.version).then(a.key.cmp(&b.key)));
        }
    }
    let more = limit > 0 && kvs.len() > limit;
    if limit > 0 {
        kvs.truncate(limit);
    }
    if request.keys_only {
        kvs.iter_mut().for_each(|kv| kv.value.clear());
    }
    (kvs, more, count)
}

fn draw(random: &mut Random, newest: i64) -> RangeRequest {
    let key = |random: &mut Random| format!("k{:02}", random.below(32)).into_bytes();
    let some = |random: &mut Random| match random.below(4) {
        0 => random.below(newest as u64) as i64,
        _ => 0,
    };
    RangeRequest {
        key: key(random).into(),
        range_end: match random.below(4) {
            0 => Vec::new(),
            1 => vec![0],
            _ => key(random),
        }
        .into(),
        limit: [0, 0, 1, 3, 1000][random.below(5) as usize],
        revision: if random.below(2) == 0 {
            0
        } else {
            1 + random.below(newest as u64) as i64
        },
        sort_order: random.below(3) as i32,
        sort_target: random.below(5) as i32,
        keys_only: random.below(3) == 0,
        count_only: random.below(8) == 0,
        min_mod_revision: some(random),
        max_mod_revision: some(random),
        min_create_revision: some(random),
        max_create_revision: some(random),
        ..Default::default()
    }
}

/// The key-values of an answer, however they come.
fn collect(kvs: Kvs) -> Vec<KeyValue> {
    let bytes = match kvs {
        Kvs::Encoded(bytes) => bytes,
        Kvs::Spliced(mut splice) => {
            let (len, mut all) = (splice.left(), Vec::new());
            while let Some(chunk) = splice.next_chunk(37) {
                all.extend_from_slice(&chunk);
            }
            assert_eq!(all.len() as u64, len, "lengths are told before");
            all
        }
    };
    RangeResponse::decode(&bytes[..]).unwrap().kvs
}

#[test]
fn every_request_gets_what_the_rules_say() {
    for seed in 0..30 {
        let (mut store, content) = history(seed);
        let view = store.publish();
        let mut random = Random::new(seed + 1000);
        for _ in 0..300 {
            let request = draw(&mut random, view.revision);
            let at = if request.revision == 0 {
                view.revision
            } else {
                request.revision
            };
            let (kvs, more, count) = expected(&content[at as usize - 1], &request);
            let (summary, found) = range(&view, &request).unwrap();
            assert_eq!(summary, Summary { more, count }, "seed {seed} {request:?}");
            assert_eq!(collect(found), kvs, "seed {seed} {request:?}");
            let mut room = AnswerRoom::new(AnswerWanted::KeyValues { bytes_max: 1 << 20 });
            let message = range_message(&view.source().unwrap(), &request, &mut room).unwrap();
            assert_eq!(
                (message.kvs, message.more, message.count),
                (kvs.clone(), more, count)
            );
            let inline = Inline {
                keys: 5,
                bytes: 100,
            };
            let mut out = b"head".to_vec();
            if let Some(small) = short_range(&view, &request, inline, &mut out).unwrap() {
                assert_eq!(small, summary, "seed {seed} {request:?}");
                let found = Kvs::Encoded(out.split_off(4));
                assert_eq!(collect(found), kvs, "seed {seed} {request:?}");
            }
        }
    }
}

#[test]
fn chunks_of_a_stream_add_up() {
    for seed in 0..10 {
        let (mut store, content) = history(seed);
        let view = store.publish();
        for (keys_only, limit) in [(false, 0), (true, 0), (false, 7), (true, 1_000)] {
            let request = RangeRequest {
                key: "k".into(),
                range_end: "l".into(),
                revision: view.revision - 20,
                keys_only,
                limit,
                ..Default::default()
            };
            for keys in 1..6 {
                let (mut chunks, mut all) = (Chunks::new(request.clone()), Vec::new());
                let Summary { more, count } = loop {
                    let (fields, summary) = chunks.next(&view, keys, 60).unwrap();
                    all.extend(RangeResponse::decode(fields).unwrap().kvs);
                    if let Some(summary) = summary {
                        break summary;
                    }
                };
                assert_eq!(
                    (all, more, count),
                    expected(&content[request.revision as usize - 1], &request)
                );
            }
        }
    }
}

#[test]
fn revisions_out_of_reach() {
    assert_eq!(resolve_revision(0, 9, -1), Ok(9));
    assert_eq!(resolve_revision(-7, 9, -1), Ok(9));
    assert_eq!(resolve_revision(10, 9, -1), Err(api::Error::FutureRev));
    assert_eq!(resolve_revision(4, 9, 5), Err(api::Error::Compacted));
    assert_eq!(resolve_revision(5, 9, 5), Ok(5));
}

#[test]
fn a_page_at_an_old_revision_counts_from_the_page_before() {
    let (mut store, content) = history(3);
    let view = store.publish();
    let revision = (2..view.revision)
        .max_by_key(|at| content[*at as usize - 1].len())
        .unwrap();
    let content = &content[revision as usize - 1];
    let mut page = RangeRequest {
        key: "k".into(),
        range_end: "l".into(),
        limit: 1,
        revision,
        ..Default::default()
    };
    let inline = Inline {
        keys: content.len() as u64 / 2,
        bytes: 1 << 20,
    };
    let is_short = |page: &_| {
        short_range(&view, page, inline, &mut Vec::new())
            .unwrap()
            .is_some()
    };
    assert!(!is_short(&page), "all keys are counted");
    for number in 0..content.len() {
        assert!(number != 1 || is_short(&page));
        let (kvs, more, count) = expected(content, &page);
        let summary = match number % 3 {
            0 => {
                Chunks::new(page.clone())
                    .next(&view, 10, 1 << 20)
                    .unwrap()
                    .1
            }
            1 => Some(range(&view, &page).unwrap().0),
            _ => Some(Summary { more, count }), // another member answers
        };
        assert_eq!(summary, Some(Summary { more, count }));
        page.key = [&kvs[0].key[..], b"\0"].concat().into();
    }
}

#[test]
fn a_short_range_counts_keys_that_are_not_there() {
    let (mut store, content) = history(5);
    let mut index = 1000;
    let mut apply = |store: &mut Store, request| {
        index += 1;
        let at = Applied { index, term: 1 };
        let answer = store.apply(at, &request, 0, AnswerWanted::NoKeyValues);
        answer.unwrap().unwrap();
    };
    for i in 0..20 {
        let put = PutRequest {
            key: format!("p{i:02}").into(),
            ..Default::default()
        };
        apply(&mut store, Request::Put(put));
    }
    let all_there = content.len() as i64 + 20;
    let delete = DeleteRangeRequest {
        key: "p".into(),
        range_end: "q".into(),
        ..Default::default()
    };
    apply(&mut store, Request::DeleteRange(delete));
    let view = store.publish();
    assert_eq!(view.revision, all_there + 1);

    let at = |revision| RangeRequest {
        key: "p".into(),
        range_end: "q".into(),
        revision,
        ..Default::default()
    };
    let filtered = RangeRequest {
        min_mod_revision: 1,
        ..at(all_there)
    };
    let counted = RangeRequest {
        count_only: true,
        ..at(all_there)
    };
    let limited = RangeRequest { limit: 1, ..at(0) };
    let before_them = RangeRequest {
        limit: 1,
        ..at(content.len() as i64)
    };
    let requests = [
        at(0),
        at(all_there),
        filtered,
        counted,
        limited,
        before_them,
    ];
    for request in requests {
        for (keys, is_short) in [(19, false), (20, true)] {
            let inline = Inline { keys, bytes: 1000 };
            let answer = short_range(&view, &request, inline, &mut Vec::new()).unwrap();
            assert_eq!(answer.is_some(), is_short, "{keys} {request:?}");
        }
    }

    // Where all keys exist, a limit ends the walk, and a count needs none.
    for i in 0..20 {
        let put = PutRequest {
            key: format!("q{i:02}").into(),
            ..Default::default()
        };
        apply(&mut store, Request::Put(put));
    }
    let view = store.publish();
    let page = RangeRequest {
        key: "q".into(),
        range_end: "r".into(),
        limit: 2,
        ..Default::default()
    };
    let count = RangeRequest {
        count_only: true,
        ..page.clone()
    };
    let sorted = RangeRequest {
        sort_target: SortTarget::Mod as i32,
        ..page.clone()
    };
    for (request, keys, is_short) in [
        (&sorted, 3, false),
        (&sorted, 4, true),
        (&page, 2, false),
        (&page, 3, true),
        (&count, 0, true),
    ] {
        let inline = Inline { keys, bytes: 1000 };
        let answer = short_range(&view, request, inline, &mut Vec::new()).unwrap();
        assert_eq!(answer.map(|a| a.count), is_short.then_some(20), "{keys}");
    }
}

#[test]
fn a_short_range_counts_from_no_earlier_bookmark() {
    let view = history(3).0.publish();
    let revision = view.revision - 1;
    // A wrong count shows whether the bookmark is used.
    view.page_counts.add(revision, b"a", None, 1_000);
    let request = RangeRequest {
        key: "z".into(),
        range_end: "\0".into(),
        count_only: true,
        revision,
        ..Default::default()
    };
    let inline = Inline { keys: 1, bytes: 0 };
    let short = short_range(&view, &request, inline, &mut Vec::new()).unwrap();
    assert_eq!(short.map(|summary| summary.count), Some(0));
    assert_ne!(range(&view, &request).unwrap().0.count, 0);
}
