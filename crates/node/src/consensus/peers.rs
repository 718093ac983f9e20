//! The other members: who they are, which of them are connected, and the messages from and to them.
//!
//! Invariants:
//! - Raft gets no message from a member that was removed.
//! - A follower whose replica lags takes a bounded number of bytes of committed entries. The leader sends
//!   the rest again, or a database in its place.

use super::Consensus;
use crate::exchange::ToReplica;
use crate::{Error, Note};
use quorate_raft::{Level, LogLine, Message, MessageKind, StepError, Storage as _};
use quorate_store::membership::Membership;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The memory that an entry takes besides its data until it is applied, about.
const ENTRY_BYTES: u64 = 512;

/// Where the transport reaches a member from now on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerChange {
    /// A member was added, or has other URLs.
    Set { id: u64, peer_urls: Vec<String> },
    /// A member is gone for good.
    Remove { id: u64 },
}

#[derive(Default)]
pub(super) struct Peers {
    /// As of the replica's last report.
    members: Arc<Membership>,
    /// Since when each connected member has been connected.
    connected: BTreeMap<u64, u64>,
    /// Raft's messages of this round, and those that wait for the verdict on a configuration change.
    unsent: Vec<Message>,
    first_election_advanced: bool,
}

impl Peers {
    pub fn members(&self) -> &Membership {
        &self.members
    }

    pub fn connected_since_ms(&self, id: u64) -> Option<u64> {
        self.connected.get(&id).copied()
    }

    pub fn queue(&mut self, messages: Vec<Message>) {
        self.unsent.extend(messages);
    }
}

impl<T> Consensus<T> {
    pub(super) fn set_members(&mut self, members: Arc<Membership>) {
        let own = self.config.member_id;
        let before = std::mem::replace(&mut self.peers.members, members.clone());
        for id in before.iter().map(|member| member.id) {
            if id != own && members.get(id).is_none() {
                self.peers.connected.remove(&id);
                self.outbox.peers.push(PeerChange::Remove { id });
            }
        }
        for member in members.iter().filter(|member| member.id != own) {
            let (id, peer_urls) = (member.id, member.peer_urls.clone());
            if before
                .get(id)
                .is_none_or(|before| before.peer_urls != peer_urls)
            {
                self.outbox.peers.push(PeerChange::Set { id, peer_urls });
            }
        }
    }

    /// Gives raft a message. An error says that this member's log contradicts what the cluster has committed.
    pub(super) fn step(&mut self, message: Message) -> Result<(), Error> {
        if self.peers.members().is_removed(message.from) {
            return Ok(());
        }
        match message.kind {
            // The proposal is dropped. The member that forwarded it answers its client with a timeout.
            MessageKind::Prop if self.log_health.is_full() || self.replica_lags() => return Ok(()),
            MessageKind::Prop if self.is_transferring() => {
                self.keep_proposal(message);
                return Ok(());
            }
            // This member could not store its vote for itself, or would lead without applying.
            MessageKind::TimeoutNow if self.is_stuck() => return Ok(()),
            // The empty entry with which a leader begins its term always has room.
            MessageKind::App
                if self.replica_lags() && message.entries.iter().any(|e| !e.data.is_empty()) =>
            {
                return Ok(());
            }
            _ => {}
        }
        let (kind, from) = (message.kind, message.from);
        match self.raft.step(message) {
            Ok(()) | Err(StepError::ProposalDropped | StepError::PeerNotFound) => Ok(()),
            Err(
                error @ (StepError::CommitBeyondLog { .. } | StepError::CommittedConflict { .. }),
            ) => Err(Error::Log(error)),
            Err(error) => {
                self.outbox.notes.push(Note::Raft(LogLine {
                    level: Level::Warn,
                    text: format!("refused a {kind} message from {from:x}: {error}"),
                }));
                Ok(())
            }
        }
    }

    /// Whether the committed entries that wait for the replica take too much memory.
    fn replica_lags(&self) -> bool {
        let (applied, committed) = (self.replica.applied, self.raft.hard_state().commit);
        let bytes = self.raft.storage().bytes_between(applied, committed);
        let durable = committed.min(self.raft.storage().last_index());
        bytes + durable.saturating_sub(applied) * ENTRY_BYTES > self.config.commit_bytes_cap as u64
    }

    pub(super) fn peer_active(&mut self, id: u64, is_active: bool) {
        if !is_active {
            if self.peers.connected.remove(&id).is_some() {
                self.transferee_disconnected(id);
            }
            return;
        }
        self.peers.connected.entry(id).or_insert(self.now_ms);
        // The cluster is there: if it has a leader it will be heard of soon, and if not there is no
        // reason to wait for a whole election timeout.
        if self.config.advance_first_election
            && self.now_ms < self.config.election_ms()
            && !std::mem::replace(&mut self.peers.first_election_advanced, true)
            && self.raft.soft_state().lead == 0
        {
            for _ in 0..self.config.election_ticks.saturating_sub(2) {
                self.raft.tick_quiesced();
            }
        }
    }

    /// Since when this member has been connected to the leader, or as the leader to most members.
    pub(super) fn connected_since_ms(&self) -> Option<u64> {
        if !self.is_leader() {
            return self.peers.connected_since_ms(self.raft.soft_state().lead);
        }
        let members = self.peers.members();
        let others = members
            .iter()
            .filter_map(|member| self.peers.connected_since_ms(member.id));
        let mut times: Vec<u64> = others.chain([0]).collect();
        times.sort_unstable();
        times.get(members.len() / 2).copied()
    }

    /// Sends raft's messages, unless they wait for the verdict on a configuration change. A follower that drops
    /// appends sends only when it `ticks`, since each of its heartbeat responses brings another append.
    pub(super) fn send_messages(&mut self, ticks: bool) {
        let awaits_verdict = self.replica.applied < self.replica.conf_change;
        if !self.is_leader() && (awaits_verdict || (self.replica_lags() && !ticks)) {
            // The last heartbeat response says all that the earlier ones do.
            let unsent = &mut self.peers.unsent;
            let responses =
                unsent.extract_if(.., |message| message.kind == MessageKind::HeartbeatResp);
            let last = responses.last();
            return unsent.extend(last);
        }
        for message in self.peers.unsent.drain(..) {
            if self.peers.members.is_removed(message.to) {
                continue;
            }
            if message.kind != MessageKind::Snap {
                self.outbox.messages.push(message);
            } else if !self.log_compaction.is_database_under_way(message.to) {
                // After a change of leaders raft asks again while a database is under way. It gets the outcome
                // of that one.
                let index = message.snapshot.as_ref().map_or(0, |s| s.metadata.index);
                self.log_compaction.database_leaves(message.to, index);
                self.outbox
                    .to_replica
                    .push(ToReplica::DatabaseWanted(Box::new(message)));
            }
        }
    }
}
