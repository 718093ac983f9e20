//! Watchers against the history: everybody hears of everything, in order, once.

mod catching_up;
mod endings;

use super::*;
use crate::commit::commit;
use crate::store::Applied;
use crate::{AnswerWanted, Config as StoreConfig, Error, Store, lease, open};
use prost::Message as _;
use quorate_api::entry::Request;
use quorate_api::etcdserverpb::{CompactionRequest, DeleteRangeRequest, PutRequest, WatchResponse};
use quorate_api::mvccpb::Event;
use quorate_bolt::Db;
use quorate_disk::faulty::FaultyDisk;
use quorate_disk::faulty::Random;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

struct Fixture {
    store: Store,
    db: Db,
    hub: Hub,
    view: Arc<View>,
    index: u64,
}

impl Fixture {
    fn new(seed: u64, bounds: Bounds) -> Fixture {
        let config = StoreConfig {
            quota_bytes: 0,
            lease: lease::Config {
                min_ttl_s: 2,
                checkpoint_interval_ms: None,
            },
        };
        let disk: Arc<dyn quorate_disk::Disk> = Arc::new(FaultyDisk::new(seed));
        disk.create_dir_all(Path::new("/d")).unwrap();
        let (mut store, db) = open(disk, Path::new("/d/db"), config).unwrap();
        let view = store.publish();
        let hub = Hub::new(
            Config {
                progress_interval_ms: 1000,
                bounds,
            },
            view.revision,
        );
        Fixture {
            store,
            db,
            hub,
            view,
            index: 0,
        }
    }

    fn apply(&mut self, request: Request) {
        self.index += 1;
        let at = Applied {
            index: self.index,
            term: 1,
        };
        self.store
            .apply(at, &request, 0, AnswerWanted::NoKeyValues)
            .unwrap()
            .unwrap();
    }

    fn put(&mut self, key: &str, value: &str) {
        let (key, value) = (key.to_owned().into(), value.to_owned().into());
        let put = PutRequest {
            key,
            value,
            ..Default::default()
        };
        self.apply(Request::Put(put));
    }

    fn delete(&mut self, key: &str) {
        let delete = DeleteRangeRequest {
            key: key.to_owned().into(),
            ..Default::default()
        };
        self.apply(Request::DeleteRange(delete));
    }

    fn compact(&mut self, revision: i64) {
        let compaction = CompactionRequest {
            revision,
            physical: false,
        };
        self.apply(Request::Compaction(compaction));
    }

    fn publish(&mut self) {
        self.view = self.store.publish();
        let rows = self.store.take_rows_for_watchers();
        self.hub.notify(rows, &self.view);
    }

    fn advance(&mut self) {
        self.hub.advance(&self.view, 0);
    }

    fn commit(&mut self) {
        if let Some(frozen) = self.store.freeze() {
            let committed = commit(&self.db, &frozen).unwrap();
            self.store.committed(committed);
        }
        self.publish();
    }

    fn catch_up(&mut self) -> bool {
        let Some(step) = self.hub.next_step(&self.view) else {
            return false;
        };
        let found = catch_up::run(step, self.hub.bounds());
        self.hub.found(found, &self.view);
        true
    }

    /// Does all that is left to be done.
    fn finish(&mut self) {
        while self.hub.has_work() || self.catch_up() {
            self.advance();
        }
    }

    fn watch(&mut self, stream: StreamId, request: WatchCreateRequest) {
        self.hub.create(stream, &request, &self.view);
    }
}

#[derive(Clone, Default)]
struct Ear {
    heard: Arc<Mutex<Vec<Message>>>,
    full: Arc<AtomicBool>,
    failed: Arc<AtomicBool>,
}

impl Outbox for Ear {
    fn has_room(&self) -> bool {
        !self.full.load(Ordering::Relaxed)
    }

    fn send(&self, message: Message) {
        self.heard.lock().unwrap().push(message);
    }

