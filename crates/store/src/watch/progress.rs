//! Progress: notes of how far a stream's watchers were told, where its client asked for one, and from time
//! to time to watchers that want it and heard nothing.

use super::Hub;
use super::budget::{Budget, cost};
use super::outbox::{Message, NO_WATCH_ID, StreamId};
use super::watchers::Stream;
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct Progress {
    /// Streams whose watchers want to be told from time to time, by the next such time.
    due: BTreeSet<(u64, StreamId)>,
    /// Streams whose client asked and whose watchers have caught up, while something is being told.
    answers: BTreeSet<StreamId>,
}

impl Progress {
    /// A watcher of this stream wants to be told from time to time.
    pub fn add(&mut self, id: StreamId, stream: &mut Stream) {
        if !std::mem::replace(&mut stream.notifies_progress, true) {
            self.due.insert((stream.next_progress_ms, id));
        }
    }

    pub fn forget(&mut self, id: StreamId, stream: &Stream) {
        self.due.remove(&(stream.next_progress_ms, id));
        self.answers.remove(&id);
    }

    pub fn has_answers(&self) -> bool {
        !self.answers.is_empty()
    }

    #[cfg(test)]
    pub fn is_clean(&self) -> bool {
        self.due.is_empty() && self.answers.is_empty()
    }
}

impl Hub {
    /// Streams' progress times are spread, so that they do not come all at once.
    pub(super) fn progress_interval(&self, id: StreamId) -> u64 {
        let interval = self.config.progress_interval_ms;
        interval + interval / 10 * (id % 16) / 16
    }

    /// A request for progress of the whole stream: answered once none of its watchers is behind.
    pub fn request_progress(&mut self, stream_id: StreamId) {
        if let Some(stream) = self.watchers.streams.get_mut(&stream_id) {
            stream.progress_wanted = !stream.watchers.is_empty();
            self.answer_progress_of(stream_id);
        }
    }

    /// Answers a request for progress, if there is one and no watcher is behind.
    pub(super) fn answer_progress_of(&mut self, stream_id: StreamId) {
        let (is_level, revision) = (self.is_level(), self.told);
        if let Some(stream) = self.watchers.streams.get_mut(&stream_id)
            && stream.progress_wanted
            && stream.behind == 0
        {
            if !is_level {
                self.progress.answers.insert(stream_id);
                return;
            }
            stream.progress_wanted = false;
            let watch_id = NO_WATCH_ID;
            stream.outbox.send(Message::Progress { watch_id, revision });
        }
    }

    /// Answers requests that waited until everything was told.
    pub(super) fn answer_progress(&mut self, budget: &mut Budget) {
        while self.is_level()
            && !budget.is_spent()
            && let Some(stream_id) = self.progress.answers.pop_first()
        {
            budget.spend(cost::SEND);
            self.answer_progress_of(stream_id);
        }
    }

    /// Tells watchers that asked for it, and have heard nothing for an interval, where they are.
    pub fn tick(&mut self, now_ms: u64) {
        match self.has_lagging() {
            true => self.kept_views.tick(now_ms),
            false => self.kept_views = Default::default(),
        }
        let mut budget = self.turn();
        while self.is_level()
            && let Some((due_ms, id)) = self.progress.due.first().copied()
            && due_ms <= now_ms
        {
            if !self.note_progress(id, &mut budget) {
                return;
            }
            let next_ms = now_ms + self.progress_interval(id);
            self.progress.due.remove(&(due_ms, id));
            if let Some(stream) = self.watchers.streams.get_mut(&id) {
                stream.next_progress_ms = next_ms;
                self.progress.due.insert((next_ms, id));
            }
        }
    }

    /// Tells the watchers of one stream; `false` where the budget ends before, and the next tick goes on.
    fn note_progress(&mut self, id: StreamId, budget: &mut Budget) -> bool {
        let Some(stream) = self.watchers.streams.get_mut(&id) else {
            return true;
        };
        let from = stream.progress_from.take().unwrap_or(i64::MIN);
        for (watch_id, watcher) in stream.watchers.range(from..) {
            if budget.is_spent() {
                stream.progress_from = Some(*watch_id);
                return false;
            }
            budget.spend(1);
            let watcher = self
                .watchers
                .all
                .get_mut(*watcher)
                .expect("a stream's watchers are there");
            let is_quiet = !std::mem::take(&mut watcher.told_lately);
            // As with etcd, a client that does not read hears nothing of it.
            if is_quiet
                && watcher.progress_notify
                && !watcher.standing.is_behind()
                && stream.outbox.has_room()
            {
                budget.spend(cost::SEND);
                stream.outbox.send(Message::Progress {
                    watch_id: *watch_id,
                    revision: self.told,
                });
            }
        }
        true
    }
}
