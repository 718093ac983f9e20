//! What watchers are told, and when.

use crate::machine::{Machine, faulty};
use quorate_api::etcdserverpb::{InternalRaftRequest, PutRequest, WatchCreateRequest};
use quorate_node::store::Error;
use quorate_node::store::watch::{Message, Outbox};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};

const STREAM: u64 = 1;

/// A client that reads as soon as it hears of an event.
struct Reader {
    readable: Arc<AtomicI64>,
    /// Events' revisions, and what a read gave at that moment.
    seen: Arc<Mutex<Vec<(i64, i64)>>>,
}

impl Outbox for Reader {
    fn has_room(&self) -> bool {
        true
    }

    fn send(&self, message: Message) {
        if let Message::Events { revision, .. } = message {
            let readable = self.readable.load(Ordering::Relaxed);
            self.seen.lock().unwrap().push((revision, readable));
        }
    }

    fn fail(&self, error: &Error) {
        panic!("the file is sound: {error}");
    }
}

#[test]
fn a_read_after_an_event_is_not_older_than_the_event() {
    let mut machine = Machine::start(faulty(5), 5).expect("an empty disk is sound");
    let seen = Arc::default();
    let reader = Reader {
        readable: machine.member.host.readable.clone(),
        seen: Arc::clone(&seen),
    };
    let view = machine.member.view().clone();
    let hub = machine.member.hub();
    hub.open(STREAM, Box::new(reader), 0);
    let create = WatchCreateRequest {
        key: b"k".to_vec().into(),
        ..Default::default()
    };
    hub.create(STREAM, &create, &view);
    for token in 0..10 {
        let put = PutRequest {
            key: b"k".to_vec().into(),
            ..Default::default()
        };
        machine.propose(
            token,
            InternalRaftRequest {
                put: Some(put),
                ..Default::default()
            },
        );
        machine.settle().expect("the disk is sound");
    }
    let seen = seen.lock().unwrap();
    let revisions: Vec<i64> = seen.iter().map(|(revision, _)| *revision).collect();
    assert_eq!(revisions, (2..12).collect::<Vec<_>>());
    for (event, read) in &*seen {
        assert!(read >= event, "an event of {event}, then a read at {read}");
    }
}
