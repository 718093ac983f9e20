//! Feeds the watch hub with published rows, and paces the watchers that catch up.

use super::Replica;
use crate::WorkerJob;
use quorate_store::watch::catch_up::Found;
use quorate_store::watch::{Counts, Hub};
use quorate_store::{Store, View};
use std::sync::Arc;

/// Steps of catching up that may run at a time.
const STEPS_MAX: usize = 2;
/// Bytes a millisecond that catching up may send while requests are served: the two share processors.
const BYTES_PER_MS: u64 = 180_000;
/// Time without a proposal after which catching up is not slowed down.
const QUIET_MS: u64 = 50;

pub(super) struct Watchers {
    hub: Hub,
    /// Steps of catching up that are under way.
    steps: usize,
    /// Before this time no step begins.
    resume_ms: u64,
    /// The first view of a received database, until readers see that database.
    replaced: Option<Arc<View>>,
}

impl Watchers {
    pub fn new(hub: Hub) -> Watchers {
        Watchers {
            hub,
            steps: 0,
            resume_ms: 0,
            replaced: None,
        }
    }

    pub fn counts(&self) -> Counts {
        self.hub.counts()
    }

    pub fn store_replaced(&mut self, view: Arc<View>) {
        self.replaced = Some(view);
    }

    /// Tells watchers what is new in `view`. It must be published, so that a client that gets an event reads
    /// no state from before the event.
    pub fn notify(&mut self, store: &mut Store, view: &Arc<View>) {
        if let Some(replaced) = self.replaced.take() {
            self.hub.jumped(&replaced);
        }
        self.hub.notify(store.take_rows_for_watchers(), view);
    }
}

impl<T> Replica<T> {
    pub fn hub(&mut self) -> &mut Hub {
        &mut self.watchers.hub
    }

    pub(super) fn watch_found(&mut self, found: Found) {
        let watchers = &mut self.watchers;
        watchers.steps -= 1;
        if self
            .proposals
            .last_ms()
            .is_some_and(|at| at + QUIET_MS > self.now_ms)
        {
            let pause_ms = watchers.hub.bytes_for(&found) / BYTES_PER_MS;
            watchers.resume_ms = watchers.resume_ms.max(self.now_ms) + pause_ms;
        }
        watchers.hub.found(found, &self.view);
    }

    /// Lets the hub go on with its work, and plans steps for watchers that lag. Returns whether it had work.
    pub(super) fn advance_watchers(&mut self) -> bool {
        let watchers = &mut self.watchers;
        let has_work = watchers.hub.has_work();
        if has_work {
            watchers.hub.advance(&self.view, self.now_ms);
        }
        while watchers.steps < STEPS_MAX
            && watchers.resume_ms <= self.now_ms
            && let Some(step) = watchers.hub.next_step(&self.view)
        {
            watchers.steps += 1;
            self.outbox
                .work
                .push(WorkerJob::CatchUp(step, watchers.hub.bounds()));
        }
        has_work
    }

    pub(super) fn watchers_due_ms(&self) -> Option<u64> {
        let watchers = &self.watchers;
        if watchers.hub.has_work() {
            return Some(self.now_ms);
        }
        (watchers.steps < STEPS_MAX && watchers.hub.has_steps()).then_some(watchers.resume_ms)
    }
}