    fn fail(&self, _: &Error) {
        self.failed.store(true, Ordering::Relaxed);
    }
}

impl Ear {
    fn events(&self, watch_id: i64) -> Vec<Event> {
        let mut all = Vec::new();
        for message in self.heard.lock().unwrap().iter() {
            if let Message::Events { to, events, .. } = message
                && to.contains(&watch_id)
            {
                let encoded = events.whole().read().unwrap();
                all.extend(WatchResponse::decode(encoded).unwrap().events);
            }
        }
        all
    }

    fn take(&self) -> Vec<Message> {
        std::mem::take(&mut self.heard.lock().unwrap())
    }
}

fn bounds() -> Bounds {
    Bounds {
        rows: 1000,
        events: 1000,
        bytes: 1 << 20,
        message_bytes: 1 << 20,
        fragment_bytes: 1 << 20,
    }
}

fn create(key: &str, end: &str, start_revision: i64) -> WatchCreateRequest {
    WatchCreateRequest {
        key: key.to_owned().into(),
        range_end: end.to_owned().into(),
        start_revision,
        ..Default::default()
    }
}

fn told(event: &Event) -> (i32, String, i64) {
    let kv = event.kv.as_ref().unwrap();
    (
        event.r#type,
        String::from_utf8(kv.key.to_vec()).unwrap(),
        kv.mod_revision,
    )
}

/// What a watcher must hear: (deletion?, key, revision) of the whole history.
type History = Vec<(bool, String, i64)>;

#[test]
fn everybody_hears_everything_once_and_in_order() {
    for seed in 0..60 {
        let mut random = Random::new(seed);
        let small = Bounds {
            rows: 5,
            events: 3,
            bytes: 200,
            message_bytes: 150,
            fragment_bytes: 100,
        };
        let mut fixture = Fixture::new(seed, small);
        // Whatever is under way is interrupted somewhere, and goes on later.
        fixture.hub.turn = 1 + random.below(60) as usize;
        let ears: Vec<Ear> = (0..4).map(|_| Ear::default()).collect();
        for (id, ear) in ears.iter().enumerate() {
            fixture.hub.open(id as u64, Box::new(ear.clone()), 0);
        }
        let mut history: History = Vec::new();
        let mut live = std::collections::BTreeSet::new();
        let mut watchers: Vec<(usize, i64, WatchCreateRequest, i64)> = Vec::new();
        let mut compacted = -1;
        for _ in 0..300 {
            let key = format!("k{}", random.below(6));
            match random.below(14) {
                0..=4 => {
                    fixture.put(&key, &"v".repeat(random.below(40) as usize));
                    history.push((false, key.clone(), fixture.store.revision()));
                    live.insert(key);
                }
                5 | 6 if live.remove(&key) => {
                    fixture.delete(&key);
                    history.push((true, key, fixture.store.revision()));
                }
                7 | 8 => fixture.publish(),
                9 => fixture.commit(),
                10 => {
                    let stream = random.below(4);
                    ears[stream as usize]
                        .full
                        .fetch_xor(true, Ordering::Relaxed);
                    fixture.hub.writable(stream);
                }
                11 => {
                    fixture.publish();
                    let stream = random.below(4) as usize;
                    let told = fixture.view.revision;
                    let end = ["", "\0", "k4"][random.below(3) as usize];
                    let start = match random.below(4) {
                        0 => 0,
                        1 => told + 1 + random.below(10) as i64,
                        _ => 1 + random.below(told as u64) as i64,
                    };
                    let mut request = create(&key, end, start);
                    request.watch_id = 1 + watchers.len() as i64;
                    request.prev_kv = random.below(2) == 0;
                    request.fragment = random.below(2) == 0;
                    if random.below(3) == 0 {
                        request.filters = vec![random.below(2) as i32];
                    }
                    if end == "k4" && *key >= *"k4" {
                        continue;
                    }
                    fixture.watch(stream as u64, request.clone());
                    let from = if start == 0 { told + 1 } else { start };
                    watchers.push((stream, request.watch_id, request, from));
                }
                12 if random.below(6) == 0 => {
                    let at = fixture.store.revision() - random.below(8) as i64;
                    if at > compacted && at > 0 {
                        fixture.compact(at);
                        compacted = at;
                        fixture.publish();
                    }
                }
                _ if random.below(2) == 0 => fixture.advance(),
                _ => {
                    fixture.catch_up();
                }
            }
        }
        for (stream, ear) in ears.iter().enumerate() {
            ear.full.store(false, Ordering::Relaxed);
            fixture.hub.writable(stream as u64);
        }
        fixture.commit();
        fixture.finish();
        assert!(!fixture.hub.has_lagging());
        for (stream, watch_id, request, from) in watchers {
            let heard: Vec<_> = ears[stream].events(watch_id).iter().map(told).collect();
            let end = &request.range_end;
            let want: Vec<_> = history
                .iter()
                .filter(|(deleted, key, revision)| {
                    let key = key.as_bytes();
                    *revision >= from
                        && match &end[..] {
                            [] => *key == *request.key,
                            [0] => *key >= *request.key,
                            end => *key >= *request.key && *key < *end,
                        }
                        && !request.filters.contains(&i32::from(*deleted))
                })
                .map(|(deleted, key, revision)| (i32::from(*deleted), key.clone(), *revision))
                .collect();
            let canceled = ears[stream].heard.lock().unwrap().iter().any(|message| {
                matches!(message, Message::Compacted { watch_id: id, .. } if *id == watch_id)
            });
            if canceled {
                assert!(
                    want.starts_with(&heard),
                    "seed {seed}, {request:?}\n{heard:?}\n{want:?}"
                );
            } else {
                assert_eq!(heard, want, "seed {seed}, watcher {watch_id}, {request:?}");
            }
        }
    }
}

