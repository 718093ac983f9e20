//! All that passes between consensus and replica. Each direction keeps its order and loses nothing.
//!
//! Each machine knows the other's state only as of the last batch. So a request names the term that it
//! rests on, and consensus checks that the term is still the present one.

use crate::{MemberChange, Received};
use bytes::Bytes;
use quorate_api as api;
use quorate_raft::{ApplyDone, ApplyJob, ConfChangeV2, EntryKind, Message, Snapshot};
use quorate_store::membership::Membership;
use std::sync::Arc;

/// From consensus to the replica.
pub enum ToReplica {
    /// Comes first in a batch, if the status has changed.
    Status(ConsensusStatus),
    /// Entries that are committed, and durable in this member's own log. Otherwise a crash could leave the
    /// database ahead of the log.
    Committed(ApplyJob),
    /// A database from the leader, which the log's snapshot record already names. It replaces the store.
    Database(Box<Received>),
    /// Raft's snapshot message for a follower, which is to be sent with a database.
    DatabaseWanted(Box<Message>),
    /// The answer to [`ToConsensus::ReadIndex`].
    ReadIndex { round: u64, index: u64 },
    /// The answer to [`ToConsensus::LastIndex`].
    LastIndex(u64),
    /// The proposals with these ids never reach the log.
    Refused(Vec<u64>, api::Error),
    /// Proposals that raft cannot take at present. The replica proposes them again when it can.
    Returned(ProposalBatch),
}

/// From the replica to consensus.
pub enum ToConsensus {
    Propose(ProposalBatch),
    /// Entries that only the leader of `term` may propose. They are dropped if this member does not lead in
    /// that term any more: the next leader may have renewed a lease that they revoke.
    ProposeAsLeader {
        term: u64,
        entries: Vec<Bytes>,
    },
    /// A change to be checked against the present quorum, and proposed with the request id `id`.
    ChangeMembership {
        id: u64,
        term: u64,
        change: Box<MemberChange>,
    },
    /// Asks for the index that linearizable reads must wait for. The answer may never come.
    ReadIndex {
        round: u64,
    },
    /// Asks for the index of the log's last entry, be it durable or not.
    LastIndex,
    /// A job is applied, and its view is published. If it ended with a configuration change, `change` is
    /// the verdict: the change itself, or a change of node 0 if it was refused.
    Applied {
        done: ApplyDone,
        change: Option<ConfChangeV2>,
    },
    /// The members have changed.
    Members(Arc<Membership>),
    /// The received database has replaced the store.
    Adopted,
    /// The database file covers this snapshot, so the log may record it.
    SnapshotCovered(Box<Snapshot>),
    /// Whether committed entries wait for space in the database.
    CannotApply(bool),
}

/// Proposals that become one append: requests, or one configuration change.
pub struct ProposalBatch {
    /// The term in which they are proposed.
    pub term: u64,
    pub kind: EntryKind,
    /// The request id of each entry.
    pub ids: Vec<u64>,
    pub entries: Vec<Bytes>,
}

/// The state of consensus, as others may know it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConsensusStatus {
    pub term: u64,
    /// The leader's id; 0 if none is known.
    pub leader: u64,
    /// When the leader or this member's role changed last.
    pub leader_since_ms: u64,
    /// Leaders seen since the start.
    pub leader_changes: u64,
    /// Raft's commit index.
    pub committed: u64,
    /// Whether there is a leader, and this member is not transferring leadership.
    pub takes_proposals: bool,
    /// Since when this member has been connected to the leader, or as the leader to a quorum.
    pub connected_since_ms: Option<u64>,
    /// If there is no other member: the commit index at the time when the last one left. That member may
    /// have answered writes up to this index.
    pub alone_from: Option<u64>,
    /// The index of the log's newest snapshot record.
    pub snapshot_index: u64,
    pub log_is_full: bool,
    /// Whether the log is full, or has been writing for longer than an election takes.
    pub log_is_stuck: bool,
}
