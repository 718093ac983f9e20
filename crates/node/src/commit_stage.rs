//! The commit stage: takes what was applied to the file, and tidies the file in between.
//!
//! A commit that fails ends the member, but for want of space: then nothing was written, and it is
//! tried again. A vacuum is made in small steps, so that commits come between them.

use crate::Error;
use crate::replica::Input;
use quorate_bolt::{Db, Finding, ScrubCursor, VacuumNext};
use quorate_failpoints::fail_point;
use quorate_store::commit::{Committed, Frozen, commit, committed};
use quorate_store::compaction::{Batch, Planner};

/// Pages that a step of the scrub verifies.
const SCRUB_STEP_PAGES: usize = 256;

/// The file's one writer.
pub struct CommitStage {
    db: Db,
    index: u64,
    epoch: u64,
    scrub: ScrubCursor,
    /// Pages that were found damaged in this pass, so that each is told once.
    damaged: std::collections::BTreeSet<u64>,
    /// Whether a vacuum has begun and not ended.
    vacuuming: bool,
}

pub enum CommitJob {
    Commit(Frozen),
    /// Makes a step of the vacuum, which moves about this many bytes.
    Vacuum(usize),
    /// Switches to a received database, whose consistent index is `index`.
    Replace {
        db: Db,
        index: u64,
        epoch: u64,
    },
}

/// The result of a job that belongs to one database.
pub enum BackendResult {
    /// A backend commit is durable.
    Committed(Committed),
    /// A backend commit has found no space, and has written nothing.
    NoSpace(Box<Frozen>),
    /// The file after a step of the vacuum, and what follows.
    Vacuumed(Committed, VacuumNext),
    /// The next batch of a compaction.
    Planned(Box<(Planner, Batch)>),
}

impl CommitStage {
    /// A stage over an open file, whose consistent index is `index`.
    pub(crate) fn new(db: Db, index: u64) -> CommitStage {
        CommitStage {
            db,
            index,
            epoch: 0,
            scrub: ScrubCursor::default(),
            damaged: Default::default(),
            vacuuming: false,
        }
    }

    /// Does a job, and returns its result for the replica, if it has one. An error ends the member.
    pub fn run<T>(&mut self, job: CommitJob) -> Result<Option<Input<T>>, Error> {
        let result = match job {
            CommitJob::Commit(frozen) => self.commit(frozen)?,
            CommitJob::Vacuum(bytes) => self.vacuum(bytes)?,
            CommitJob::Replace { db, index, epoch } => {
                *self = CommitStage::new(db, index);
                self.epoch = epoch;
                return Ok(None);
            }
        };
        let epoch = self.epoch;
        Ok(Some(Input::Backend { epoch, result }))
    }

    fn commit(&mut self, frozen: Frozen) -> Result<BackendResult, Error> {
        match commit(&self.db, &frozen) {
            Ok(committed) => {
                self.index = committed.index;
                Ok(BackendResult::Committed(committed))
            }
            Err(quorate_store::Error::Bolt(error)) if error.is_storage_full() => {
                Ok(BackendResult::NoSpace(Box::new(frozen)))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Moves a bounded number of bytes towards the front of the file and cuts its end. Where the
    /// disk has no space for it, the next step is to wait.
    fn vacuum(&mut self, bytes: usize) -> Result<BackendResult, Error> {
        fail_point!("defragBeforeCopy", if !self.vacuuming);
        let next = match self.db.vacuum_step(bytes) {
            Ok(step) => step.next,
            Err(error) if error.is_storage_full() => VacuumNext::Wait,
            Err(error) => return Err(quorate_store::Error::from(error).into()),
        };
        self.vacuuming = next != VacuumNext::Done;
        Ok(BackendResult::Vacuumed(
            committed(&self.db, self.index),
            next,
        ))
    }

    /// Verifies the checksums of a bounded number of pages; what it found damaged and had not told
    /// in this pass.
    pub fn scrub(&mut self) -> Result<Vec<Finding>, Error> {
        let step = self
            .db
            .scrub_step(&mut self.scrub, SCRUB_STEP_PAGES)
            .map_err(quorate_store::Error::from)?;
        let new = step
            .findings
            .into_iter()
            .filter(|f| self.damaged.insert(f.page))
            .collect();
        if step.done {
            self.damaged.clear();
        }
        Ok(new)
    }

    /// The file.
    pub fn db(&self) -> &Db {
        &self.db
    }
}