#[test]
fn a_catch_up_over_large_revisions_comes_in_fragments_of_one_message() {
    let bounds = Bounds {
        bytes: 5_000,
        message_bytes: 20_000,
        fragment_bytes: 35_000,
        ..bounds()
    };
    // One key, which is found in the index, and a range, which is scanned.
    for end in ["", "l"] {
        let mut fixture = Fixture::new(1, bounds);
        for i in 0..44 {
            let key = if i % 11 == 10 { "other" } else { "k" };
            fixture.put(key, &"v".repeat(10_000));
        }
        fixture.commit();
        let ear = Ear::default();
        fixture.hub.open(1, Box::new(ear.clone()), 0);
        let request = WatchCreateRequest {
            fragment: true,
            ..create("k", end, 2)
        };
        fixture.watch(1, request);
        fixture.finish();
        let messages = ear.take();
        let [Message::Created { .. }, Message::Events { events, .. }] = &messages[..] else {
            panic!("{messages:?}");
        };
        let revisions = |piece: Piece| -> Vec<i64> {
            let response = WatchResponse::decode(piece.read().unwrap()).unwrap();
            response.events.iter().map(|event| told(event).2).collect()
        };
        let fragments = events.fragments(bounds.fragment_bytes);
        assert_eq!(fragments.len(), 14, "three of the 40 events go into each");
        let all: Vec<i64> = fragments.into_iter().flat_map(revisions).collect();
        let expected: Vec<i64> = (2..46)
            .filter(|revision| (revision - 1) % 11 != 0)
            .collect();
        assert_eq!(all, expected);
        assert_eq!(revisions(events.whole()), expected);
    }
}

