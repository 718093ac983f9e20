//! The names of the failpoints. They are those of etcd.

/// All names, sorted.
///
/// | name | where | what reaches it |
/// |---|---|---|
/// | `afterCommit` | after a commit of the file | any write |
/// | `afterStartDBTxn` | after the start of its transaction | any write |
/// | `afterWritebackBuf` | after what was applied became visible | any write |
/// | `applyAfterOpenSnapshot` | after a received database has replaced the old one, on the log's thread | a snapshot for a member that lags |
/// | `applyBeforeOpenSnapshot` | at the same place as `raftBeforeApplySnap` | a snapshot for a member that lags |
/// | `beforeApplyOneConfChange` | before a change of the membership is applied, in the replica's loop | a change, or a start that applies one |
/// | `beforeApplyOneEntryNormal` | before an entry is applied, in the replica's loop | any write |
/// | `beforeCheckpointInLeaseRenew` | before a lease is renewed, on the client's connection | a renewal |
/// | `beforeCommit` | before a commit of the file | any write |
/// | `beforeLookupWhenLeaseTimeToLive` | before a lease is looked up | a request for its time to live |
/// | `beforePublishing` | before the member's attributes are proposed | the start |
/// | `beforeRangeStreamChunk` | before a chunk of a range stream is made | a range stream |
/// | `beforeSendWatchResponse` | before a message to a watch stream, in the replica's loop | a watch |
/// | `beforeStartDBTxn` | before the start of its transaction | any write |
/// | `beforeWritebackBuf` | before what was applied becomes visible, in the replica's loop | any write |
/// | `commitAfterPreCommitHook` | after the consistent index went into a commit | any write |
/// | `commitBeforePreCommitHook` | before the consistent index goes into a commit | any write |
/// | `compactAfterAcquiredBatchTxLock` | before each batch of a compaction is planned | a compaction |
/// | `compactAfterCommitBatch` | before a batch that is not the first is planned | a compaction of more rows than a batch has |
/// | `compactAfterCommitScheduledCompact` | after it is durable that a compaction is scheduled | a compaction |
/// | `compactAfterSetFinishedCompact` | after the end of a compaction was noted in the buffer | a compaction |
/// | `compactBeforeCommitBatch` | after a batch that is not the last was removed | a compaction of more rows than a batch has |
/// | `compactBeforeCommitScheduledCompact` | after a scheduled compaction was noted in the buffer | a compaction |
/// | `compactBeforeSetFinishedCompact` | before the end of a compaction is noted in the buffer | a compaction |
/// | `defragBeforeCopy` | before the first step of a vacuum, on the commit thread | a defragmentation |
/// | `raftAfterApplySnap` | after the log in memory was replaced by a received snapshot | a snapshot for a member that lags |
/// | `raftAfterSaveSnap` | after the record of a received snapshot was written to the log | a snapshot for a member that lags |
/// | `raftAfterSave` | after a write to the log is durable, in a round of consensus | any write |
/// | `raftAfterWALRelease` | after the segments that a received snapshot covers were unlocked | a snapshot for a member that lags |
/// | `raftBeforeAdvance` | after `Raft::ready` was called | any write |
/// | `raftBeforeApplySnap` | after the record of a received snapshot is durable, before the database replaces the old one | a snapshot for a member that lags |
/// | `raftBeforeFollowerSend` | before a follower's messages go to the transport | any write |
/// | `raftBeforeLeaderSend` | before a leader's messages go to the transport, even if there are none; the log may be written at the same time | any write |
/// | `raftBeforeSaveSnap` | before the `.snap` file of a received snapshot is written | a snapshot for a member that lags |
/// | `raftBeforeSave` | before entries go to the log or messages to others, in a round of consensus, as in etcd | any write |
/// | `raftBeforeWALSaveSnaphot` | after the `.snap` file of the member's own snapshot was written, before its record | as many writes as there are between two snapshots |
/// | `raftDropHeartbeat` | when messages from a stream are read; if a value is returned, they are dropped | a heartbeat from another member |
/// | `snapDBDirSyncError` | at the same place as `snapDBRenameBeforeDirSync`; if a value is returned, the sync of the directory fails with it | a snapshot for a member that lags |
/// | `snapDBRenameBeforeDirSync` | after a received database got its final name | a snapshot for a member that lags |
/// | `walAfterSync` | after a sync of the log | any write |
/// | `walBeforeSync` | before a sync of the log | any write |
pub const NAMES: &[&str] = &[
    "afterCommit",
    "afterStartDBTxn",
    "afterWritebackBuf",
    "applyAfterOpenSnapshot",
    "applyBeforeOpenSnapshot",
    "beforeApplyOneConfChange",
    "beforeApplyOneEntryNormal",
    "beforeCheckpointInLeaseRenew",
    "beforeCommit",
    "beforeLookupWhenLeaseTimeToLive",
    "beforePublishing",
    "beforeRangeStreamChunk",
    "beforeSendWatchResponse",
    "beforeStartDBTxn",
    "beforeWritebackBuf",
    "commitAfterPreCommitHook",
    "commitBeforePreCommitHook",
    "compactAfterAcquiredBatchTxLock",
    "compactAfterCommitBatch",
    "compactAfterCommitScheduledCompact",
    "compactAfterSetFinishedCompact",
    "compactBeforeCommitBatch",
    "compactBeforeCommitScheduledCompact",
    "compactBeforeSetFinishedCompact",
    "defragBeforeCopy",
    "raftAfterApplySnap",
    "raftAfterSave",
    "raftAfterSaveSnap",
    "raftAfterWALRelease",
    "raftBeforeAdvance",
    "raftBeforeApplySnap",
    "raftBeforeFollowerSend",
    "raftBeforeLeaderSend",
    "raftBeforeSave",
    "raftBeforeSaveSnap",
    "raftBeforeWALSaveSnaphot",
    "raftDropHeartbeat",
    "snapDBDirSyncError",
    "snapDBRenameBeforeDirSync",
    "walAfterSync",
    "walBeforeSync",
];

/// The position of a name in [`NAMES`]. Evaluated at compile time, where an unknown name is an
/// error.
pub const fn index_of(name: &str) -> usize {
    let mut index = 0;
    while index < NAMES.len() {
        if same(NAMES[index], name) {
            return index;
        }
        index += 1;
    }
    panic!("not in the list of failpoints")
}

const fn same(one: &str, other: &str) -> bool {
    let (one, other) = (one.as_bytes(), other.as_bytes());
    if one.len() != other.len() {
        return false;
    }
    let mut index = 0;
    while index < one.len() {
        if one[index] != other[index] {
            return false;
        }
        index += 1;
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_sorted_and_found() {
        assert!(NAMES.is_sorted());
        for (index, name) in NAMES.iter().enumerate() {
            assert_eq!(index_of(name), index);
        }
    }
}
