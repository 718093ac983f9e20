//! The leader's duties to leases: it proposes the revocation of those that are due, and checkpoints.

use super::Replica;
use quorate_api::etcdserverpb::{LeaseCheckpoint, LeaseCheckpointRequest, LeaseRevokeRequest};
use quorate_store::lease::Renewal;
use std::collections::BTreeMap;

/// Most leases whose revocation is proposed in one tick.
const REVOKE_BATCH: usize = 5_000;
/// If a tick is late by more ticks than this, the replica was held up.
const TICKS_LATE: u64 = 2;

/// How waiting for a lease's revocation ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Revocation {
    /// The lease is gone.
    Gone,
    /// This member is no longer the leader: the next one may keep the lease. Or the ends of leases were put off.
    CalledOff,
}

/// Called once, when the lease is gone or its revocation is called off.
pub type RevocationWaiter = Box<dyn FnOnce(Revocation) + Send>;

#[derive(Default)]
pub(super) struct Leases {
    /// Whether clients may have renewed leases without being heard.
    renewals_wait: bool,
    /// When the ends of leases were put off for that last.
    put_off_ms: u64,
    /// By lease.
    waiters: BTreeMap<i64, Vec<RevocationWaiter>>,
}

impl<T> Replica<T> {
    /// Renews a lease for a request that has arrived at `arrived_ms`.
    pub fn renew(&mut self, id: i64, arrived_ms: u64) -> Renewal {
        self.store.lessor().renew(id, arrived_ms, self.now_ms)
    }

    /// Calls `then` when the lease, which is due, is revoked and the view without it is published, or when
    /// the revocation is called off.
    pub fn when_revoked(&mut self, id: i64, then: RevocationWaiter) {
        self.leases.waiters.entry(id).or_default().push(then);
    }

    pub(super) fn tell_revoked(&mut self) {
        let lessor = self.store.lessor();
        let gone = self
            .leases
            .waiters
            .extract_if(.., |id, _| !lessor.exists(*id));
        gone.flat_map(|(_, waiters)| waiters)
            .for_each(|then| then(Revocation::Gone));
    }

    /// The leases are another leader's to revoke from now on.
    pub(super) fn demote_leases(&mut self) {
        if self.store.lessor().is_primary() {
            self.store.lessor().demote();
            self.call_off_revocations();
        }
    }

    fn call_off_revocations(&mut self) {
        let waiters = std::mem::take(&mut self.leases.waiters).into_values();
        waiters
            .flatten()
            .for_each(|then| then(Revocation::CalledOff));
    }

    /// `late_ms`: how late this tick is.
    pub(super) fn expire_leases(&mut self, late_ms: u64) {
        let is_stuck = self.consensus.log_is_stuck || self.cannot_apply();
        self.leases.renewals_wait |= is_stuck || late_ms > TICKS_LATE * self.config.tick_ms;
        if is_stuck {
            return;
        }
        // Renewals that could not be heard get the time of an election. If each tick is late, leases expire
        // all the same.
        let (now_ms, election_ms) = (self.now_ms, self.config.election_ms());
        if self.leases.renewals_wait && self.leases.put_off_ms + 2 * election_ms <= now_ms {
            self.leases.renewals_wait = false;
            self.leases.put_off_ms = now_ms;
            self.store.lessor().put_off(now_ms + election_ms);
            self.call_off_revocations();
        }
        let expired = self.store.lessor().expired(now_ms, REVOKE_BATCH);
        self.propose_as_leader(expired.into_iter().map(|id| LeaseRevokeRequest { id }));
        loop {
            let checkpoints = self.store.lessor().due_checkpoints(now_ms);
            if checkpoints.is_empty() {
                break;
            }
            self.propose_as_leader([LeaseCheckpointRequest { checkpoints }]);
        }
    }

    /// Proposes a lease's checkpoint of 0: it was renewed, and the time left on the log is void. The token
    /// comes back with the proposal's result.
    pub fn clear_checkpoint(&mut self, id: i64, token: T) {
        let checkpoints = vec![LeaseCheckpoint {
            id,
            remaining_ttl: 0,
        }];
        self.propose_own(&LeaseCheckpointRequest { checkpoints }, Some(token));
    }
}
