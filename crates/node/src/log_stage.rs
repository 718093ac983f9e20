//! The log stage: what raft wants durable is appended and synced, batch by batch.
//!
//! Jobs are done in order. All that wait are written together and share one sync. A failed sync
//! ends the member. Where there is no space, nothing is acknowledged: the jobs stay, the member is
//! told, and the next step tries again.
//!
//! A received snapshot is stored in this order, each step durable before the next: its database (by
//! who received it), the `.snap` file, the log's record, the entries behind it; then the database
//! takes its place. A crash in between leaves the old state, or one from which
//! [`boot`](crate::boot) goes on.

use crate::Error;
use quorate_disk::Disk;
use quorate_failpoints::fail_point;
use quorate_raft::{AppendJob, MessageKind, Snapshot, SnapshotMetadata};
use quorate_wal::{NextSegment, PreparedSegment, Wal, WalError, snap, walpb};
use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;

/// Something for the log to do.
#[derive(Debug)]
pub enum LogJob {
    /// Entries, a hard state.
    Append(AppendJob),
    /// A snapshot whose state is durable in the database: write its `.snap` file and its record,
    /// and let go of what it covers.
    Snapshot(Snapshot),
    /// Remove segments and snapshot files beyond those to be kept.
    Purge,
}

/// What was done.
#[derive(Debug)]
pub enum LogDone {
    /// An append, durable where it had to be. Its entries go to the storage that raft reads.
    Append(Box<AppendJob>),
    /// A snapshot is recorded.
    Snapshot { index: u64 },
    /// There was no space for a snapshot. Appends may have some, since theirs is reserved.
    NoSnapshot,
    /// Files that were removed.
    Purged(Vec<PathBuf>),
    /// Files could not be removed, and why. They harm nobody; the next purge tries again.
    NotPurged(String),
    /// There is no space; what waits is tried again with the next step.
    Full(String),
}

/// The log and its snapshot files.
pub struct LogStage {
    wal: Wal,
    disk: Arc<dyn Disk>,
    snap_dir: PathBuf,
    database: PathBuf,
    max_wals: usize,
    max_snapshots: usize,
    waiting: VecDeque<LogJob>,
    syncs: u64,
}

impl LogStage {
    /// A stage over an open log. 0 files to keep means all.
    pub fn new(
        wal: Wal,
        disk: Arc<dyn Disk>,
        snap_dir: PathBuf,
        database: PathBuf,
        max_wals: usize,
        max_snapshots: usize,
    ) -> LogStage {
        let waiting = VecDeque::new();
        LogStage {
            wal,
            disk,
            snap_dir,
            database,
            max_wals,
            max_snapshots,
            waiting,
            syncs: 0,
        }
    }

    /// Takes a job; it is done with the next [`LogStage::step`].
    pub fn push(&mut self, job: LogJob) {
        self.waiting.push_back(job);
    }

    /// Whether jobs wait.
    pub fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Syncs so far.
    pub fn syncs(&self) -> u64 {
        self.syncs
    }

    /// Does all that waits.
    pub fn step(&mut self) -> Result<Vec<LogDone>, Error> {
        let mut done = Vec::new();
        while let Some(job) = self.waiting.front() {
            match job {
                LogJob::Append(job) if job.snapshot.is_some() => {
                    if !self.replace_by_snapshot(&mut done)? {
                        break;
                    }
                }
                LogJob::Append(_) => {
                    if !self.append_waiting(&mut done)? {
                        break;
                    }
                }
                LogJob::Snapshot(snapshot) => {
                    let index = snapshot.metadata.index;
                    if let Err(error) = self.save_snapshot() {
                        if let Error::Wal(WalError::StorageFull { .. }) = error {
                            // The log stays whole without it; a later snapshot makes up for it.
                            done.push(LogDone::NoSnapshot);
                        } else {
                            return Err(error);
                        }
                    } else {
                        done.push(LogDone::Snapshot { index });
                    }
                    self.waiting.pop_front();
                }
                LogJob::Purge => {
                    self.purge(&mut done);
                    self.waiting.pop_front();
                }
            }
        }
        Ok(done)
    }

    /// Removes files beyond those to be kept.
    fn purge(&self, done: &mut Vec<LogDone>) {
        let (wals, snapshots) = (self.max_wals, self.max_snapshots);
        let of_log = (wals > 0).then(|| quorate_wal::purge(&*self.disk, self.wal.dir(), wals));
        let of_snapshots =
            (snapshots > 0).then(|| snap::purge(&*self.disk, &self.snap_dir, snapshots));
        for outcome in [of_log, of_snapshots].into_iter().flatten() {
            done.push(match outcome {
                Ok(gone) => LogDone::Purged(gone),
                Err(error) => LogDone::NotPurged(error.to_string()),
            });
        }
    }

