//! Automatic compaction: proposes the compactions that the [`Compactor`] asks for, and logs them as
//! etcd does.

mod compactor;
mod retention;

pub use retention::Retention;

use crate::config::Config;
use crate::driver::Handle;
use compactor::Compactor;
use quorate_api::Error;
use quorate_go::duration;
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::time::Duration;

/// Time between two looks at a compaction that was proposed.
const RUNNING_PAUSE: Duration = Duration::from_millis(10);

pub struct AutoCompaction {
    member: Handle,
    compactor: Compactor,
    running: Option<Running>,
}

/// A compaction that was proposed and is not finished.
struct Running {
    revision: i64,
    /// Receives its outcome and how long it took.
    outcome: Receiver<(Result<(), Error>, Duration)>,
}

impl AutoCompaction {
    /// `None` if the flags ask for no automatic compaction.
    pub fn of(config: &Config, member: &Handle) -> Option<AutoCompaction> {
        Some(AutoCompaction {
            compactor: Compactor::new(config.retention?, member.now_ms(), member.view().revision),
            member: member.clone(),
            running: None,
        })
    }

    /// Begins a compaction if one is due, and notices the end of the one that runs. To be called
    /// again after [`AutoCompaction::pause`].
    pub fn step(&mut self) {
        let (now_ms, revision) = (self.member.now_ms(), self.member.view().revision);
        if let Some(running) = &self.running {
            let (outcome, took) = match running.outcome.try_recv() {
                Ok(outcome) => outcome,
                Err(TryRecvError::Empty) => return,
                Err(TryRecvError::Disconnected) => (Err(Error::Stopped), Duration::ZERO),
            };
            let compacted = running.revision;
            self.log_end(compacted, took, outcome);
            let done = matches!(outcome, Ok(()) | Err(Error::Compacted));
            self.compactor.finished(compacted, done, now_ms, revision);
            self.running = None;
        }
        let is_leader = self.member.leads();
        let Some(revision) = self.compactor.check(now_ms, revision, is_leader) else {
            return;
        };
        match self.compactor.retention() {
            Retention::Period(period) => tracing::info!(
                "revision" = revision,
                "compact-period" = %duration::format(period),
                "starting auto periodic compaction"
            ),
            Retention::Revisions(kept) => tracing::info!(
                "revision" = revision,
                "revision-compaction-retention" = kept,
                "starting auto revision compaction"
            ),
        }
        let (sender, outcome) = channel();
        self.member.compact(revision, sender);
        self.running = Some(Running { revision, outcome });
    }

    pub fn pause(&self) -> Duration {
        match self.running {
            Some(_) => RUNNING_PAUSE,
            None => self.compactor.time_to_check(self.member.now_ms()),
        }
    }

    fn log_end(&self, revision: i64, took: Duration, outcome: Result<(), Error>) {
        let took = duration::format(took);
        let retry = duration::format(self.compactor.check_interval());
        let failure = match outcome {
            Ok(()) | Err(Error::Compacted) => None,
            Err(error) => Some(error),
        };
        match (self.compactor.retention(), failure) {
            (Retention::Period(period), None) => tracing::info!(
                "revision" = revision,
                "compact-period" = %duration::format(period),
                "took" = %took,
                "completed auto periodic compaction"
            ),
            (Retention::Revisions(kept), None) => tracing::info!(
                "revision" = revision,
                "revision-compaction-retention" = kept,
                "took" = %took,
                "completed auto revision compaction"
            ),
            (Retention::Period(period), Some(error)) => tracing::warn!(
                "revision" = revision,
                "compact-period" = %duration::format(period),
                "retry-interval" = %retry,
                "error" = %error,
                "failed auto periodic compaction"
            ),
            (Retention::Revisions(kept), Some(error)) => tracing::warn!(
                "revision" = revision,
                "revision-compaction-retention" = kept,
                "retry-interval" = %retry,
                "error" = %error,
                "failed auto revision compaction"
            ),
        }
    }
}
