//! Crowds of watchers: many come to a member together, take nothing, and leave together.

use crate::client::key_of;
use crate::cluster::{Cluster, Event};
use crate::machine::{Input, WatchCall, Work};
use crate::model::Key;
use crate::network::Slot;
use crate::random::Random;
use crate::watcher::Stream;
use quorate_node::api::etcdserverpb::WatchCreateRequest;
use std::ops::Range;

/// Mean time between two crowds, in microseconds.
const PAUSE_US: u64 = 4_000_000;
/// Mean time that a crowd stays, in microseconds.
const STAY_US: u64 = 500_000;
/// Streams of a crowd, and watchers of each stream, at most.
const STREAMS: u64 = 20;
const WATCHERS: u64 = 100;

/// Watchers that belong together.
#[derive(Clone, Debug)]
pub struct Crowd {
    slot: Slot,
    life: u64,
    /// The numbers of their streams.
    streams: Range<u64>,
    /// For each watcher of a stream: its key, and the revision from which on it wants to know.
    wanted: Vec<(Key, i64)>,
}

impl Cluster {
    /// Another crowd comes, if crowds are to come.
    pub(crate) fn crowd_comes(&mut self) {
        if self.calm {
            return;
        }
        let mut random = self.random.fork();
        self.schedule
            .after(random.around(PAUSE_US), Event::CrowdComes);
        let slot = random.below(self.machines.len() as u64) as Slot;
        if self.machines[slot].process.is_none() {
            return;
        }
        let streams = self.next_stream..self.next_stream + random.between(1, STREAMS);
        self.next_stream = streams.end;
        let crowd = Crowd {
            slot,
            life: self.machines[slot].life,
            streams,
            wanted: self.wanted(&mut random),
        };
        self.counts.crowded += (crowd.wanted.len() * crowd.streams.clone().count()) as u64;
        let stay_us = random.around(STAY_US);
        let leaves = Event::CrowdLeaves(crowd.clone());
        self.schedule.after(stay_us, leaves);
        self.later(slot, 0, Work::Input(Input::Watch(WatchCall::Crowd(crowd))));
    }

    fn wanted(&self, random: &mut Random) -> Vec<(Key, i64)> {
        let count = random.between(1, WATCHERS);
        let one = |_| {
            let from = *random.pick(&[0, 0, 1, 50, i64::MAX]);
            (key_of(random.below(self.scenario.keys)), from)
        };
        (0..count).map(one).collect()
    }

    /// All watchers of a crowd leave, if their member has not died meanwhile.
    pub(crate) fn crowd_leaves(&mut self, crowd: &Crowd) {
        let machine = &self.machines[crowd.slot];
        if machine.process.is_some() && machine.life == crowd.life {
            for stream in crowd.streams.clone() {
                let close = Input::Watch(WatchCall::Close(stream));
                self.later(crowd.slot, 0, Work::Input(close));
            }
        }
    }

    /// The loop takes the watchers in.
    pub(crate) fn take_crowd(&mut self, crowd: &Crowd) {
        let outbox = self.scenario.outbox;
        let member = &mut self.machines[crowd.slot].running().replica;
        let now_ms = member.now_ms();
        let view = member.view().clone();
        let hub = member.hub();
        for stream in crowd.streams.clone() {
            hub.open(stream, Box::new(Stream::with_room_for(outbox)), now_ms);
            for (key, from) in &crowd.wanted {
                let create = WatchCreateRequest {
                    key: key.clone().into(),
                    start_revision: *from,
                    ..Default::default()
                };
                hub.create(stream, &create, &view);
            }
        }
    }

    /// Whether members know of no streams but those that watchers have open.
    pub(crate) fn closed_streams_are_forgotten(&mut self) -> bool {
        (0..self.machines.len()).all(|slot| {
            let life = self.machines[slot].life;
            let open = self.watchers.iter();
            let open = open.filter(|watcher| watcher.is_at(slot, life)).count();
            let Some(process) = &mut self.machines[slot].process else {
                return true;
            };
            process.replica.hub().counts().streams == open
        })
    }
}
