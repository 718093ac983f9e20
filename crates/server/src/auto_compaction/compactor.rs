//! Decides which revision is to be compacted, and when. Source: etcd's v3compactor.
//!
//! With a period to keep, the newest revision is recorded ten times a period (ten times an hour if
//! the period is longer), and what was the newest revision one period ago is compacted once a
//! period (once an hour if it is longer). With a number of revisions to keep, all older ones are
//! compacted every five minutes. A compaction that failed is tried again at the next check. A
//! member that does not lead records revisions and compacts nothing.
//!
//! Invariants: time is an input; at most one compaction runs; no revision is compacted twice.

use super::retention::Retention;
use std::collections::VecDeque;
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);

/// How often the newest revision is recorded in a period.
const CHECKS_PER_PERIOD: u32 = 10;

const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(1);

/// Time between two compactions when a number of revisions is kept.
const REVISION_INTERVAL: Duration = Duration::from_secs(300);

/// Times are milliseconds of any clock that does not go back.
#[derive(Debug)]
pub struct Compactor {
    retention: Retention,
    /// The newest revision at each of the last checks, oldest first; used to keep a period.
    recorded: VecDeque<i64>,
    /// Time between two compactions.
    interval: Duration,
    last_success_ms: u64,
    last_revision: i64,
    next_check_ms: u64,
    is_compacting: bool,
}

impl Compactor {
    pub fn new(retention: Retention, now_ms: u64, revision: i64) -> Compactor {
        let mut compactor = Compactor {
            retention,
            recorded: VecDeque::new(),
            interval: match retention {
                // The first compaction waits for a whole period, however long it is.
                Retention::Period(period) => period,
                Retention::Revisions(_) => REVISION_INTERVAL,
            },
            last_success_ms: now_ms,
            last_revision: 0,
            next_check_ms: 0,
            is_compacting: false,
        };
        compactor.schedule_check(now_ms, revision);
        compactor
    }

    pub fn retention(&self) -> Retention {
        self.retention
    }

    /// Time between two checks. A compaction that failed is tried again after this time.
    pub fn check_interval(&self) -> Duration {
        match self.retention {
            Retention::Period(period) => {
                (period.min(HOUR) / CHECKS_PER_PERIOD).max(CHECK_INTERVAL_MIN)
            }
            Retention::Revisions(_) => REVISION_INTERVAL,
        }
    }

    pub fn time_to_check(&self, now_ms: u64) -> Duration {
        Duration::from_millis(self.next_check_ms.saturating_sub(now_ms))
    }

    /// Returns the revision to compact, if a compaction is due. The caller reports its end to
    /// [`Compactor::finished`].
    pub fn check(&mut self, now_ms: u64, revision: i64, is_leader: bool) -> Option<i64> {
        if self.is_compacting || now_ms < self.next_check_ms {
            return None;
        }
        let (target, is_due) = match self.retention {
            Retention::Period(_) => {
                let oldest = self.recorded.front();
                let since_success = Duration::from_millis(now_ms - self.last_success_ms);
                (
                    *oldest.expect("a revision is recorded with each check"),
                    since_success >= self.interval,
                )
            }
            Retention::Revisions(kept) => (revision.saturating_sub(kept), true),
        };
        if !is_leader || !is_due || target <= 0 || target == self.last_revision {
            self.schedule_check(now_ms, revision);
            return None;
        }
        if let Retention::Period(period) = self.retention {
            self.interval = period.min(HOUR);
        }
        self.is_compacting = true;
        Some(target)
    }

    /// Reports the end of the compaction at `compacted`. It is `done` also if someone else
    /// compacted that revision before.
    pub fn finished(&mut self, compacted: i64, done: bool, now_ms: u64, revision: i64) {
        assert!(self.is_compacting, "only a compaction that began can end");
        self.is_compacting = false;
        if done {
            self.last_revision = compacted;
            self.last_success_ms = now_ms;
        }
        self.schedule_check(now_ms, revision);
    }

    fn schedule_check(&mut self, now_ms: u64, revision: i64) {
        let interval = self.check_interval();
        if let Retention::Period(period) = self.retention {
            let checks = period.as_nanos() / interval.as_nanos() + 1;
            self.recorded.push_back(revision);
            while self.recorded.len() as u128 > checks {
                self.recorded.pop_front();
            }
        }
        let interval_ms = u64::try_from(interval.as_millis()).unwrap_or(u64::MAX);
        self.next_check_ms = now_ms.saturating_add(interval_ms);
    }
}

#[cfg(test)]
mod tests;
