//! What runs on the transport's thread: the peers, and what the handles ask for.

use super::body::ArrivingBytes;
use super::connections::Connections;
use super::identity::hex;
use super::local::Local;
use super::member::{LocalMember, PeerEndpoints, Settings, SnapshotSource};
use super::peer::{Peer, Remote, usable};
use super::serve::{Port, listen};
use super::snapshot_receiver::Receiving;
use super::transport::{Command, Shared};
use crate::logging::list;
use quorate_node::raft::Message;
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_local;
use tokio::time::sleep;

/// Remotes that are kept: senders of messages that are not known to be in the cluster. When there are more,
/// the oldest is dropped; its next message adds it again.
const REMOTES_MAX: usize = 64;

/// How long a remote that has become a peer goes on sending the messages that wait for it.
const REMOTE_FINISHES: Duration = Duration::from_secs(5);

pub(super) struct Hub {
    pub local: Rc<Local>,
    pub endpoints: Arc<dyn PeerEndpoints>,
    pub peers: RefCell<BTreeMap<u64, Peer>>,
    /// Oldest first.
    remotes: RefCell<VecDeque<(u64, Remote)>>,
    pub receiving: Receiving,
    pub connections: Rc<Connections>,
    pub arriving: ArrivingBytes,
}

impl Hub {
    pub fn new(
        settings: Settings,
        member: Arc<dyn LocalMember>,
        endpoints: Arc<dyn PeerEndpoints>,
    ) -> Rc<Hub> {
        Rc::new(Hub {
            local: Rc::new(Local::new(settings, member)),
            endpoints,
            peers: RefCell::default(),
            remotes: RefCell::default(),
            receiving: Receiving::default(),
            connections: Rc::default(),
            arriving: ArrivingBytes::default(),
        })
    }

    /// Serves peers and runs commands until the transport is stopped.
    pub async fn run(self: Rc<Self>, shared: &Shared, ports: Vec<Port>) {
        for port in ports {
            spawn_local(listen(self.clone(), port));
        }
        while let Some(taken) = shared.take().await {
            for id in taken.refused {
                self.local.member.unreachable(id);
            }
            for command in taken.commands {
                self.run_command(command);
            }
        }
        self.peers.take();
        self.remotes.take();
    }

    fn run_command(&self, command: Command) {
        match command {
            Command::Send(messages) => {
                for message in messages {
                    self.send(message);
                }
            }
            Command::Snapshot(message, source) => self.send_snapshot(*message, source),
            Command::SetPeer(id, urls) => self.set_peer(id, &urls),
            Command::RemovePeer(id) => self.remove_peer(id),
        }
    }

    fn member(&self) -> &str {
        &self.local.identity.member
    }

    fn send(&self, message: Message) {
        let to = message.to;
        if let Some(peer) = self.peers.borrow().get(&to) {
            peer.send(message);
        } else if let Some((_, remote)) = self.remotes.borrow().iter().find(|(id, _)| *id == to) {
            remote.send(message);
        } else if to != 0 {
            tracing::debug!(
                "type" = message.kind.name(),
                "unknown-target-peer-id" = hex(to),
                "ignored message send request; unknown remote peer target"
            );
        }
    }

    fn send_snapshot(&self, message: Message, source: Box<dyn SnapshotSource>) {
        let to = message.to;
        match self.peers.borrow().get(&to) {
            Some(peer) => peer.send_snapshot(message, source),
            None => self.local.member.snapshot_sent(to, false),
        }
    }

    fn set_peer(&self, id: u64, urls: &[String]) {
        if let Some(peer) = self.peers.borrow().get(&id) {
            self.update_peer(id, peer, urls);
            return;
        }
        let peer = Peer::start(&self.local, id, urls);
        self.peers.borrow_mut().insert(id, peer);
        if let Some(remote) = self.take_remote(id) {
            // Among what it still sends may be the acknowledgement that the leader waits for.
            spawn_local(async move {
                sleep(REMOTE_FINISHES).await;
                drop(remote);
            });
        }
        tracing::info!(
            "local-member-id" = self.member(),
            "remote-peer-id" = hex(id),
            "remote-peer-urls" = list(urls),
            "added remote peer"
        );
    }

    /// Makes a sender that is no peer reachable for answers.
    pub fn add_remote(&self, id: u64, urls: &[String]) {
        let mut remotes = self.remotes.borrow_mut();
        let known = id == self.local.id()
            || self.peers.borrow().contains_key(&id)
            || remotes.iter().any(|(remote, _)| *remote == id);
        if known || self.local.member.is_removed(id) {
            return;
        }
        let usable = usable(id, urls);
        if usable.is_empty() {
            return;
        }
        if remotes.len() == REMOTES_MAX {
            remotes.pop_front();
        }
        remotes.push_back((id, Remote::start(&self.local, id, usable)));
        tracing::info!(
            "local-member-id" = self.member(),
            "remote-peer-id" = hex(id),
            "remote-peer-urls" = list(urls),
            "added new remote peer"
        );
    }

    fn take_remote(&self, id: u64) -> Option<Remote> {
        let mut remotes = self.remotes.borrow_mut();
        let place = remotes.iter().position(|(remote, _)| *remote == id)?;
        remotes.remove(place).map(|(_, remote)| remote)
    }

    fn update_peer(&self, id: u64, peer: &Peer, urls: &[String]) {
        peer.update(urls);
        tracing::info!(
            "local-member-id" = self.member(),
            "updated-remote-peer-id" = hex(id),
            "updated-remote-peer-urls" = list(urls),
            "updated remote peer"
        );
    }

    fn remove_peer(&self, id: u64) {
        let peer = self.peers.borrow_mut().remove(&id);
        drop(self.take_remote(id));
        match peer {
            Some(peer) => {
                drop(peer);
                tracing::info!(
                    "local-member-id" = self.member(),
                    "removed-remote-peer-id" = hex(id),
                    "removed remote peer"
                );
            }
            None => tracing::warn!(
                "local-member-id" = self.member(),
                "removed-remote-peer-id" = hex(id),
                "skipped removing already removed peer"
            ),
        }
    }
}
