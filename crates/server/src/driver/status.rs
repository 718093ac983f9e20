//! The statuses that consensus and replica publish for all threads.

use super::Handle;
use quorate_node::{ConsensusStatus, ReplicaStatus};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;

/// Notifies tasks of changes of the member.
#[derive(Debug, Default)]
pub struct MemberEvents {
    /// This member has become the leader.
    pub leads: Notify,
    /// The cluster version has changed.
    pub version_changed: Notify,
}

/// The parts that each request reads are kept a second time, without a lock.
#[derive(Default)]
pub(super) struct Statuses {
    both: Mutex<(ConsensusStatus, ReplicaStatus)>,
    pub term: AtomicU64,
    pub leader: AtomicU64,
    is_learner: AtomicBool,
    reads_are_local: AtomicBool,
    /// The time of raft's last tick.
    pub ticked_ms: AtomicU64,
    /// When the replica's present round began; `u64::MAX` between rounds.
    pub round_began_ms: AtomicU64,
    pub events: Arc<MemberEvents>,
}

impl Statuses {
    pub fn both(&self) -> MutexGuard<'_, (ConsensusStatus, ReplicaStatus)> {
        self.both.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Publishes the status, and then wakes the tasks that wait for this member to lead. If they were woken
    /// before, they would still see another leader and wait again.
    pub fn publish_consensus(&self, status: ConsensusStatus, own_id: u64) {
        self.both().0 = status;
        self.term.store(status.term, Ordering::Relaxed);
        let before = self.leader.swap(status.leader, Ordering::Release);
        if status.leader == own_id && before != own_id {
            self.events.leads.notify_one();
        }
    }

    pub fn publish_replica(&self, status: ReplicaStatus) {
        self.both().1 = status;
        self.is_learner.store(status.is_learner, Ordering::Relaxed);
        self.reads_are_local
            .store(status.reads_are_local, Ordering::Release);
    }
}

impl Handle {
    pub fn status(&self) -> (ConsensusStatus, ReplicaStatus) {
        *self.shared.status.both()
    }

    /// The leader's id; 0 if none is known.
    pub fn leader(&self) -> u64 {
        self.shared.status.leader.load(Ordering::Acquire)
    }

    /// Whether this member knows itself to be the leader.
    pub fn leads(&self) -> bool {
        self.leader() == self.shared.member_id
    }

    pub fn term(&self) -> u64 {
        self.shared.status.term.load(Ordering::Relaxed)
    }

    pub fn is_learner(&self) -> bool {
        self.shared.status.is_learner.load(Ordering::Relaxed)
    }

    /// Whether the newest view answers linearizable reads without a message to other members.
    pub fn reads_are_local(&self) -> bool {
        self.shared.status.reads_are_local.load(Ordering::Acquire)
    }

    /// The time of raft's last tick, on the clock of [`Handle::now_ms`].
    pub fn ticked_ms(&self) -> u64 {
        self.shared.status.ticked_ms.load(Ordering::Relaxed)
    }

    /// The last time at which both consensus and replica were known to work.
    pub fn alive_ms(&self) -> u64 {
        let round_began_ms = self.shared.status.round_began_ms.load(Ordering::Relaxed);
        self.ticked_ms().min(round_began_ms)
    }

    pub fn events(&self) -> Arc<MemberEvents> {
        self.shared.status.events.clone()
    }
}