#[test]
fn across_a_compaction_and_below_it() {
    let mut fixture = Fixture::new(1, bounds());
    for value in ["1", "2", "3"] {
        fixture.put("k", value);
    }
    fixture.delete("k");
    let deleted = fixture.store.revision();
    fixture.put("k", "4");
    fixture.compact(deleted);
    fixture.commit();
    let ear = Ear::default();
    fixture.hub.open(1, Box::new(ear.clone()), 0);
    fixture.watch(1, create("k", "", deleted));
    fixture.watch(1, create("k", "", deleted - 1));
    fixture.finish();
    let heard: Vec<_> = ear.events(0).iter().map(told).collect();
    assert_eq!(
        heard,
        [
            (1, "k".to_owned(), deleted),
            (0, "k".to_owned(), deleted + 1)
        ]
    );
    let messages = ear.take();
    let created = messages
        .iter()
        .position(|m| matches!(m, Message::Created { watch_id: 1, .. }));
    let canceled = messages.iter().position(
        |m| matches!(m, Message::Compacted { watch_id: 1, compact_revision } if *compact_revision == deleted),
    );
    assert!(created.unwrap() < canceled.unwrap());
}

#[test]
fn ids_of_a_stream() {
    let mut fixture = Fixture::new(1, bounds());
    let ear = Ear::default();
    fixture.hub.open(1, Box::new(ear.clone()), 0);
    for _ in 0..3 {
        fixture.watch(1, create("k", "", 0));
    }
    fixture.cancel(1, 0);
    fixture.cancel(1, 77);
    fixture.watch(
        1,
        WatchCreateRequest {
            watch_id: 2,
            ..create("k", "", 0)
        },
    );
    fixture.watch(1, create("b", "a", 0));
    fixture.watch(1, create("k", "", -1));
    fixture.put("k", "v");
    fixture.publish();
    let messages = ear.take();
    let refused = messages
        .iter()
        .filter(|m| matches!(m, Message::Refused { .. }))
        .count();
    assert_eq!(refused, 3);
    match messages.last() {
        Some(Message::Events { to, .. }) => {
            let mut ids = to.clone();
            ids.sort_unstable();
            assert_eq!(ids, [1, 2], "the others stay");
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn progress_waits_until_all_of_a_stream_are_synced() {
    let mut fixture = Fixture::new(1, bounds());
    for i in 0..3000 {
        fixture.put(&format!("k{}", i % 7), "v");
    }
    fixture.commit();
    let ear = Ear::default();
    fixture.hub.open(1, Box::new(ear.clone()), 0);
    fixture.hub.request_progress(1);
    assert!(ear.take().is_empty(), "nobody watches");
    fixture.watch(1, create("quiet", "", 2));
    fixture.hub.request_progress(1);
    fixture.hub.request_progress(1);
    assert_eq!(ear.take().len(), 1, "created, and no progress yet");
    fixture.finish();
    let answers = ear.take();
    assert!(
        matches!(
            answers[..],
            [Message::Progress {
                watch_id: NO_WATCH_ID,
                revision: 3001
            }]
        ),
        "{answers:?}"
    );
    fixture.hub.request_progress(1);
    assert_eq!(ear.take().len(), 1);
}

#[test]
fn a_jump_of_the_history_leaves_nothing_out() {
    let mut fixture = Fixture::new(1, bounds());
    let ear = Ear::default();
    fixture.hub.open(1, Box::new(ear.clone()), 0);
    fixture.watch(1, create("k", "", 0));
    fixture.watch(1, create("k", "", 4));
    fixture.watch(1, create("k", "", 40));
    fixture.put("k", "told");
    fixture.publish();
    // Five revisions that come with a database, and not row by row.
    for i in 0..5 {
        fixture.put("k", &format!("jumped over {i}"));
    }
    if let Some(frozen) = fixture.store.freeze() {
        let committed = commit(&fixture.db, &frozen).unwrap();
        fixture.store.committed(committed);
    }
    drop(fixture.store.take_rows_for_watchers());
    fixture.view = fixture.store.publish();
    fixture.hub.jumped(&fixture.view);
    assert_eq!(fixture.hub.counts().lagging, 2);
    fixture.finish();
    fixture.put("k", "told again");
    fixture.publish();
    let revisions = |watch_id| -> Vec<i64> {
        let events = ear.events(watch_id);
        let revisions = events.iter().map(|e| e.kv.as_ref().unwrap().mod_revision);
        revisions.collect()
    };
    assert_eq!(revisions(0), [2, 3, 4, 5, 6, 7, 8]);
    assert_eq!(revisions(1), [4, 5, 6, 7, 8]);
    assert_eq!(revisions(2), [0; 0]);
    assert_eq!(fixture.hub.counts().lagging, 0);
}

#[test]
fn quiet_watchers_are_told_where_they_are() {
    let mut fixture = Fixture::new(1, bounds());
    let ear = Ear::default();
    fixture.hub.open(1, Box::new(ear.clone()), 0);
    fixture.watch(
        1,
        WatchCreateRequest {
            progress_notify: true,
            ..create("k", "", 0)
        },
    );
    fixture.watch(1, create("k", "", 0));
    ear.take();
    fixture.hub.tick(900);
    assert!(ear.take().is_empty());
    fixture.hub.tick(1200);
    assert!(matches!(
        ear.take()[..],
        [Message::Progress { watch_id: 0, .. }]
    ));
    fixture.put("k", "v");
    fixture.publish();
    ear.take();
    fixture.hub.tick(2500);
    assert!(ear.take().is_empty(), "it was told of an event lately");
}

#[test]
fn a_closed_stream_leaves_nothing_behind() {
    let mut fixture = Fixture::new(1, bounds());
    let ear = Ear::default();
    fixture.hub.open(1, Box::new(ear.clone()), 0);
    for i in 0..3000 {
        fixture.put("k", &i.to_string());
    }
    fixture.commit();
    fixture.watch(1, create("k", "", 0));
    fixture.watch(1, create("k", "", 2));
    fixture.watch(1, create("k", "", 1 << 40));
    let step = fixture.hub.next_step(&fixture.view).unwrap();
    fixture.hub.close(1);
    let found = catch_up::run(step, fixture.hub.bounds());
    fixture.hub.found(found, &fixture.view);
    fixture.finish();
    assert_eq!(fixture.hub.counts().watchers, 0);
    assert!(fixture.hub.watchers.is_clean() && fixture.hub.progress.is_clean());
    assert!(!fixture.hub.has_lagging());
}

/// Opens a stream with many watchers: of one key, or each of a range of its own.
fn many_watchers(fixture: &mut Fixture, ranges: bool) -> Ear {
    let ear = Ear::default();
    fixture.hub.open(1, Box::new(ear.clone()), 0);
    for i in 0..MANY {
        let end = match ranges {
            true => format!("z{i}"),
            false => String::new(),
        };
        fixture.watch(1, create("k", &end, 0));
    }
    assert_eq!(ear.take().len(), MANY);
    ear
}

const MANY: usize = 20_000;

#[test]
fn a_stream_of_many_watchers_is_taken_apart_in_bounded_steps() {
    for ranges in [false, true] {
        let mut fixture = Fixture::new(1, bounds());
        let ear = many_watchers(&mut fixture, ranges);
        fixture.hub.close(1);
        let (mut left, mut calls) = (fixture.hub.counts().watchers, 1);
        let most = budget::TURN / cost::WATCHER;
        assert!(MANY - left <= most);
        // What is written meanwhile is told to nobody, and holds nothing up.
        fixture.put("k", "v");
        fixture.publish();
        while fixture.hub.has_work() {
            fixture.advance();
            assert!(left - fixture.hub.counts().watchers <= most);
            (left, calls) = (fixture.hub.counts().watchers, calls + 1);
        }
        assert!(fixture.hub.watchers.is_clean());
        assert!(calls <= MANY / most + 20, "{calls} calls");
        assert!(ear.take().is_empty());
    }
}

#[test]
fn watchers_of_long_keys_count_for_more() {
    let mut fixture = Fixture::new(1, bounds());
    let inbox = fixture.hub.inbox();
    let ear = Ear::default();
    let long = "k".repeat(50_000);
    let _wakes = inbox.open(1, Box::new(ear.clone()));
    for i in 0..100 {
        let request = create(&format!("{long}{i}"), "z", 0);
        let what = Wanted::Watcher(Box::new(request));
        let _awake = inbox.request(1, inbox::Request { what, held: None });
    }
    let most = budget::TURN / (long.len() / cost::KEY_BYTES) + 2;
    let (mut made, mut calls) = (0, 0);
    while made < 100 {
        fixture.advance();
        let now = fixture.hub.counts().watchers;
        assert!(now > made && now - made <= most, "{made}, then {now}");
        (made, calls) = (now, calls + 1);
    }
    assert!(calls >= 100 / most);
    fixture.hub.close(1);
    while made > 0 {
        let now = fixture.hub.counts().watchers;
        assert!(made - now <= most, "{made}, then {now}");
        made = now;
        fixture.advance();
    }
}

#[test]
fn many_watchers_are_told_in_bounded_steps() {
    for ranges in [false, true] {
        let mut fixture = Fixture::new(1, bounds());
        let ear = many_watchers(&mut fixture, ranges);
        fixture.put("k", "v");
        fixture.publish();
        fixture.put("k", "w");
        fixture.publish();
        let mut told = vec![Vec::new(); MANY];
        loop {
            let mut count = 0;
            for message in ear.take() {
                let Message::Events { to, revision, .. } = message else {
                    panic!("{message:?}");
                };
                count += to.len();
                to.iter()
                    .for_each(|watch_id| told[*watch_id as usize].push(revision));
            }
            // A call may end with a message to many.
            assert!(count <= 2 * (budget::TURN / cost::SEND + 512), "{count}");
            if !fixture.hub.has_work() {
                break;
            }
            fixture.advance();
        }
        assert!(told.iter().all(|revisions| *revisions == [2, 3]));
    }
}

#[test]
fn an_event_keeps_its_previous_value_though_a_compaction_came_with_it() {
    let mut fixture = Fixture::new(1, bounds());
    let ear = Ear::default();
    fixture.hub.open(1, Box::new(ear.clone()), 0);
    let request = WatchCreateRequest {
        prev_kv: true,
        ..create("k", "", 0)
    };
    fixture.watch(1, request);
    fixture.put("k", "before");
    fixture.put("k", "after");
    fixture.compact(3);
    fixture.publish();
    let events = ear.events(0);
    let before = events[1].prev_kv.as_ref().expect("the value before");
    assert_eq!(before.value, "before");
}

#[test]
fn what_connections_say_is_taken_in_turns() {
    let mut fixture = Fixture::new(1, bounds());
    let inbox = fixture.hub.inbox();
    let ears = [Ear::default(), Ear::default(), Ear::default()];
    let watch = || inbox::Request {
        what: Wanted::Watcher(Box::new(create("k", "", 0))),
        held: None,
    };
    assert!(
        inbox.open(1, Box::new(ears[1].clone())),
        "the hub is to be woken"
    );
    for _ in 0..MANY {
        assert!(!inbox.request(1, watch()), "it is awake");
    }
    assert!(!inbox.open(2, Box::new(ears[2].clone())));
    assert!(!inbox.request(2, watch()));
    fixture.advance();
    assert_eq!(
        ears[2].take().len(),
        1,
        "one client's flood delays no other's"
    );
    assert!(ears[1].take().len() < MANY / 10);
    assert!(!inbox.close(1));
    fixture.finish();
    assert_eq!(fixture.hub.counts().watchers, 1);
    assert!(inbox.close(2));
    fixture.finish();
    assert!(fixture.hub.watchers.is_clean());
}
