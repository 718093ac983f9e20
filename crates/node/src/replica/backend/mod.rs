//! The database file as the replica sees it: backend commits, and all that waits for one.
//!
//! One backend commit is under way at a time. If it finds no space it is tried again, and entries are applied
//! meanwhile until their rows reach the limit.
//!
//! Invariants:
//! - Each received database begins a new epoch. Results of jobs of older epochs are dropped.
//! - A follower is sent the state of a backend commit, with that commit's index, term and members.

mod compaction;
mod defragment;
mod log_snapshots;

use super::{Replica, SnapshotToSend};
use crate::conf_change::conf_state_of;
use crate::{BackendResult, CommitJob, Note};
use quorate_bolt::{Db, ReadTx};
use quorate_raft::{MemoryStorage, Message, Snapshot, SnapshotMetadata};
use quorate_store::commit::{Committed, Frozen};
use quorate_store::membership::Membership;
use quorate_store::{Applied, Store, legacy_tree};
use std::sync::Arc;

/// Pause before a backend commit that found no space is tried again.
const FULL_RETRY_MS: u64 = 500;

pub(super) struct Backend<T> {
    epoch: u64,
    committing: Option<Committing>,
    /// When the next commit, or the next attempt of the present one, begins at the latest.
    due_ms: Option<u64>,
    /// Clients that wait until an index is durable.
    waiters: Vec<(u64, T)>,
    /// Raft's snapshot messages that wait until an index is durable.
    databases: Vec<(u64, Message)>,
    compactions: compaction::Compactions<T>,
    defragmentation: defragment::Defragmentation<T>,
    log_snapshots: log_snapshots::LogSnapshots,
}

/// The backend commit that is under way.
struct Committing {
    position: Position,
    /// The compactions below this revision have ended in this commit at the latest.
    unfinished: i64,
    found_no_space: bool,
    /// The commit's writes, kept between two attempts.
    retry: Option<Frozen>,
}

/// An applied entry, and the members as of that entry.
struct Position {
    applied: Applied,
    members: Arc<Membership>,
}

impl Position {
    fn of(store: &Store) -> Position {
        Position {
            applied: store.applied(),
            members: store.membership().clone(),
        }
    }

    fn snapshot(&self) -> Box<Snapshot> {
        Box::new(Snapshot {
            data: legacy_tree::encode(&self.members).into(),
            metadata: SnapshotMetadata {
                conf_state: conf_state_of(&self.members),
                index: self.applied.index,
                term: self.applied.term,
            },
        })
    }
}

impl<T> Backend<T> {
    pub fn new(log: &MemoryStorage) -> Backend<T> {
        Backend {
            epoch: 0,
            committing: None,
            due_ms: None,
            waiters: Vec::new(),
            databases: Vec::new(),
            compactions: Default::default(),
            defragmentation: Default::default(),
            log_snapshots: log_snapshots::LogSnapshots::of(log),
        }
    }

    pub fn is_full(&self) -> bool {
        self.committing
            .as_ref()
            .is_some_and(|commit| commit.found_no_space)
    }
}

impl<T> Replica<T> {
    /// Whether everything applied is durable in the database.
    pub fn is_committed(&self) -> bool {
        let pending = self.store.pending();
        pending.entries == 0 && pending.writes == 0 && !pending.committing
    }

    /// See [`super::Input::Commit`].
    pub fn commit_now(&mut self, token: T) {
        match self.is_committed() {
            true => self.outbox.ready([token]),
            false => self
                .backend
                .waiters
                .push((self.store.applied().index, token)),
        }
    }

    /// Sends a follower the database as soon as that has all entries that are applied now, and so the
    /// follower as a member.
    pub(super) fn send_database(&mut self, message: Message) {
        self.backend
            .databases
            .push((self.store.applied().index, message));
    }

