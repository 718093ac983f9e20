//! One member, as two deterministic machines with only data between them.
//!
//! [`Consensus`] keeps raft and the log; the [`Replica`] applies committed entries and answers clients.
//! [`boot`](boot::boot) starts both from a data directory, and a [`Host`] runs the rounds of each.
//! [`LogStage`], [`CommitStage`] and [`WorkerJob`] block, and so have threads of their own in the server.
//! This crate knows no socket, no runtime, no TLS and no real time.

pub mod boot;
mod commit_stage;
mod conf_change;
mod config;
pub mod consensus;
mod error;
pub mod exchange;
pub mod ids;
mod log_stage;
mod machine;
mod note;
mod received;
pub mod replica;
mod worker;

pub use quorate_api as api;
pub use quorate_bolt as bolt;
pub use quorate_bolt::VacuumNext;
pub use quorate_disk as disk;
pub use quorate_raft as raft;
pub use quorate_raft::Level;
pub use quorate_store as store;
pub use quorate_wal as wal;

pub use commit_stage::{BackendResult, CommitJob, CommitStage};
pub use config::{CLUSTER_VERSION, Config, ETCD_VERSION};
pub use consensus::{Consensus, MemberChange, PeerChange, SnapshotFate};
pub use error::Error;
pub use exchange::ConsensusStatus;
pub use log_stage::{LogDone, LogJob, LogStage};
pub use machine::{Host, INPUT_TIME, Machine};
pub use note::Note;
pub use received::Received;
pub use replica::{
    Proposal, ProposalKind, Replica, ReplicaStatus, Reply, Revocation, SnapshotToSend,
};
pub use worker::WorkerJob;
