//! The threads that wait for the disk: for the log, its segments and the database, and a worker
//! that plans compactions and lets watchers catch up.

use super::Shared;
use super::measured_disk::database_time;
use super::replica_loop::Mail;
use crate::metrics::METRICS;
use quorate_node::wal::{NextSegment, PreparedSegment, WalError};
use quorate_node::{CommitJob, CommitStage, Error, LogJob, LogStage, WorkerJob, consensus};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

/// Pause before a write is tried again after the disk was full.
const FULL_RETRY: Duration = Duration::from_millis(500);

/// Pause before a segment is prepared again after a failure. If the log needs the segment before,
/// it prepares it itself.
const SEGMENT_RETRY: Duration = Duration::from_secs(10);

/// Prepares segments for the log ahead of time, since allocating a file can take long.
pub fn run_segments(orders: &Receiver<NextSegment>, outcomes: &Sender<SegmentOutcome>) {
    while let Ok(order) = orders.recv() {
        if outcomes.send(order.prepare()).is_err() {
            return;
        }
    }
}

type SegmentOutcome = Result<PreparedSegment, WalError>;

/// The log's thread uses it to order segments from the thread that prepares them.
pub struct Segments {
    orders: Sender<NextSegment>,
    outcomes: Receiver<SegmentOutcome>,
    /// When to order the next segment after a failure.
    retry_at: Option<Instant>,
}

impl Segments {
    pub fn new(orders: Sender<NextSegment>, outcomes: Receiver<SegmentOutcome>) -> Segments {
        Segments {
            orders,
            outcomes,
            retry_at: None,
        }
    }

    /// Gives the log a segment that is ready, and orders the next one.
    fn step(&mut self, stage: &mut LogStage) {
        if let Ok(outcome) = self.outcomes.try_recv() {
            self.retry_at = None;
            if let Err(error) = stage.offer_segment(outcome) {
                tracing::warn!("error" = %error, "failed to reserve space for the log; trying again later");
                self.retry_at = Some(Instant::now() + SEGMENT_RETRY);
            }
        }
        if self.retry_at.is_some_and(|at| Instant::now() < at) {
            return;
        }
        if let Some(order) = stage.next_segment() {
            // The other thread ends only when this one does.
            let _ended = self.orders.send(order);
        }
    }
}

/// Writes and syncs the log: all jobs that wait, together.
pub fn run_log(
    mut stage: LogStage,
    jobs: &Receiver<Vec<LogJob>>,
    mut segments: Segments,
    report: impl Fn(consensus::Input),
) -> Result<(), Error> {
    loop {
        // If the disk was full, the jobs are tried again even if no new one comes.
        let timeout = if stage.has_waiting() {
            FULL_RETRY
        } else {
            Duration::MAX
        };
        let first = match jobs.recv_timeout(timeout) {
            Ok(first) => first,
            Err(RecvTimeoutError::Timeout) => Vec::new(),
            Err(RecvTimeoutError::Disconnected) => break,
        };
        let waiting = first.into_iter().chain(jobs.try_iter().flatten());
        waiting.for_each(|job| stage.push(job));
        report(consensus::Input::LogDone(stage.step()?));
        segments.step(&mut stage);
    }
    // Wait for a segment that is being prepared, so that its file is removed.
    let Segments {
        orders, outcomes, ..
    } = segments;
    drop(orders);
    for outcome in outcomes {
        if let Err(error) = stage.offer_segment(outcome) {
            tracing::warn!("error" = %error, "failed to reserve space for the log");
        }
    }
    if let Err(error) = stage.close() {
        tracing::error!("error" = %error, "failed to close the log");
    }
    Ok(())
}

/// Pause between two steps of the scrub, which verifies pages while there is nothing to commit.
const SCRUB_PAUSE: Duration = Duration::from_secs(1);

/// Verifies the checksums of some pages and logs damaged ones. A read that needs a damaged page
/// fails.
fn scrub(stage: &mut CommitStage) -> Result<(), Error> {
    for finding in stage.scrub()? {
        let path = stage.db().path().display().to_string();
        tracing::error!(
            "path" = path,
            "page" = finding.page,
            "offset" = finding.offset,
            "problem" = %finding.problem,
            "a page of the database is damaged"
        );
    }
    Ok(())
}

/// Commits to the database, and defragments and scrubs it between commits.
pub fn run_commit(
    mut stage: CommitStage,
    jobs: &Receiver<CommitJob>,
    shared: &Shared,
) -> Result<(), Error> {
    loop {
        let job = match jobs.recv_timeout(SCRUB_PAUSE) {
            Ok(job) => job,
            Err(RecvTimeoutError::Timeout) => {
                scrub(&mut stage)?;
                continue;
            }
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        };
        let commits = matches!(job, CommitJob::Commit(_));
        let (began, on_disk) = (Instant::now(), database_time());
        let result = stage.run(job)?;
        if commits {
            let (took, on_disk) = (began.elapsed(), database_time().saturating_sub(on_disk));
            METRICS.backend_commit.observe(took);
            METRICS.commit_write.observe(on_disk);
            METRICS.commit_spill.observe(took.saturating_sub(on_disk));
            METRICS.open_reads.set(stage.db().open_reads() as i64);
        }
        if let Some(input) = result {
            shared.replica.tell(Mail::Input(input));
        }
    }
}

pub fn run_worker(jobs: &Receiver<WorkerJob>, shared: &Shared) -> Result<(), Error> {
    for job in jobs {
        shared.replica.tell(Mail::Input(job.run()?));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_node::disk::Disk;
    use quorate_node::disk::faulty::FaultyDisk;
    use quorate_node::wal::Wal;
    use std::io;
    use std::path::Path;
    use std::sync::Arc;
    use std::sync::mpsc::channel;

    #[test]
    fn a_segment_that_cannot_be_reserved_does_not_end_the_member() {
        let disk: Arc<dyn Disk> = Arc::new(FaultyDisk::new(1));
        let wal = Wal::create(&disk, Path::new("/wal"), b"who", Default::default()).unwrap();
        let stage = LogStage::new(wal, disk, "/snap".into(), "/snap/db".into(), 0, 0);
        let (jobs, waiting) = channel();
        let (orders, ordered) = channel();
        let (outcome, outcomes) = channel();
        let no_descriptor = WalError::Io {
            action: "make",
            path: "/wal/0.tmp".into(),
            source: io::Error::other("too many open files"),
        };
        outcome.send(Err(no_descriptor)).unwrap();
        jobs.send(vec![LogJob::Purge]).unwrap();
        drop((jobs, outcome));
        assert!(run_log(stage, &waiting, Segments::new(orders, outcomes), drop).is_ok());
        assert!(ordered.recv().is_err(), "it is not tried again at once");
    }
}
