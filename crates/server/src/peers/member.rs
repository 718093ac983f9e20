//! What the transport and the member behind it need of each other.

use super::dial::Connector;
use crate::transport::{HttpReply, HttpRequest, HttpResponse};
use http::Method;
use quorate_go::duration;
use quorate_node::disk::Disk;
use quorate_node::raft::Message;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// The shortest read and write timeout of connections between members; etcd's default.
pub(super) const IO_TIMEOUT_MIN: Duration = Duration::from_secs(5);

/// The read or write timeout that a flag sets, raised to [`IO_TIMEOUT_MIN`] as by etcd.
pub fn io_timeout(flag: &str, asked: Duration) -> Duration {
    if asked < IO_TIMEOUT_MIN {
        let least = duration::format(IO_TIMEOUT_MIN);
        tracing::info!("{flag} increased to minimum value: {least}");
    }
    asked.max(IO_TIMEOUT_MIN)
}

/// Settings of the transport.
#[derive(Clone)]
pub struct Settings {
    pub member_id: u64,
    /// Members of another cluster are refused.
    pub cluster_id: u64,
    /// Sent with each request, so that members that do not know this one yet can answer it.
    pub advertise_peer_urls: Vec<String>,
    /// Where received databases are written.
    pub snapshot_dir: PathBuf,
    pub disk: Arc<dyn Disk>,
    /// Time between two heartbeats of a leader.
    pub heartbeat_interval: Duration,
    pub connector: Connector,
    /// How long connecting may take; etcd takes a second and an election timeout.
    pub dial_timeout: Duration,
    /// How long a connection may bring nothing while something is expected.
    pub read_timeout: Duration,
    /// How long a write may make no progress.
    pub write_timeout: Duration,
}

/// Why this member has to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// A peer says that this member was removed from the cluster.
    #[error("the member has been permanently removed from the cluster")]
    Removed,
}

/// Why a member refuses a snapshot that was received completely.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("another snapshot is being taken over")]
    Busy,
    /// The database is damaged, or not what the message says.
    #[error("the database cannot be used: {0}")]
    Unusable(String),
    #[error("etcdserver: server stopped")]
    Stopping,
}

/// Gets the outcome of a received snapshot. Dropping it means that the member has stopped.
pub type SnapshotTaken = oneshot::Sender<Result<(), Refusal>>;

/// The member behind the transport. Its methods are called on the transport's thread and must not wait.
pub trait LocalMember: Send + Sync + 'static {
    /// Takes messages that came together. They are for this member and not from removed ones. Returns
    /// the messages for which there is no room; the transport drops, logs and counts them.
    fn receive(&self, messages: Vec<Message>) -> Vec<Message>;

    /// Takes a snapshot message. Its database is complete and durable at `database`.
    ///
    /// `taken` gets the outcome once raft has the snapshot, so that the appends that follow it can come.
    /// Before that, every page of the database is read, which may take minutes.
    fn received_snapshot(&self, message: Message, database: PathBuf, taken: SnapshotTaken);

    /// Whether the member of this id was removed from the cluster.
    fn is_removed(&self, id: u64) -> bool;

    /// A message to the member of this id was lost.
    fn unreachable(&self, id: u64);

    /// The outcome of [`super::Transport::send_snapshot`].
    fn snapshot_sent(&self, id: u64, ok: bool);

    /// The peer became active (something was sent to it or received from it) or inactive (sending or
    /// receiving failed, or the connection to the peer was given up).
    fn peer_activity_changed(&self, id: u64, is_active: bool);

    /// A peer has said that it runs Quorate; or, with `false`, the stream on which it said so has ended,
    /// and another program may run there next.
    fn runs_quorate(&self, id: u64, is_so: bool);

    /// The member has to stop. May be called several times.
    fn failed(&self, failure: Failure);
}

/// A database to send. It is read in order and in pieces, on a thread that may wait.
pub trait SnapshotSource: Send + 'static {
    /// Length in bytes. It does not change.
    fn len(&self) -> u64;

    /// Fills `into` from `offset`; the range lies within the length.
    fn read_at(&mut self, offset: u64, into: &mut [u8]) -> io::Result<()>;
}

/// The endpoints of the peer port other than raft's.
pub trait PeerEndpoints: Send + Sync + 'static {
    /// Refuses a request, or returns how long its body may be; 0 if the body is not to be read.
    fn admit(&self, method: &Method, path: &str) -> Result<usize, Box<HttpResponse>>;

    /// Answers a request. The reply runs on the transport's thread, which must not wait.
    fn http(&self, request: HttpRequest) -> HttpReply;
}
