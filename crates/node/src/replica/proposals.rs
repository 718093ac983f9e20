//! Proposals: taken or refused before they reach the log, and given up when their time is over.
//!
//! The proposals of a round go to consensus together, so that a leader makes one append of them. They wait
//! here while there is no leader, or leadership is being transferred.
//!
//! Invariant: proposals under way are bounded in number and in bytes, whether consensus has them or not.

use super::{Replica, Reply};
use crate::exchange::{ProposalBatch, ToConsensus};
use crate::ids::RequestIds;
use crate::{MemberChange, Note};
use bytes::Bytes;
use quorate_api as api;
use quorate_api::entry::{self, Carried};
use quorate_raft::EntryKind;
use std::collections::{BTreeMap, VecDeque};

/// Most bytes of a batch, unless a single proposal is larger.
const BATCH_BYTES: usize = 1024 * 1024;

/// A request on its way into the log.
pub struct Proposal<T> {
    /// The id in its header.
    pub id: u64,
    /// An encoded InternalRaftRequest.
    pub data: Bytes,
    /// The client that waits for the reply, if one does.
    pub token: Option<T>,
    pub kind: ProposalKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposalKind {
    Ordinary,
    /// A compaction that is answered when its rows are gone from the file.
    PhysicalCompaction,
    /// The revocation of a lease; see [`crate::Config::max_apply_gap_of_revocations`].
    Revocation,
}

/// A proposal that has neither been applied nor given up.
pub(super) struct Pending<T> {
    pub token: Option<T>,
    pub kind: ProposalKind,
    bytes: usize,
    since_ms: u64,
    /// The term in which consensus was given the proposal; 0 while it waits here.
    term: u64,
}

/// An entry that consensus does not have.
struct Unsent {
    id: u64,
    kind: EntryKind,
    data: Bytes,
}

/// The proposals of this member that are under way.
pub(super) struct Proposals<T> {
    /// By request id.
    pending: BTreeMap<u64, Pending<T>>,
    /// Bytes of all that are pending.
    bytes: usize,
    /// In the order in which they came. All of them are pending.
    unsent: VecDeque<Unsent>,
    /// Proposals from before this term are given up at this time.
    lost: Option<(u64, u64)>,
    /// For the requests that the replica makes itself.
    ids: RequestIds,
    failed: u64,
    /// When the last proposal came.
    last_ms: Option<u64>,
}

impl<T> Proposals<T> {
    pub fn new(ids: RequestIds) -> Proposals<T> {
        Proposals {
            pending: BTreeMap::new(),
            bytes: 0,
            unsent: VecDeque::new(),
            lost: None,
            ids,
            failed: 0,
            last_ms: None,
        }
    }

    pub fn len(&self) -> usize {
        self.pending.len()
    }

    pub fn contains(&self, id: u64) -> bool {
        self.pending.contains_key(&id)
    }

    pub fn failed(&self) -> u64 {
        self.failed
    }

    pub fn last_ms(&self) -> Option<u64> {
        self.last_ms
    }

    pub fn draw_id(&self) -> u64 {
        self.ids.draw()
    }

    /// Whether the replica has made the request with this id itself.
    pub fn is_own(&self, id: u64) -> bool {
        self.ids.has_drawn(id)
    }

    fn add(&mut self, id: u64, pending: Pending<T>) {
        self.bytes += pending.bytes;
        if let Some(replaced) = self.pending.insert(id, pending) {
            self.bytes -= replaced.bytes;
        }
    }

    pub fn remove(&mut self, id: u64) -> Option<Pending<T>> {
        let pending = self.pending.remove(&id)?;
        self.bytes -= pending.bytes;
        Some(pending)
    }

    /// Removes the proposals that `ends` chooses.
    fn remove_all(&mut self, ends: impl Fn(&Pending<T>) -> bool) -> Vec<Pending<T>> {
        let ended = self.pending.extract_if(.., |_, pending| ends(pending));
        let ended: Vec<Pending<T>> = ended.map(|(_, pending)| pending).collect();
        if !ended.is_empty() {
            self.bytes -= ended.iter().map(|pending| pending.bytes).sum::<usize>();
            self.unsent
                .retain(|entry| self.pending.contains_key(&entry.id));
        }
        ended
    }

    /// Takes back a batch that consensus could not propose.
    pub fn take_back(
        &mut self,
        ProposalBatch {
            kind, ids, entries, ..
        }: ProposalBatch,
    ) {
        for (id, data) in ids.into_iter().zip(entries).rev() {
            if let Some(pending) = self.pending.get_mut(&id) {
                pending.term = 0;
                self.unsent.push_front(Unsent { id, kind, data });
            }
        }
    }

    /// The next entries to be proposed together, in `term`.
    fn next_batch(&mut self, term: u64) -> Option<ProposalBatch> {
        let kind = self.unsent.front()?.kind;
        let (mut ids, mut entries, mut bytes) = (Vec::new(), Vec::new(), 0);
        while let Some(next) = self.unsent.pop_front_if(|next| {
            let are_requests = kind == EntryKind::Normal && next.kind == kind;
            ids.is_empty() || (are_requests && bytes + next.data.len() <= BATCH_BYTES)
        }) {
            if let Some(pending) = self.pending.get_mut(&next.id) {
                pending.term = term;
            }
            bytes += next.data.len();
            ids.push(next.id);
            entries.push(next.data);
        }
        Some(ProposalBatch {
            term,
            kind,
            ids,
            entries,
        })
    }
}

impl<T> Replica<T> {
    /// Registers requests, which go to consensus in this round, or refuses them.
    pub fn propose(&mut self, proposals: Vec<Proposal<T>>) {
        self.proposals.last_ms = Some(self.now_ms);
        let bytes = proposals.iter().map(|proposal| proposal.data.len()).sum();
        let (room, gap) = (self.check_room(proposals.len(), bytes), self.apply_gap());
        for Proposal {
            id,
            data,
            token,
            kind,
        } in proposals
        {
            let gap_max = match kind {
                ProposalKind::Revocation => self.config.max_apply_gap_of_revocations,
                _ => self.config.max_apply_gap,
            };
            let lags = (gap > gap_max).then_some(api::Error::RequestTooManyRequests);
            if let Some(error) = room.err().or(lags) {
                self.fail(token, error);
                continue;
            }
            let (bytes, since_ms) = (data.len(), self.now_ms);
            self.proposals.add(
                id,
                Pending {
                    token,
                    kind,
                    bytes,
                    since_ms,
                    term: 0,
                },
            );
            let kind = EntryKind::Normal;
            self.proposals.unsent.push_back(Unsent { id, kind, data });
        }
    }

