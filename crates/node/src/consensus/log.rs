//! Jobs for the log on disk and their results: appends, snapshot records, received snapshots, purges.
//!
//! Invariants:
//! - One received database is under way at a time, from raft's taking its snapshot until the replica has
//!   adopted it. The replica gets it when the log has stored the snapshot.
//! - No snapshot of this member's own is recorded meanwhile: it would be older than the received one.

use super::Consensus;
use crate::exchange::ToReplica;
use crate::{Error, LogDone, LogJob, Note, Received};
use quorate_failpoints::fail_point;
use quorate_raft::{AppendJob, Message, Snapshot};

/// Time between two purges of old files.
const PURGE_INTERVAL_MS: u64 = 30_000;

#[derive(Default)]
pub(super) struct Log {
    /// Whether a received database is under way.
    is_adopting: bool,
    /// That database, until the log has stored its snapshot.
    received: Option<Box<Received>>,
    purged_ms: u64,
}

impl Log {
    pub fn database_adopted(&mut self) {
        self.is_adopting = false;
    }
}

/// Whether a received snapshot is used. A database that is not used is given back, since freeing its index
/// takes longer than a round may.
pub enum SnapshotFate {
    /// It replaces this member's log: the appends that follow it can come.
    Taken,
    /// Raft has no use for it: this member is as far by now, or has another leader.
    NotNeeded(Box<Received>),
    /// Another database is being adopted.
    Busy(Box<Received>),
}

impl<T> Consensus<T> {
    /// Takes a leader's snapshot, whose database was received and checked. An error ends the member.
    pub fn step_snapshot(
        &mut self,
        message: Message,
        received: Box<Received>,
    ) -> Result<SnapshotFate, Error> {
        let index = message.snapshot.as_ref().map(|s| s.metadata.index);
        assert_eq!(
            index,
            Some(received.index()),
            "a snapshot comes with its own database"
        );
        if self.log.is_adopting {
            return Ok(SnapshotFate::Busy(received));
        }
        self.step(message)?;
        if self.raft.pending_snapshot() != index {
            return Ok(SnapshotFate::NotNeeded(received));
        }
        self.log.is_adopting = true;
        self.log.received = Some(received);
        Ok(SnapshotFate::Taken)
    }

    pub(super) fn append(&mut self, job: AppendJob) {
        self.log_health.append_begins(&job);
        self.outbox.log.push(LogJob::Append(job));
    }

    pub(super) fn record_snapshot(&mut self, snapshot: Snapshot) {
        if !self.log.is_adopting {
            self.log_compaction.force();
            self.outbox.log.push(LogJob::Snapshot(snapshot));
        }
    }

    pub(super) fn purge_if_due(&mut self) {
        if self.now_ms >= self.log.purged_ms + PURGE_INTERVAL_MS {
            self.log.purged_ms = self.now_ms;
            self.outbox.log.push(LogJob::Purge);
        }
    }

    pub(super) fn log_done(&mut self, done: LogDone) {
        match done {
            LogDone::Append(job) => self.appended(*job),
            LogDone::Snapshot { index } => {
                self.status.snapshot_index = index;
                self.outbox.notes.push(Note::Snapshot { index });
            }
            // The log is complete without this snapshot; the next one makes up for it.
            LogDone::NoSnapshot => {}
            LogDone::Purged(files) if files.is_empty() => {}
            LogDone::Purged(files) => self.outbox.notes.push(Note::Purged(files)),
            LogDone::NotPurged(why) => self.outbox.notes.push(Note::NotPurged(why)),
            LogDone::Full(what) => self.log_is_full(what),
        }
    }

    fn appended(&mut self, mut job: AppendJob) {
        self.log_has_written(&job);
        if let Some(snapshot) = job.snapshot.take() {
            self.snapshot_stored(snapshot);
        }
        let storage = self.raft.storage_mut();
        if let Some(hard_state) = job.hard_state {
            storage.set_hard_state(hard_state);
        }
        storage.append(&job.entries);
        let (to_others, own) = job.take_responses(self.config.member_id);
        self.outbox.messages.extend(to_others);
        self.raft.append_done(own);
    }

    fn snapshot_stored(&mut self, mut snapshot: Snapshot) {
        let index = snapshot.metadata.index;
        let received = self
            .log
            .received
            .take_if(|received| received.index() == index);
        let received = received.expect("raft takes a snapshot only with its database");
        snapshot.data = Default::default();
        let replaced = self.raft.storage_mut().apply_snapshot(snapshot);
        replaced.expect("raft takes no snapshot that is older than its log");
        fail_point!("raftAfterApplySnap");
        self.status.snapshot_index = index;
        self.replica.applied = index;
        self.outbox.to_replica.push(ToReplica::Database(received));
    }
}
