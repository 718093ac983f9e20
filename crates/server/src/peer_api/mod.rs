//! The endpoints by which members ask each other about the cluster: members, leases, versions, hashes.
//!
//! It stands on [`crate::peers`], which carries the requests, and on [`crate::driver`], which knows the
//! member; the services for clients, [`crate::cluster_versions`] and [`crate::corruption`] stand on it.
//! Each file has one endpoint, with the code that answers and the code that asks. Answers are the same as
//! etcd's to the byte, since members of both kinds ask each other. Whatever waits runs as a task, not on a
//! connection's worker thread or on the replica's loop.
//! Source: etcd's etcdhttp, leasehttp, and cluster_util.go.

pub(crate) mod forward;
pub mod hash_kv;
pub mod join;
pub(crate) mod leases;
pub mod members;
pub mod peer_client;
pub(crate) mod promote;
mod serve;
mod tasks;
pub mod versions;

#[cfg(test)]
mod tests;

pub use peer_client::PeerClient;
pub(crate) use serve::hash_here;
pub use tasks::Tasks;

use crate::config::Config;
use crate::driver::Handle;
use crate::peers::PeerEndpoints;
use crate::transport::{HttpReply, HttpRequest, HttpResponse};
use http::Method;
use std::sync::Arc;
use std::time::Duration;

/// Timeouts of requests between members.
#[derive(Clone, Copy, Debug)]
pub struct Timings {
    /// For a request; long enough for an election.
    pub request: Duration,
    /// Time between two checks whether there is a leader.
    pub tick: Duration,
}

impl Timings {
    pub fn of(config: &Config) -> Timings {
        Timings {
            request: Duration::from_secs(5) + 2 * Duration::from(config.election_timeout),
            tick: config.heartbeat_interval.into(),
        }
    }
}

/// What is needed to ask the other members.
#[derive(Clone)]
pub struct Peers {
    pub(crate) member: Handle,
    pub(crate) client: Arc<dyn PeerClient>,
    /// Runs tasks that wait for the network.
    pub(crate) runtime: tokio::runtime::Handle,
    pub(crate) timings: Timings,
}

impl Peers {
    pub fn new(
        member: Handle,
        client: Arc<dyn PeerClient>,
        runtime: tokio::runtime::Handle,
        timings: Timings,
    ) -> Peers {
        Peers {
            member,
            client,
            runtime,
            timings,
        }
    }
}

/// Answers other members.
#[derive(Clone)]
pub struct PeerApi {
    peers: Peers,
}

impl PeerApi {
    pub fn new(peers: Peers) -> PeerApi {
        PeerApi { peers }
    }
}

impl PeerEndpoints for PeerApi {
    fn admit(&self, method: &Method, path: &str) -> Result<usize, Box<HttpResponse>> {
        serve::admit(method, path)
    }

    fn http(&self, request: HttpRequest) -> HttpReply {
        let peers = self.peers.clone();
        Box::pin(async move { serve::answer(&peers, request).await })
    }
}