    /// Proposes a change of the membership. The token gets its outcome, or why it was not proposed.
    pub fn change_membership(&mut self, change: &MemberChange, token: T) {
        let change = change.clone();
        if let Err(error) = self.check_room(1, 0) {
            self.outbox
                .notes
                .push(Note::ChangeRefused { change, error });
            return self.fail(Some(token), error);
        }
        // Earlier proposals stay before it.
        self.send_proposals();
        let (id, term, change) = (
            self.proposals.draw_id(),
            self.consensus.term,
            Box::new(change),
        );
        let pending = Pending {
            token: Some(token),
            kind: ProposalKind::Ordinary,
            bytes: change.url_bytes(),
            since_ms: self.now_ms,
            term,
        };
        self.proposals.add(id, pending);
        self.outbox
            .requests
            .push(ToConsensus::ChangeMembership { id, term, change });
    }

    /// Whether so many proposals more, of so many bytes, may be under way.
    fn check_room(&self, count: usize, bytes: usize) -> Result<(), api::Error> {
        if self.consensus.log_is_full || self.cannot_apply() {
            return Err(api::Error::NoSpace);
        }
        let has_room = self.proposals.len() + count <= self.config.max_proposals
            && self.proposals.bytes + bytes <= self.config.max_proposal_bytes;
        has_room
            .then_some(())
            .ok_or(api::Error::RequestTooManyRequests)
    }

    pub(super) fn send_proposals(&mut self) {
        while self.consensus.takes_proposals
            && let Some(batch) = self.proposals.next_batch(self.consensus.term)
        {
            self.outbox.requests.push(ToConsensus::Propose(batch));
        }
    }

    pub(super) fn proposals_refused(&mut self, ids: &[u64], error: api::Error) {
        for id in ids {
            if let Some(pending) = self.proposals.remove(*id) {
                self.fail(pending.token, error);
            }
        }
    }

    fn fail(&mut self, token: Option<T>, error: api::Error) {
        self.proposals.failed += 1;
        let reply = token.map(|token| (token, Reply::Failed(error)));
        self.outbox.replies.extend(reply);
    }

    /// The first entry of a term is applied. The proposals of earlier terms were applied before it, or are
    /// lost with their leader, unless a deposed leader still forwards them.
    pub(super) fn term_applied(&mut self, term: u64) {
        self.proposals.lost = Some((term, self.now_ms + self.config.election_ms()));
    }

    pub(super) fn expire_proposals(&mut self) {
        let (now_ms, timeout_ms) = (self.now_ms, self.config.request_timeout_ms);
        if let Some((term, _)) = self.proposals.lost.take_if(|(_, at_ms)| *at_ms <= now_ms) {
            for lost in self
                .proposals
                .remove_all(|pending| (1..term).contains(&pending.term))
            {
                self.fail(lost.token, api::Error::TimeoutDueToLeaderFail);
            }
        }
        for late in self
            .proposals
            .remove_all(|pending| pending.since_ms + timeout_ms <= now_ms)
        {
            let error = self.timeout_of(&late);
            self.fail(late.token, error);
        }
    }

    /// etcd's error for a proposal whose time is over, which names the likely cause.
    fn timeout_of(&self, proposal: &Pending<T>) -> api::Error {
        let (status, since_ms) = (&self.consensus, proposal.since_ms);
        let lost_ms = status
            .leader_since_ms
            .saturating_sub(2 * self.config.election_ms());
        if proposal.term == 0 {
            // There was no leader to take it.
            api::Error::DeadlineExceeded
        } else if lost_ms < since_ms && since_ms < status.leader_since_ms {
            api::Error::TimeoutDueToLeaderFail
        } else if status.leader == 0 || status.connected_since_ms.is_some_and(|at| at <= since_ms) {
            api::Error::Timeout
        } else {
            api::Error::TimeoutDueToConnectionLost
        }
    }

    /// Proposes requests that only the leader of the present term may make, as one append or not at all.
    pub(super) fn propose_as_leader<M: Carried>(&mut self, requests: impl IntoIterator<Item = M>) {
        let encode = |request| entry::encode(self.proposals.draw_id(), &request).into();
        let entries: Vec<Bytes> = requests.into_iter().map(encode).collect();
        if !entries.is_empty() && self.apply_gap() <= self.config.max_apply_gap_of_revocations {
            let term = self.consensus.term;
            self.outbox
                .requests
                .push(ToConsensus::ProposeAsLeader { term, entries });
        }
    }

    /// Proposes a request of the member itself, and returns its id.
    pub(super) fn propose_own(&mut self, request: &impl Carried, token: Option<T>) -> u64 {
        let id = self.proposals.draw_id();
        self.propose(vec![Proposal {
            id,
            data: entry::encode(id, request).into(),
            token,
            kind: ProposalKind::Ordinary,
        }]);
        id
    }
}