    pub(super) fn plan_commit(&mut self) {
        self.plan_log_snapshot();
        let now_ms = self.now_ms;
        if let Some(committing) = &mut self.backend.committing {
            if self
                .backend
                .due_ms
                .take_if(|due_ms| *due_ms <= now_ms)
                .is_some()
            {
                self.outbox
                    .commit
                    .extend(committing.retry.take().map(CommitJob::Commit));
            }
            return;
        }
        if self.is_committed() {
            return;
        }
        let (backend, pending) = (&mut self.backend, self.store.pending());
        let due_ms = *backend
            .due_ms
            .get_or_insert(now_ms + self.config.commit_interval_ms);
        let is_due = due_ms <= now_ms
            || pending.writes >= self.config.commit_writes
            || pending.bytes >= self.config.commit_bytes_cap / 2
            || !backend.waiters.is_empty()
            || !backend.databases.is_empty()
            || backend.log_snapshots.wants_commit()
            || backend.compactions.wants_commit(&self.store)
            || backend.defragmentation.wants_commit();
        if is_due && let Some(frozen) = self.store.freeze() {
            backend.due_ms = None;
            backend.committing = Some(Committing {
                position: Position::of(&self.store),
                unfinished: compaction::unfinished(&self.store),
                found_no_space: false,
                retry: None,
            });
            self.outbox.commit.push(CommitJob::Commit(frozen));
            self.outbox.has_view = true;
        }
    }

    /// Plans the work that needs the published view.
    pub(super) fn plan_backend_steps(&mut self) {
        if !self.backend.databases.is_empty() && self.is_committed() {
            self.send_databases(&Position::of(&self.store), &self.view.file.clone());
        }
        self.plan_vacuum();
        self.plan_compaction();
    }

    pub(super) fn backend_due_ms(&self) -> Option<u64> {
        let vacuum = self.backend.defragmentation.due_ms();
        let all = [self.backend.due_ms, self.compaction_due_ms(), vacuum];
        all.into_iter().flatten().min()
    }

    pub(super) fn backend_result(&mut self, epoch: u64, result: BackendResult) {
        if epoch != self.backend.epoch {
            return;
        }
        match result {
            BackendResult::Committed(committed) => self.committed(committed),
            BackendResult::NoSpace(frozen) => {
                let committing = self
                    .backend
                    .committing
                    .as_mut()
                    .expect("a commit is under way");
                committing.retry = Some(*frozen);
                self.backend.due_ms = Some(self.now_ms + FULL_RETRY_MS);
                if !std::mem::replace(&mut committing.found_no_space, true) {
                    self.outbox.notes.push(Note::DatabaseFull);
                }
            }
            BackendResult::Vacuumed(file, next) => self.vacuumed(file, next),
            BackendResult::Planned(planned) => self.compaction_planned(planned.0, planned.1),
        }
    }

    fn committed(&mut self, committed: Committed) {
        let commit = self
            .backend
            .committing
            .take()
            .expect("a commit is under way");
        let durable = committed.index;
        assert_eq!(
            commit.position.applied.index, durable,
            "commits are done in order"
        );
        if commit.found_no_space {
            self.outbox.notes.push(Note::DatabaseHasSpace);
        }
        self.send_databases(&commit.position, &committed.file);
        self.store.committed(committed);
        self.outbox.has_view = true;
        self.answer_commit_waiters();
        self.answer_compactions(commit.unfinished);
        self.report_log_snapshot();
    }

    fn answer_commit_waiters(&mut self) {
        let durable = self.store.durable_index();
        let covered = self
            .backend
            .waiters
            .extract_if(.., |(index, _)| *index <= durable);
        self.outbox.ready(covered.map(|(_, token)| token));
    }

    fn send_databases(&mut self, at: &Position, file: &ReadTx) {
        let databases = &mut self.backend.databases;
        for (_, mut message) in databases.extract_if(.., |(index, _)| *index <= at.applied.index) {
            message.snapshot = Some(at.snapshot());
            let file = file.clone();
            self.outbox.snapshots.push(SnapshotToSend { message, file });
        }
    }

    /// Begins the epoch of a received database, which is the store's already.
    pub(super) fn replace_backend(&mut self, db: Db) {
        let (backend, index) = (&mut self.backend, self.store.applied().index);
        backend.epoch += 1;
        backend.committing = None;
        backend.due_ms = None;
        backend.compactions.forget_plan();
        backend.defragmentation.forget_step();
        backend.log_snapshots = log_snapshots::LogSnapshots::at(index);
        let epoch = backend.epoch;
        self.outbox
            .commit
            .push(CommitJob::Replace { db, index, epoch });
        // The new database is durable and has all that was applied before. Its compactions are the sender's.
        self.answer_commit_waiters();
        self.answer_compactions(i64::MAX);
    }
}
