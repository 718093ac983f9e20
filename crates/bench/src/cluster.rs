//! A cluster of several servers of the same kind.

use crate::closed_loop::refused;
use crate::connection_pool::call_once;
use crate::process::{MemberConfig, Server, initial_cluster};
use prost::Message;
use quorate_api::Method;
use quorate_api::etcdserverpb::StatusResponse;
use std::io;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

/// How often the members are asked for their leader.
const POLL: Duration = Duration::from_millis(20);
/// The time limit until all members know the same leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(60);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The running members, each with its own directory.
pub struct Cluster {
    servers: Vec<Server>,
}

impl AsRef<[Server]> for Cluster {
    fn as_ref(&self) -> &[Server] {
        &self.servers
    }
}

impl Cluster {
    /// Starts members with empty directories below `parent`, and waits until each of them serves.
    pub fn start(
        binary: &Path,
        parent: &Path,
        name: &str,
        keep: bool,
        members: usize,
    ) -> io::Result<Cluster> {
        let members = MemberConfig::with_free_ports(members)?;
        let initial = initial_cluster(&members);
        // A member serves only when a quorum runs, so all are started before the first wait.
        let servers = members
            .into_iter()
            .map(|member| Server::launch(binary, parent, name, keep, member, &initial))
            .collect::<io::Result<_>>()?;
        let mut cluster = Cluster { servers };
        cluster.wait_until_serving()?;
        Ok(cluster)
    }

    /// Waits until each member responds to a linearizable read. Then it knows a leader, and has
    /// applied all entries that were acknowledged before.
    pub fn wait_until_serving(&mut self) -> io::Result<()> {
        let begin = Instant::now();
        for server in &mut self.servers {
            server.wait_until_serving(begin)?;
        }
        Ok(())
    }

    /// The index of the leader, as soon as all members agree on it.
    pub fn leader(&self) -> io::Result<usize> {
        let deadline = Instant::now() + LEADER_TIMEOUT;
        loop {
            let statuses = self.servers.iter().map(status).collect::<io::Result<_>>()?;
            if let Some(index) = agreed_leader(statuses) {
                return Ok(index);
            }
            if Instant::now() > deadline {
                return Err(io::Error::other("the members do not agree on a leader"));
            }
            thread::sleep(POLL);
        }
    }

    pub fn server(&mut self, index: usize) -> &mut Server {
        &mut self.servers[index]
    }
}

/// The ids from a member's response to `Status`.
#[derive(Clone, Copy, Debug)]
struct MemberStatus {
    member: u64,
    leader: u64,
    term: u64,
}

fn status(server: &Server) -> io::Result<MemberStatus> {
    let method = Method::MaintenanceStatus;
    let response = call_once(server.endpoint(), method, &[], RESPONSE_TIMEOUT)?
        .ok_or_else(|| refused(method))?;
    let status = StatusResponse::decode(response.as_slice()).map_err(io::Error::other)?;
    Ok(MemberStatus {
        member: status.header.map_or(0, |header| header.member_id),
        leader: status.leader,
        term: status.raft_term,
    })
}

/// The index of the leader, if all members name the same leader in the same term.
fn agreed_leader(statuses: Vec<MemberStatus>) -> Option<usize> {
    let first = *statuses.first()?;
    let agrees = |other: &MemberStatus| (other.leader, other.term) == (first.leader, first.term);
    if !statuses.iter().all(agrees) {
        return None;
    }
    statuses
        .iter()
        .position(|status| status.member == first.leader)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_members_must_name_the_same_leader() {
        let leader = |leaders: [u64; 3], terms: [u64; 3]| {
            let statuses = (0..3).map(|index| MemberStatus {
                member: 10 + index as u64,
                leader: leaders[index],
                term: terms[index],
            });
            agreed_leader(statuses.collect())
        };
        assert_eq!(leader([12; 3], [2; 3]), Some(2));
        assert_eq!(leader([12, 12, 11], [2; 3]), None);
        assert_eq!(leader([12; 3], [2, 2, 3]), None);
        assert_eq!(leader([0; 3], [2; 3]), None);
        assert_eq!(agreed_leader(Vec::new()), None);
    }
}
