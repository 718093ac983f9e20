//! Clients that watch: each follows some keys from a revision on, reads at its own pace, and goes on at
//! another member when its stream breaks. At times it takes events as soon as they are there, and reads
//! at the same member at once.

use crate::client::Asker;
use crate::cluster::{Cluster, Event};
use crate::history::{Asked, one};
use crate::machine::{Input, WatchCall, Work};
use crate::model::Keys;
use crate::network::Slot;
use crate::oracle::watch::Watched;
use crate::random::Random;
use crate::rounds::{Part, Progress};
use crate::sabotage::Sabotage;
use crate::wire;
use quorate_node::api::etcdserverpb::WatchCreateRequest;
use quorate_node::store::Error;
use quorate_node::store::watch::{Message, Outbox};
use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};

/// Mean time between two looks of a watcher at its stream, in microseconds.
const LOOK_US: u64 = 20_000;
/// Time within which a connection takes what has just come, in microseconds.
const WAKE_US: u64 = 100;
/// How often it does so, of a thousand.
const WAKES: u64 = 300;
/// How often a watcher reads once it has taken events, of a thousand.
const READS: u64 = 200;

/// Messages on their way to a watcher.
#[derive(Clone, Default)]
pub(crate) struct Stream {
    /// Each with the number of the replica's outputs that must take effect before it can be taken.
    queue: Arc<Mutex<VecDeque<(u64, Message)>>>,
    progress: Arc<Progress>,
    most: usize,
}

impl Stream {
    /// An empty one.
    pub fn with_room_for(messages: usize) -> Stream {
        Stream {
            most: messages,
            ..Default::default()
        }
    }

    fn is_empty(&self) -> bool {
        let queue = self.queue.lock().unwrap_or_else(PoisonError::into_inner);
        queue.is_empty()
    }

    fn take(&self) -> Option<Message> {
        let mut queue = self.queue.lock().unwrap_or_else(PoisonError::into_inner);
        let handed_out = self.progress.handed_out.load(Ordering::Relaxed);
        let (_, message) = queue.pop_front_if(|(after, _)| *after <= handed_out)?;
        Some(message)
    }
}

impl Outbox for Stream {
    fn has_room(&self) -> bool {
        let queue = self.queue.lock().unwrap_or_else(PoisonError::into_inner);
        queue.len() < self.most
    }

    fn send(&self, message: Message) {
        let mut queue = self.queue.lock().unwrap_or_else(PoisonError::into_inner);
        queue.push_back((self.progress.produced.load(Ordering::Relaxed), message));
    }

    fn fail(&self, error: &Error) {
        panic!("the rows of a sound file can be read: {error}");
    }
}

struct Open {
    stream: Stream,
    id: u64,
    slot: Slot,
    life: u64,
}

/// A watcher.
pub struct Watcher {
    random: Random,
    /// What it was told; `None` until its first stream has begun.
    watched: Option<Watched>,
    keys: Option<Keys>,
    with_before: bool,
    open: Option<Open>,
}

impl Watcher {
    /// One that has not begun.
    pub fn new(random: Random) -> Watcher {
        Watcher {
            random,
            watched: None,
            keys: None,
            with_before: false,
            open: None,
        }
    }

    /// Whether its stream is open at this process of a machine.
    pub(crate) fn is_at(&self, slot: Slot, life: u64) -> bool {
        let open = self.open.as_ref();
        open.is_some_and(|open| open.slot == slot && open.life == life)
    }

    /// Events that it was told of.
    pub(crate) fn told(&self) -> u64 {
        self.watched
            .as_ref()
            .map_or(0, |watched| watched.count() as u64)
    }

    /// What it was told of.
    pub(crate) fn watched(&self) -> Option<&Watched> {
        self.watched.as_ref()
    }

    /// Whether it was told of everything up to a revision.
    pub(crate) fn is_level(&self, revision: i64) -> bool {
        let watched = self.watched.as_ref();
        watched.is_some_and(|watched| watched.next > revision)
    }

    /// Takes a message in; whether the stream goes on.
    fn take(&mut self, message: Message) -> bool {
        match message {
            Message::Created { revision, .. } => {
                let keys = self.keys.clone().expect("it was created with its keys");
                let with_before = self.with_before;
                self.watched
                    .get_or_insert_with(|| Watched::new(keys, with_before, revision + 1));
            }
            Message::Events { events, .. } => {
                let encoded = events
                    .whole()
                    .read()
                    .expect("the rows of a sound file can be read");
                let events = wire::events_from_watch(&encoded);
                self.begun().events(events);
            }
            Message::Progress { revision, .. } => self.begun().progress(revision),
            Message::Compacted {
                compact_revision, ..
            } => {
                self.begun().compacted(compact_revision);
                return false;
            }
            other @ (Message::Refused { .. } | Message::Canceled { .. }) => {
                unreachable!("nobody asked for {other:?}")
            }
        }
        true
    }

    fn begun(&mut self) -> &mut Watched {
        let watched = self.watched.as_mut();
        watched.expect("a stream begins with the watcher's creation")
    }
}

