//! Whether the log can be written, and what a member does while it cannot.
//!
//! A leader whose disk hangs or is full goes on sending heartbeats, so no other member doubts it; but
//! it applies nothing, and renews no lease that others pass on. As soon as the other voters commit
//! entries without it, it transfers leadership to the voter that has most of the log, and steps down if
//! the transfer fails. As long as they commit nothing, no other member would do better: it stays leader,
//! and linearizable reads go on.
//!
//! A leader whose database has no space, or whose replica has applied nothing for longer than a client waits,
//! cannot tell whether the others can apply entries. It asks one voter after the other to take over, and
//! leads until one does.
//!
//! Invariants:
//! - The time for an append is counted in ticks, so that a process that was paused does not take its
//!   own sleep for a disk that hangs; and from the end of the one before, so that a disk that is slow
//!   and works is not taken for one that hangs.
//! - While the log cannot be written, no lease expires, and a member that is not the only voter
//!   begins no election.

use super::Consensus;
use crate::Note;
use quorate_raft::{AppendJob, Storage as _};
use std::collections::VecDeque;

#[derive(Default)]
pub(super) struct LogHealth {
    ticks: u64,
    /// The tick at which each append that must become durable was given to the log, oldest first.
    begun: VecDeque<u64>,
    /// The tick at which the log was done with an append last.
    done_at: u64,
    is_full: bool,
    hangs: bool,
    /// Whether a transfer of leadership was begun since the log could be written last.
    transfer_begun: bool,
    /// The voters that were asked to take over since the replica got stuck.
    asked: Vec<u64>,
}

impl LogHealth {
    pub fn append_begins(&mut self, job: &AppendJob) {
        if job.must_sync {
            self.begun.push_back(self.ticks);
        }
    }

    fn done(&mut self, job: &AppendJob) {
        self.done_at = self.ticks;
        if job.must_sync {
            let begun = self.begun.pop_front();
            assert!(begun.is_some(), "an append that is done was given before");
        }
    }

    pub fn is_full(&self) -> bool {
        self.is_full
    }

    /// Whether something that must become durable is under way.
    fn is_writing(&self) -> bool {
        !self.begun.is_empty()
    }

    /// Whether what is given to the log now will wait for longer than an election takes.
    pub fn is_stuck(&self) -> bool {
        self.is_full || self.hangs
    }

    /// Whether the log has been at its oldest append for `ticks`.
    fn is_at_one_for(&self, ticks: u32) -> bool {
        let oldest = self.begun.front();
        // One that was given during a sync waits for the next, which begins when that one is done.
        let since = oldest.map(|begun| self.done_at.max(*begun));
        since.is_some_and(|since| self.ticks - since >= u64::from(ticks))
    }
}

impl<T> Consensus<T> {
    /// The log has no space for an append.
    pub(super) fn log_is_full(&mut self, what: String) {
        if !std::mem::replace(&mut self.log_health.is_full, true) {
            self.outbox.notes.push(Note::DiskFull(what));
        }
    }

    /// The log has written an append.
    pub(super) fn log_has_written(&mut self, job: &AppendJob) {
        self.log_health.done(job);
        if std::mem::take(&mut self.log_health.is_full) {
            self.outbox.notes.push(Note::DiskHasSpace);
        }
        self.look_at_log();
    }

    fn look_at_log(&mut self) {
        let hangs = self.log_health.is_at_one_for(self.config.election_ticks);
        if std::mem::replace(&mut self.log_health.hangs, hangs) != hangs {
            let note = match hangs {
                true => Note::DiskHangs,
                false => Note::DiskWrites,
            };
            self.outbox.notes.push(note);
        }
    }

    /// Whether this member should not lead, since it cannot write its log or cannot apply entries.
    pub(super) fn is_stuck(&self) -> bool {
        self.log_health.is_stuck()
            || self.replica.cannot_apply
            || self.replica.silent_ms > self.config.request_timeout_ms
    }

    /// Lets a tick of raft's clock pass.
    pub(super) fn tick_raft(&mut self) {
        self.log_health.ticks += 1;
        self.look_at_log();
        if self.is_sole_voter() && !self.is_leader() && self.log_health.is_writing() {
            // Its vote for itself may be among that. Another election would make it void, and the
            // next vote would take as long.
            self.raft.tick_quiesced();
        } else if !self.is_stuck() || self.is_sole_voter() {
            self.log_health.transfer_begun = false;
            self.log_health.asked.clear();
            self.raft.tick();
        } else if self.is_leader() {
            self.raft.tick();
            self.transfer_if_others_do_better();
        } else if self.log_health.is_stuck() {
            // It could not store its vote for itself. The time counts, so that it campaigns as soon as it can
            // write, if there is still no leader.
            self.raft.tick_quiesced();
        } else {
            // The replica is stuck. Perhaps no other voter can lead either: a leader that applies nothing
            // still keeps leases alive and brings the others' logs up to date.
            self.raft.tick();
        }
    }

    fn transfer_if_others_do_better(&mut self) {
        let durable = self.raft.storage().last_index();
        let others_commit = self.raft.hard_state().commit > durable;
        // Raft gives a transfer up after an election timeout.
        let under_way = self.is_transferring();
        if !self.is_leader() || under_way {
            return;
        }
        if !self.log_health.is_stuck() {
            // Only the replica is stuck. After the last voter the first one is asked again, since it may be
            // able to lead by then.
            match self.voter_with_longest_log(&self.log_health.asked) {
                Some(voter) => {
                    self.log_health.asked.push(voter);
                    self.raft.transfer_leader(voter);
                }
                None => self.log_health.asked.clear(),
            }
            return;
        }
        if !others_commit {
            // A full log takes no proposals, so there may be nothing for the others to commit. An empty entry
            // shows whether they can.
            if self.raft.last_index() == durable {
                let _tried_again = self.raft.propose_batch(vec![Default::default()]);
            }
            return;
        }
        match self.voter_with_longest_log(&[]) {
            Some(id) if !self.log_health.transfer_begun => {
                self.log_health.transfer_begun = true;
                self.raft.transfer_leader(id);
            }
            _ => self.raft.step_down(),
        }
    }

    /// The other voter that has most of this leader's log, leaving out `excluded`.
    fn voter_with_longest_log(&self, excluded: &[u64]) -> Option<u64> {
        let voters = self.peers.members().voters().map(|member| member.id);
        let progress = self.raft.progress();
        voters
            .filter(|id| *id != self.config.member_id && !excluded.contains(id))
            .max_by_key(|id| progress.get(id).map(|progress| progress.matched))
    }
}
