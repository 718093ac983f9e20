//! The network between members: raft's messages as etcd's rafthttp carries them, so that members of
//! both kinds share a cluster, the peer port, and a [`client`] for everything else that one member asks
//! another.
//!
//! Everything is HTTP/1.1 on the peer port. Each member asks each other member for two streams:
//! `GET /raft/stream/msgapp/ID` and `GET /raft/stream/message/ID`. The other member writes its appends into
//! the response of the first, and its other messages into that of the second. While there is no stream, a
//! message is a `POST /raft` of its own. A snapshot is a `POST /raft/snapshot`: the message, then the
//! database.
//!
//! One thread with one runtime serves all peers. A batch of messages costs one wake-up of that
//! thread and one write per stream. Files are read and written by other threads.
//!
//! Invariants:
//! - Neither does the transport wait for the member, nor the member for the transport. Queues are bounded.
//!   A message that finds no room is dropped and its receiver reported ([`LocalMember::unreachable`]); raft
//!   sends again what is needed.
//! - Invalid bytes from a peer cause an error, never a panic. Memory is allocated only for bytes that have
//!   arrived.
//! - The member gets a snapshot only when its database is complete and durable, and the sender gets its
//!   answer only when raft has taken the snapshot.
//!
//! Not known here: what a message means, beyond which way its kind goes, and what members ask each
//! other beside raft. So nothing of [`crate::peer_api`] or above it is used here.
//!
//! Source: `server/etcdserver/api/rafthttp` of etcd 3.7.3 and 3.6.13.

mod body;
pub mod client;
mod codec;
mod connections;
mod dial;
mod heartbeats;
mod hub;
mod identity;
mod local;
mod member;
pub mod metrics;
mod msgapp;
mod peer;
mod picker;
mod pipeline;
mod post;
mod probe;
mod queue;
mod raft_requests;
mod response;
mod serve;
mod snapshot_receiver;
mod snapshot_sender;
mod status;
mod stream_reader;
mod stream_writer;
mod transport;

pub use dial::Connector;
pub use identity::{MIN_CLUSTER_VERSION, OWN_VERSION};
pub use member::{
    Failure, LocalMember, PeerEndpoints, Refusal, Settings, SnapshotSource, SnapshotTaken,
    io_timeout,
};
pub use serve::Port;
pub use transport::Transport;

#[cfg(test)]
mod tests;