impl Cluster {
    /// A watcher looks at its stream, or opens one.
    pub(crate) fn watcher_goes_on(&mut self, me: usize) {
        let members = self.machines.len() as u64;
        let calm = self.calm;
        let watcher = &mut self.watchers[me];
        let pause_us = watcher.random.around(LOOK_US);
        self.schedule.after(pause_us, Event::Watcher(me));
        if let Some(open) = &watcher.open {
            let machine = &self.machines[open.slot];
            let gone = machine.process.is_none() || machine.life != open.life;
            let breaks = !calm && watcher.random.chance(8);
            let (slot, id) = (open.slot, open.id);
            if gone || breaks {
                watcher.open = None;
                if !gone {
                    self.later(slot, 0, Work::Input(Input::Watch(WatchCall::Close(id))));
                }
                return;
            }
            let most = match calm {
                true => u64::MAX,
                false => watcher.random.below(6),
            };
            self.take_messages(me, most);
            if self.watchers[me].open.is_none() {
                return;
            }
            let asks = self.watchers[me].random.chance(if calm { 300 } else { 30 });
            if asks {
                self.later(slot, 0, Work::Input(Input::Watch(WatchCall::Progress(id))));
            }
            return;
        }
        let slot = watcher.random.below(members) as Slot;
        let machine = &self.machines[slot];
        if machine.process.is_none() {
            return;
        }
        if watcher.keys.is_none() {
            watcher.with_before = watcher.random.chance(500);
            let keys = self.scenario.keys;
            watcher.keys = Some(match watcher.random.below(3) {
                0 => one(crate::client::key_of(watcher.random.below(keys))),
                1 => Keys {
                    start: crate::client::key_of(0),
                    end: Some(crate::client::key_of(keys + 1)),
                },
                _ => Keys {
                    start: crate::client::key_of(watcher.random.below(keys)),
                    end: Some(crate::client::key_of(keys)),
                },
            });
        }
        let id = self.next_stream;
        self.next_stream += 1;
        let mut stream = Stream::with_room_for(self.scenario.outbox);
        let life = machine.life;
        if self.sabotage != Some(Sabotage::LateView) {
            stream.progress = self.thread(slot, Part::Replica).progress.clone();
        }
        self.watchers[me].open = Some(Open {
            stream,
            id,
            slot,
            life,
        });
        let call = WatchCall::Open {
            watcher: me,
            stream: id,
        };
        self.later(slot, 300, Work::Input(Input::Watch(call)));
    }

    /// Connections of watchers take what the member has just sent.
    pub(crate) fn wake_watchers(&mut self, slot: Slot) {
        for me in 0..self.watchers.len() {
            let open = self.watchers[me].open.as_ref();
            if open.is_some_and(|open| open.slot == slot && !open.stream.is_empty())
                && self.random.chance(WAKES)
            {
                let delay_us = self.random.below(WAKE_US);
                self.schedule.after(delay_us, Event::Wakened(me));
            }
        }
    }

    /// A watcher takes what is there, and reads where it learned something.
    pub(crate) fn watcher_wakes(&mut self, me: usize) {
        let before = self.watchers[me].told();
        self.take_messages(me, u64::MAX);
        let watcher = &mut self.watchers[me];
        if watcher.told() > before
            && let Some(open) = &watcher.open
            && watcher.random.chance(READS)
        {
            let asked = Asked::Read {
                keys: watcher.keys.clone().expect("it was created with its keys"),
                at: 0,
                linearizable: true,
            };
            let slot = open.slot;
            self.ask(Asker::Probe, slot, asked);
        }
    }

    /// A watcher takes some messages of its stream, if it has one.
    fn take_messages(&mut self, me: usize, mut most: u64) {
        let watcher = &mut self.watchers[me];
        let Some(open) = &watcher.open else { return };
        let (slot, id, stream) = (open.slot, open.id, open.stream.clone());
        let mut taken = false;
        while most > 0
            && let Some(message) = stream.take()
        {
            most -= 1;
            taken = true;
            let told = watcher.told();
            let goes_on = watcher.take(message);
            if let Some(watched) = watcher.watched()
                && watcher.told() > told
            {
                self.history.sees(watched.next - 1);
            }
            if !goes_on {
                watcher.open = None;
                self.later(slot, 0, Work::Input(Input::Watch(WatchCall::Close(id))));
                return;
            }
        }
        if taken {
            self.later(slot, 0, Work::Input(Input::Watch(WatchCall::Room(id))));
        }
    }

    /// The loop takes a watcher's call.
    pub(crate) fn serve_watch(&mut self, slot: Slot, call: WatchCall) {
        let member = &mut self.machines[slot].running().replica;
        match call {
            WatchCall::Open { watcher, stream } => {
                let watcher = &self.watchers[watcher];
                // It may have gone elsewhere meanwhile.
                let Some(open) = watcher.open.as_ref().filter(|open| open.id == stream) else {
                    return;
                };
                let now_ms = member.now_ms();
                let outbox = Box::new(open.stream.clone());
                member.hub().open(stream, outbox, now_ms);
                let keys = watcher.keys.clone().expect("it was opened with its keys");
                let next = watcher.watched.as_ref().map_or(0, |watched| watched.next);
                let create = WatchCreateRequest {
                    key: keys.start.into(),
                    range_end: keys.end.unwrap_or_default().into(),
                    start_revision: next,
                    prev_kv: watcher.with_before,
                    ..Default::default()
                };
                let view = member.view().clone();
                let hub = member.hub();
                hub.create(stream, &create, &view);
            }
            WatchCall::Crowd(crowd) => self.take_crowd(&crowd),
            WatchCall::Close(_) if self.sabotage == Some(Sabotage::LostClose) => {}
            WatchCall::Close(stream) => member.hub().close(stream),
            WatchCall::Progress(stream) => member.hub().request_progress(stream),
            WatchCall::Room(stream) => member.hub().writable(stream),
        }
    }
}
