//! Transfers of leadership: on request, and before a leader stops.

use super::Consensus;
use crate::Reply;
use quorate_api as api;
use quorate_raft::Message;

pub(super) struct Transfers<T> {
    waiting: Vec<Transfer<T>>,
    kept: KeptProposals,
}

/// A transfer whose requester waits for an answer.
struct Transfer<T> {
    to: u64,
    token: T,
    deadline_ms: u64,
    /// Whether this member is about to stop.
    before_stop: bool,
}

/// Other members' proposals that came during a transfer of leadership, when raft accepts none.
#[derive(Default)]
struct KeptProposals {
    messages: Vec<Message>,
    bytes: usize,
    /// At this time the transfer has ended, or the senders of the proposals have given up.
    until_ms: u64,
}

impl<T> Transfers<T> {
    pub fn new() -> Transfers<T> {
        Transfers {
            waiting: Vec::new(),
            kept: KeptProposals::default(),
        }
    }

    /// Removes the transfers that `ends` chooses, and returns their tokens.
    fn end(&mut self, ends: impl Fn(&Transfer<T>) -> bool) -> Vec<T> {
        let ended = self.waiting.extract_if(.., |transfer| ends(transfer));
        ended.map(|transfer| transfer.token).collect()
    }
}

impl<T> Consensus<T> {
    pub(super) fn is_transferring(&self) -> bool {
        self.raft.basic_status().lead_transferee != 0
    }

    /// Keeps a proposal of another member for the next leader, unless too many bytes are kept already.
    pub(super) fn keep_proposal(&mut self, message: Message) {
        let bytes = message.entries.iter().map(|entry| entry.data.len());
        let bytes = bytes.sum::<usize>() + self.transfers.kept.bytes;
        if bytes > self.config.max_proposal_bytes {
            return;
        }
        let kept = &mut self.transfers.kept;
        if kept.messages.is_empty() {
            kept.until_ms = self.now_ms + 2 * self.config.election_ms();
        }
        kept.bytes = bytes;
        kept.messages.push(message);
    }

    pub(super) fn step_kept_proposals(&mut self) {
        if self.takes_proposals() {
            for message in std::mem::take(&mut self.transfers.kept).messages {
                // If raft drops it, its sender tells the client that the request's time is over.
                let _dropped = self.raft.step(message);
            }
        }
    }

    /// Transfers leadership to the voter `to`. `token` is answered with [`Reply::Ready`] when `to` leads.
    pub fn transfer_leader(&mut self, to: u64, token: T) {
        let members = self.peers.members();
        let error = if !self.is_leader() {
            Some(api::Error::NotLeader)
        } else if members.voters().all(|member| member.id != to) {
            Some(api::Error::BadLeaderTransferee)
        } else {
            None
        };
        if let Some(error) = error {
            self.outbox.replies.push((token, Reply::Failed(error)));
            return;
        }
        if to == self.config.member_id {
            self.outbox.replies.push((token, Reply::Ready));
            return;
        }
        self.transfer_to(to, token, false);
    }

    /// Asks raft to transfer leadership to the voter `to`. `token` is answered when `to` leads, or with
    /// an error after the request timeout. `before_stop`: this member is about to stop, so if `to`
    /// disconnects, another voter is asked.
    fn transfer_to(&mut self, to: u64, token: T, before_stop: bool) {
        self.raft.transfer_leader(to);
        self.transfers.waiting.push(Transfer {
            to,
            token,
            deadline_ms: self.now_ms + self.config.request_timeout_ms,
            before_stop,
        });
    }

    /// Call this before the member stops. If it leads and is not the only voter, it transfers
    /// leadership to the voter that has been connected longest.
    pub fn transfer_before_stop(&mut self, token: T) {
        if !self.is_leader() || self.is_sole_voter() {
            self.outbox.replies.push((token, Reply::Ready));
            return;
        }
        let own = self.config.member_id;
        let longest = self
            .peers
            .members()
            .voters()
            .filter(|member| member.id != own)
            .filter_map(|member| Some((self.peers.connected_since_ms(member.id)?, member.id)))
            .min();
        match longest {
            Some((_, to)) => self.transfer_to(to, token, true),
            None => {
                let reply = Reply::Failed(api::Error::Unhealthy);
                self.outbox.replies.push((token, reply));
            }
        }
    }

    /// The member `id` has disconnected. If leadership was to be transferred to it before this member
    /// stops, another voter is asked. If none is connected, the transfer fails: all members may be
    /// stopping.
    pub(super) fn transferee_disconnected(&mut self, id: u64) {
        for token in self
            .transfers
            .end(|transfer| transfer.before_stop && transfer.to == id)
        {
            self.transfer_before_stop(token);
        }
    }

    /// Answers the transfers to `leader`, which leads now.
    pub(super) fn transfers_ended(&mut self, leader: u64) {
        for token in self.transfers.end(|transfer| transfer.to == leader) {
            self.outbox.replies.push((token, Reply::Ready));
        }
    }

    pub(super) fn expire_transfers(&mut self) {
        if self.transfers.kept.until_ms <= self.now_ms {
            self.transfers.kept = KeptProposals::default();
        }
        for token in self
            .transfers
            .end(|transfer| transfer.deadline_ms <= self.now_ms)
        {
            let reply = Reply::Failed(api::Error::TimeoutLeaderTransfer);
            self.outbox.replies.push((token, reply));
        }
    }
}
