//! Linearizable reads: all that wait share one read-index round, and are answered when the view covers
//! its index.
//!
//! What comes during a round waits for the next, since it must not be answered by an index from before
//! it came; and the more reads come, the more of them share a round. A round that is not answered in
//! time is not given up: another is asked beside it, in case that the first was lost. So a slow link
//! makes reads slow, and not endless.
//!
//! Invariants:
//! - Each round has an id that no other round of any member has, and its answer is good for the reads
//!   of this round and of all that were asked before it. So a member that was paused takes no old
//!   answer for a fresh one.
//! - A read that has waited for the request timeout is given up, so that there are few rounds.

use super::{Replica, Reply};
use crate::exchange::ToConsensus;
use quorate_api as api;
use std::collections::VecDeque;

/// Time after which another round is asked beside one without an answer, in milliseconds.
const RETRY_MS: u64 = 500;
/// The index of a read that waits for [`ToConsensus::LastIndex`] to be answered.
const LOG_END: u64 = u64::MAX;

struct Read<T> {
    token: T,
    since_ms: u64,
}

struct Round<T> {
    id: u64,
    asked_ms: u64,
    reads: Vec<Read<T>>,
}

/// The reads that wait. Each list is in the order in which they came.
pub(super) struct Reads<T> {
    /// In no round yet.
    new: Vec<Read<T>>,
    /// Rounds without an answer, in the order in which they were asked. The first one has reads.
    asked: VecDeque<Round<T>>,
    /// Until an index is applied.
    applying: Vec<(u64, Read<T>)>,
    /// Whether another round is due, however old the last one is.
    is_due: bool,
    /// Answers that came when nobody waited for them any more, and times when reads were given up that had
    /// none: what etcd counts as slow.
    slow: u64,
}

impl<T> Default for Reads<T> {
    fn default() -> Reads<T> {
        Reads {
            new: Vec::new(),
            asked: VecDeque::new(),
            applying: Vec::new(),
            is_due: false,
            slow: 0,
        }
    }
}

impl<T> Reads<T> {
    pub fn is_empty(&self) -> bool {
        self.new.is_empty() && self.asked.is_empty() && self.applying.is_empty()
    }

    pub fn slow(&self) -> u64 {
        self.slow
    }

    /// The leader that was asked may be gone: another round is asked for all reads that wait.
    pub fn ask_again(&mut self) {
        self.is_due = true;
    }

    pub fn log_ends_at(&mut self, last: u64) {
        let waiting = self
            .applying
            .iter_mut()
            .find(|(index, _)| *index == LOG_END);
        if let Some((index, _)) = waiting {
            *index = last;
        }
    }

    fn wants_round(&self, now_ms: u64) -> bool {
        match self.asked.back() {
            None => !self.new.is_empty(),
            Some(last) => self.is_due || last.asked_ms + RETRY_MS <= now_ms,
        }
    }

    /// A round is asked: all that is in none yet belongs to it.
    fn ask(&mut self, id: u64, now_ms: u64) {
        self.is_due = false;
        self.asked.push_back(Round {
            id,
            asked_ms: now_ms,
            reads: std::mem::take(&mut self.new),
        });
    }

    /// A round was answered with an index. It may be another member's, or one that a later answer has
    /// made void.
    pub fn answered(&mut self, id: u64, index: u64) {
        if let Some(at) = self.asked.iter().position(|round| round.id == id) {
            let rounds = self.asked.drain(..=at);
            let reads = rounds.flat_map(|round| round.reads);
            self.applying.extend(reads.map(|read| (index, read)));
            self.forget_empty();
        } else {
            self.slow += 1;
        }
    }

    /// Rounds that nobody waits for: what was asked before them is answered or given up.
    fn forget_empty(&mut self) {
        while self.asked.front().is_some_and(|r| r.reads.is_empty()) {
            self.asked.pop_front();
        }
    }

    /// Takes out the reads that came at `until_ms` or before.
    fn take_late(&mut self, until_ms: u64) -> Vec<T> {
        let is_late = |read: &Read<T>| read.since_ms <= until_ms;
        let mut late = Vec::new();
        for list in self.asked.iter_mut().map(|round| &mut round.reads) {
            let count = list.partition_point(is_late);
            late.extend(list.drain(..count));
        }
        late.extend(self.new.drain(..self.new.partition_point(is_late)));
        self.slow += u64::from(!late.is_empty());
        let applying = self.applying.extract_if(.., |(_, read)| is_late(read));
        late.extend(applying.map(|(_, read)| read));
        self.forget_empty();
        late.into_iter().map(|read| read.token).collect()
    }

    /// Takes out the reads that a view covers.
    fn take_covered(&mut self, applied: u64) -> impl Iterator<Item = T> {
        let covered = self
            .applying
            .extract_if(.., move |(index, _)| *index <= applied);
        covered.map(|(_, read)| read.token)
    }
}

impl<T> Replica<T> {
    /// A linearizable read: its token is told [`Reply::Ready`] once the newest view covers it.
    pub fn read_index(&mut self, token: T) {
        let since_ms = self.now_ms;
        self.reads.new.push(Read { token, since_ms });
    }

    /// Tells the token [`Reply::Ready`] once everything that is committed here by now is applied and
    /// in the newest view.
    pub fn when_applied(&mut self, token: T) {
        self.read_at(self.consensus.committed, token);
    }

    /// A read of someone who asks whether the member works: linearizable, and where that asks nobody
    /// else, it waits until the log has written what it holds by now. So one whose disk hangs does
    /// not pass for healthy.
    pub fn read_for_health(&mut self, token: T) {
        if self.is_leader() && self.store.membership().voters().count() == 1 {
            self.outbox.requests.push(ToConsensus::LastIndex);
            self.read_at(LOG_END, token);
        } else {
            self.read_index(token);
        }
    }

    fn read_at(&mut self, index: u64, token: T) {
        let since_ms = self.now_ms;
        self.reads.applying.push((index, Read { token, since_ms }));
    }

    /// Asks consensus once for all reads that wait.
    pub(super) fn ask_read_index(&mut self) {
        if self.consensus.leader != 0 && self.reads.wants_round(self.now_ms) {
            // The leader tells rounds apart by their ids alone, those of all members.
            let round = self.proposals.draw_id();
            self.reads.ask(round, self.now_ms);
            self.outbox.requests.push(ToConsensus::ReadIndex { round });
        }
    }

    /// Gives up what has waited too long.
    pub(super) fn expire_reads(&mut self) {
        let timeout_ms = self.config.request_timeout_ms;
        let Some(until_ms) = self.now_ms.checked_sub(timeout_ms) else {
            return;
        };
        let late = self.reads.take_late(until_ms).into_iter();
        let failed = late.map(|token| (token, Reply::Failed(api::Error::Timeout)));
        self.outbox.replies.extend(failed);
    }

    pub(super) fn answer_reads(&mut self) {
        self.outbox
            .ready(self.reads.take_covered(self.view.applied_index));
    }
}

#[cfg(test)]
mod tests;
