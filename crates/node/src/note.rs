//! Events in a member that an operator should know of.

use crate::MemberChange;
use quorate_api as api;
use quorate_raft::LogLine;

#[derive(Clone, Debug)]
pub enum Note {
    Raft(LogLine),
    MemberAdded {
        id: u64,
        peer_urls: Vec<String>,
        is_learner: bool,
    },
    MemberRemoved {
        id: u64,
    },
    /// A learner has become a voter.
    MemberPromoted {
        id: u64,
    },
    MemberUpdated {
        id: u64,
        peer_urls: Vec<String>,
    },
    /// A change of membership was not proposed.
    ChangeRefused {
        change: MemberChange,
        error: api::Error,
    },
    /// A change of the member `id` was found invalid when it was applied.
    ChangeInvalid {
        id: u64,
        error: api::Error,
    },
    /// The cluster version was decided or changed. If it was lowered, a snapshot of the log follows.
    ClusterVersion {
        version: String,
        before: Option<String>,
        lowered: bool,
    },
    /// The version of the database's layout has changed.
    StorageVersion {
        version: String,
    },
    /// The entry with this member's name and client URLs is applied.
    Published,
    /// Requests are served: this member leads and has applied an entry of its term, or it is published.
    Ready,
    /// The leader's database at `index` and `term` has replaced the store, which was at `applied`.
    Adopted {
        index: u64,
        term: u64,
        applied: u64,
    },
    /// A snapshot of the log was recorded.
    Snapshot {
        index: u64,
    },
    /// Old segments or snapshot files were removed.
    Purged(Vec<std::path::PathBuf>),
    /// Why old segments or snapshot files could not be removed.
    NotPurged(String),
    /// The log has no space.
    DiskFull(String),
    /// The log has space again.
    DiskHasSpace,
    /// The log has been writing for longer than an election takes.
    DiskHangs,
    /// The write that took so long has ended.
    DiskWrites,
    /// A backend commit has found no space, and is tried again.
    DatabaseFull,
    DatabaseHasSpace,
    /// A request found the file larger than the quota: the space alarm is raised.
    QuotaExceeded,
    /// A defragmentation waits for readers of older states, or for space on the disk.
    VacuumWaits,
    /// A compaction has finished. It has removed `removed` rows; `hash` is that of the history before.
    Compacted {
        revision: i64,
        removed: u64,
        hash: u32,
        took_ms: u64,
    },
}
