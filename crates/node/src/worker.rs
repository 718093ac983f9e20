//! Jobs that read a view for too long to be a part of the replica's round. Any thread may run them.

use crate::replica::Input;
use crate::{BackendResult, Error};
use quorate_store::View;
use quorate_store::compaction::Planner;
use quorate_store::watch::catch_up::{self, Bounds, Step};
use std::sync::Arc;

pub enum WorkerJob {
    /// Finds the events for watchers that lag.
    CatchUp(Step, Bounds),
    /// Looks at `rows` rows for the next batch of a compaction.
    PlanCompaction {
        epoch: u64,
        planner: Box<Planner>,
        view: Arc<View>,
        rows: usize,
    },
}

impl WorkerJob {
    /// Returns the result for the replica. An error ends the member.
    pub fn run<T>(self) -> Result<Input<T>, Error> {
        Ok(match self {
            WorkerJob::CatchUp(step, bounds) => Input::WatchFound(catch_up::run(step, bounds)),
            WorkerJob::PlanCompaction {
                epoch,
                mut planner,
                view,
                rows,
            } => {
                let batch = planner.step(&view, rows)?;
                let result = BackendResult::Planned(Box::new((*planner, batch)));
                Input::Backend { epoch, result }
            }
        })
    }
}