    /// Writes the appends at the head of the queue and syncs once. Whether there was space.
    fn append_waiting(&mut self, done: &mut Vec<LogDone>) -> Result<bool, Error> {
        let (mut written, mut must_sync, mut full) = (0, false, None);
        for job in &self.waiting {
            let LogJob::Append(job) = job else { break };
            if job.snapshot.is_some() {
                break;
            }
            match self.wal.append(job.hard_state.as_ref(), &job.entries) {
                Ok(sync) => must_sync |= sync && job.must_sync,
                Err(error @ WalError::StorageFull { .. }) => {
                    full = Some(error.to_string());
                    break;
                }
                Err(error) => return Err(error.into()),
            }
            written += 1;
        }
        if must_sync {
            self.wal.sync()?;
            self.syncs += 1;
        }
        let written = self.waiting.drain(..written).map(|job| match job {
            LogJob::Append(job) => job,
            _ => unreachable!("only appends were counted"),
        });
        let mut written: Vec<AppendJob> = written.collect();
        drop_covered_acknowledgements(&mut written);
        let written = written.into_iter().map(Box::new);
        done.extend(written.map(LogDone::Append));
        let space = full.is_none();
        done.extend(full.map(LogDone::Full));
        Ok(space)
    }

    /// Stores a received snapshot and what follows it. Whether there was space.
    fn replace_by_snapshot(&mut self, done: &mut Vec<LogDone>) -> Result<bool, Error> {
        let Some(LogJob::Append(job)) = self.waiting.front() else {
            unreachable!("it is the job at the head");
        };
        let snapshot = job.snapshot.as_ref().expect("the caller looked");
        let index = snapshot.metadata.index;
        let received = snap::database_path(&self.snap_dir, index);
        let record = record_of(&snapshot.metadata);
        fail_point!("raftBeforeSaveSnap");
        let stored = snap::save(&*self.disk, &self.snap_dir, snapshot)
            .and_then(|()| self.wal.save_snapshot_record(&record))
            .and_then(|_| {
                fail_point!("raftAfterSaveSnap");
                // The record counts once the state that commits it is there: no entry of what
                // follows it may be there earlier.
                self.wal.append(job.hard_state.as_ref(), &[])
            })
            .and_then(|_| self.wal.append(None, &job.entries));
        match stored {
            Ok(_) => {}
            Err(error @ WalError::StorageFull { .. }) => {
                done.push(LogDone::Full(error.to_string()));
                return Ok(false);
            }
            Err(error) => return Err(error.into()),
        }
        self.wal.sync()?;
        self.syncs += 1;
        fail_point!("raftBeforeApplySnap");
        fail_point!("applyBeforeOpenSnapshot");
        self.disk
            .rename(&received, &self.database)
            .map_err(Error::io("rename to", &self.database))?;
        self.disk
            .sync_dir(&self.snap_dir)
            .map_err(Error::io("sync directory", &self.snap_dir))?;
        fail_point!("applyAfterOpenSnapshot");
        self.wal.release_to(index);
        snap::release_databases(&*self.disk, &self.snap_dir, index)?;
        fail_point!("raftAfterWALRelease");
        let Some(LogJob::Append(job)) = self.waiting.pop_front() else {
            unreachable!("it was at the head");
        };
        done.push(LogDone::Append(Box::new(job)));
        Ok(true)
    }

    fn save_snapshot(&mut self) -> Result<(), Error> {
        let Some(LogJob::Snapshot(snapshot)) = self.waiting.front() else {
            unreachable!("it is the job at the head");
        };
        let metadata = &snapshot.metadata;
        snap::save(&*self.disk, &self.snap_dir, snapshot)?;
        fail_point!("raftBeforeWALSaveSnaphot");
        self.wal.save_snapshot_record(&record_of(metadata))?;
        self.wal.release_to(metadata.index);
        snap::release_databases(&*self.disk, &self.snap_dir, metadata.index)?;
        Ok(())
    }

    /// The order to reserve the segment that will follow, unless that is done or under way. It takes
    /// long where the file system writes zeros for it, so another thread is to carry it out; the outcome
    /// comes back through [`LogStage::offer_segment`].
    pub fn next_segment(&mut self) -> Option<NextSegment> {
        self.wal.next_segment()
    }

    /// Takes what came of an order to reserve a segment. An error does the log no harm: it reserves one
    /// itself when it needs it.
    pub fn offer_segment(
        &mut self,
        outcome: Result<PreparedSegment, WalError>,
    ) -> Result<(), Error> {
        Ok(self.wal.set_prepared_segment(outcome)?)
    }

    /// Makes all durable and lets go of the files.
    pub fn close(self) -> Result<(), Error> {
        Ok(self.wal.close()?)
    }
}

/// Of the acknowledgements to a member that become true together, the one of the highest index says all.
fn drop_covered_acknowledgements(jobs: &mut [AppendJob]) {
    // By receiver and term.
    let mut highest: Vec<(u64, u64, u64)> = Vec::new();
    for job in jobs.iter_mut().rev() {
        let mut kept = Vec::with_capacity(job.responses.len());
        for response in job.responses.drain(..).rev() {
            if response.kind == MessageKind::AppResp && !response.reject {
                let (to, term, index) = (response.to, response.term, response.index);
                match highest.iter_mut().find(|of| (of.0, of.1) == (to, term)) {
                    Some((.., later)) if *later >= index => continue,
                    Some((.., later)) => *later = index,
                    None => highest.push((to, term, index)),
                }
            }
            kept.push(response);
        }
        kept.reverse();
        job.responses = kept;
    }
}

/// The log's record of a snapshot.
fn record_of(metadata: &SnapshotMetadata) -> walpb::Snapshot {
    walpb::Snapshot {
        index: metadata.index,
        term: metadata.term,
        conf_state: Some(metadata.conf_state.clone()),
    }
}

#[cfg(test)]
mod tests;
