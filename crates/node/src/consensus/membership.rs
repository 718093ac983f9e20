//! Changes of the membership, checked before they are proposed.
//!
//! The checks here protect the quorum of now, as --strict-reconfig-check wants: they know who is
//! connected, which is no replicated state. Whether the change is valid at all is judged when it is
//! applied ([`crate::conf_change`]).

use super::Consensus;
use crate::Note;
use crate::exchange::{ProposalBatch, ToReplica};
use quorate_api as api;
use quorate_raft::{ConfChange, ConfChangeKind, EntryKind};
use quorate_store::membership::{ChangeContext, Member as ClusterMember, go_json};
use quorate_wal::raftpb;

/// How long a member must have been connected to count as healthy, in milliseconds.
const HEALTHY_MS: u64 = 5_000;
/// How much of the leader's log a learner must have before it may vote, in percent.
const READY_PERCENT: u64 = 90;

/// What is to be changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// A voter or a learner comes.
    Add(ClusterMember),
    /// A member goes for good.
    Remove(u64),
    /// A member is reached elsewhere.
    Update { id: u64, peer_urls: Vec<String> },
    /// A learner becomes a voter.
    Promote(u64),
}

impl MemberChange {
    /// Whose membership it changes.
    pub fn id(&self) -> u64 {
        match self {
            MemberChange::Add(member) => member.id,
            MemberChange::Remove(id)
            | MemberChange::Update { id, .. }
            | MemberChange::Promote(id) => *id,
        }
    }

    /// The bytes of the URLs in it.
    pub(crate) fn url_bytes(&self) -> usize {
        match self {
            MemberChange::Add(ClusterMember { peer_urls, .. })
            | MemberChange::Update { peer_urls, .. } => peer_urls.iter().map(String::len).sum(),
            MemberChange::Remove(_) | MemberChange::Promote(_) => 0,
        }
    }

    fn conf_change(&self, id: u64) -> ConfChange {
        let (kind, context) = match self {
            MemberChange::Add(member) => {
                let kind = if member.is_learner {
                    ConfChangeKind::AddLearnerNode
                } else {
                    ConfChangeKind::AddNode
                };
                (kind, go_json(member))
            }
            MemberChange::Remove(_) => (ConfChangeKind::RemoveNode, Vec::new()),
            MemberChange::Update { id, peer_urls } => {
                let member = ClusterMember {
                    id: *id,
                    peer_urls: peer_urls.clone(),
                    ..Default::default()
                };
                (ConfChangeKind::UpdateNode, go_json(&member))
            }
            MemberChange::Promote(id) => {
                let member = ClusterMember {
                    id: *id,
                    ..Default::default()
                };
                let context = ChangeContext {
                    member,
                    is_promote: true,
                };
                (ConfChangeKind::AddNode, go_json(&context))
            }
        };
        ConfChange {
            id,
            kind,
            node_id: self.id(),
            context: context.into(),
        }
    }
}

impl<T> Consensus<T> {
    /// Proposes a change of the membership with the request id `id`, or refuses it.
    pub(super) fn change_membership(&mut self, id: u64, term: u64, change: MemberChange) {
        if let Err(error) = self.check_change(&change) {
            self.outbox
                .notes
                .push(Note::ChangeRefused { change, error });
            return self
                .outbox
                .to_replica
                .push(ToReplica::Refused(vec![id], error));
        }
        let mut data = Vec::new();
        raftpb::put_conf_change(&mut data, &change.conf_change(id));
        self.propose(ProposalBatch {
            term,
            kind: EntryKind::ConfChange,
            ids: vec![id],
            entries: vec![data.into()],
        });
    }

    fn check_change(&self, change: &MemberChange) -> Result<(), api::Error> {
        let strict = self.config.strict_reconfiguration;
        match change {
            MemberChange::Add(member) if strict => self.check_add(member.is_learner),
            MemberChange::Remove(id) if strict => self.check_remove(*id),
            MemberChange::Promote(id) => {
                self.check_learner(*id)?;
                // The learner counts as a voter that has started.
                let (voters, started) = self.voters_but(0);
                if strict && started + 1 < quorum(voters + 1) {
                    return Err(api::Error::MemberNotEnoughStarted);
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// How many voters there are but for this one, and how many of them have started.
    fn voters_but(&self, id: u64) -> (usize, usize) {
        let voters = self.peers.members().voters().filter(|m| m.id != id);
        voters.fold((0, 0), |(all, started), member| {
            (all + 1, started + usize::from(!member.name.is_empty()))
        })
    }

    fn count_healthy(&self) -> usize {
        let is_healthy = |id| {
            let since_ms = self.peers.connected_since_ms(id);
            id == self.config.member_id || since_ms.is_some_and(|at| at + HEALTHY_MS < self.now_ms)
        };
        let voters = self.peers.members().voters();
        voters.filter(|member| is_healthy(member.id)).count()
    }

    fn check_add(&self, learns: bool) -> Result<(), api::Error> {
        let (voters, started) = self.voters_but(0);
        // One member of its own may always be joined by another.
        let first = voters == 1 && started == 1;
        if !learns && !first && started < quorum(voters + 1) {
            return Err(api::Error::MemberNotEnoughStarted);
        }
        if voters > 1 && self.count_healthy() < quorum(voters + 1) {
            return Err(api::Error::Unhealthy);
        }
        Ok(())
    }

    fn check_remove(&self, id: u64) -> Result<(), api::Error> {
        let members = self.peers.members();
        if members.get(id).is_some_and(|member| member.is_learner) {
            return Ok(());
        }
        let (left, started) = self.voters_but(id);
        if started < quorum(left) {
            return Err(api::Error::MemberNotEnoughStarted);
        }
        if id != self.config.member_id && self.peers.connected_since_ms(id).is_none() {
            return Ok(()); // it takes no part in the quorum of now
        }
        let voters = members.voters().count();
        if self.count_healthy() < 2 + voters.saturating_sub(1) / 2 {
            return Err(api::Error::Unhealthy);
        }
        Ok(())
    }

    /// Whether a learner has nearly all of the leader's log.
    fn check_learner(&self, id: u64) -> Result<(), api::Error> {
        if !self.is_leader() {
            return Err(api::Error::NotLeader);
        }
        let progress = self.raft.progress();
        let learner = progress.get(&id).ok_or(api::Error::MemberNotFound)?;
        let own = progress.get(&self.config.member_id);
        let matched = own.map_or(0, |own| own.matched);
        if learner.matched.saturating_mul(100) < matched.saturating_mul(READY_PERCENT) {
            return Err(api::Error::LearnerNotReady);
        }
        Ok(())
    }
}

fn quorum(members: usize) -> usize {
    members / 2 + 1
}
