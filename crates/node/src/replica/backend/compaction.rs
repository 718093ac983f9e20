//! Compactions of the history: a worker plans each batch on a view, and the replica removes its rows.
//!
//! A compaction begins when all of its rows are in the file.

use crate::replica::{Replica, Reply};
use crate::{Note, WorkerJob};
use quorate_store::compaction::{Batch, Planner};
use quorate_store::{Answer, Store};

pub(super) struct Compactions<T> {
    /// The clients of physical compactions, each with its revision and its answer.
    waiters: Vec<(i64, T, Answer)>,
    /// The planner of the present compaction, while no worker has it.
    planner: Option<Planner>,
    /// Whether a worker has it.
    is_planning: bool,
    began_ms: u64,
    /// Before this time no batch is planned.
    resume_ms: u64,
}

impl<T> Default for Compactions<T> {
    fn default() -> Compactions<T> {
        Compactions {
            waiters: Vec::new(),
            planner: None,
            is_planning: false,
            began_ms: 0,
            resume_ms: 0,
        }
    }
}

impl<T> Compactions<T> {
    /// Whether a backend commit would let a compaction begin, or its client be answered.
    pub fn wants_commit(&self, store: &Store) -> bool {
        store
            .next_job()
            .is_some_and(|job| job.index > store.durable_index())
            || self
                .waiters
                .iter()
                .any(|(revision, ..)| *revision < unfinished(store))
    }

    pub fn forget_plan(&mut self) {
        self.planner = None;
        self.is_planning = false;
    }
}

/// The lowest revision of a compaction whose rows are not all gone.
pub(super) fn unfinished(store: &Store) -> i64 {
    store.next_job().map_or(i64::MAX, |job| job.revision)
}

impl<T> Replica<T> {
    /// Gives the token its answer when the rows of the compaction at `revision` are gone from the file.
    pub(in crate::replica) fn when_compacted(&mut self, revision: i64, token: T, answer: Answer) {
        self.backend
            .compactions
            .waiters
            .push((revision, token, answer));
    }

    /// Answers the clients of the compactions below the revision `below`.
    pub(super) fn answer_compactions(&mut self, below: i64) {
        let waiters = &mut self.backend.compactions.waiters;
        for (_, token, answer) in waiters.extract_if(.., |(revision, ..)| *revision < below) {
            self.outbox
                .replies
                .push((token, Reply::Outcome(Ok(answer))));
        }
    }

    /// When the next batch is planned. A compaction that waits for a backend commit needs no timer, since the
    /// end of that commit is an input.
    pub(super) fn compaction_due_ms(&self) -> Option<u64> {
        let compactions = &self.backend.compactions;
        let waits = compactions.is_planning
            || self.store.next_job()?.index > self.store.durable_index()
            || self.store.pending().writes / 2 >= self.config.commit_writes;
        (!waits).then_some(compactions.resume_ms)
    }

    pub(super) fn plan_compaction(&mut self) {
        let is_due = self
            .compaction_due_ms()
            .is_some_and(|due_ms| due_ms <= self.now_ms);
        let Some(job) = self.store.next_job().filter(|_| is_due) else {
            return;
        };
        let compactions = &mut self.backend.compactions;
        let planner = compactions.planner.take().unwrap_or_else(|| {
            compactions.began_ms = self.now_ms;
            Planner::new(job)
        });
        compactions.is_planning = true;
        self.outbox.work.push(WorkerJob::PlanCompaction {
            epoch: self.backend.epoch,
            planner: Box::new(planner),
            view: self.view.clone(),
            rows: self.config.compaction_rows,
        });
    }

    pub(super) fn compaction_planned(&mut self, planner: Planner, batch: Batch) {
        let compactions = &mut self.backend.compactions;
        compactions.is_planning = false;
        compactions.resume_ms = self.now_ms + self.config.compaction_pause_ms;
        match batch.finished {
            None => compactions.planner = Some(planner),
            Some(finished) => self.outbox.notes.push(Note::Compacted {
                revision: batch.revision,
                removed: planner.removed(),
                hash: finished.hash,
                took_ms: self.now_ms - compactions.began_ms,
            }),
        }
        self.store.compact_batch(batch);
        self.outbox.has_view = true;
    }
}
