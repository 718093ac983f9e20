//! Leases: keys that live as long as somebody renews them.
//!
//! Grants, revocations and checkpoints come through the log and are the same on every member. Only
//! the leader, which etcd calls the leases' primary, expires leases: it proposes the revocation of
//! those that are due. Time is an argument, in milliseconds of any steady clock.
//!
//! Invariants: `keys` of a lease and `holder` mirror each other; a due time in the queue that is
//! not the lease's own is stale and skipped; a member that is not primary has no due times.
//! Source: etcd's lease package (minimum TTL, retry interval, checkpoints).

use crate::Error;
use crate::buckets::{BucketId, Edits};
use prost::Message;
use quorate_api as api;
use quorate_api::etcdserverpb::LeaseCheckpoint;
use quorate_api::leasepb;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, HashMap};
use std::ops::Bound;
use std::sync::Arc;

/// Largest TTL that is granted, in seconds.
pub const MAX_TTL_S: i64 = 9_000_000_000;
/// A revocation that was proposed and has not come is proposed again after this time.
const REVOKE_RETRY_MS: u64 = 3_000;
/// Most checkpoints in one proposal.
const CHECKPOINT_BATCH: usize = 1_000;

/// What the lessor is told once.
#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// A grant below it gets it, in seconds.
    pub min_ttl_s: i64,
    /// How often the remaining time of a long lease is put on the log, in milliseconds; `None`
    /// where the feature is off.
    pub checkpoint_interval_ms: Option<u64>,
}

struct Lease {
    ttl_s: i64,
    /// Seconds that were left at the last checkpoint; 0: none, the whole TTL.
    remaining_s: i64,
    /// When it is due; `None` where this member is not primary.
    due_ms: Option<u64>,
    /// When its revocation may be proposed (again). It is `due_ms` until it was proposed.
    propose_ms: u64,
    /// When its next checkpoint is due.
    checkpoint_ms: Option<u64>,
    keys: BTreeSet<Arc<[u8]>>,
}

impl Lease {
    fn left_s(&self) -> i64 {
        if self.remaining_s > 0 {
            self.remaining_s
        } else {
            self.ttl_s
        }
    }
}

/// What a lease is, for TimeToLive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Info {
    /// As granted, in seconds.
    pub ttl_s: i64,
    /// Until it is due, in milliseconds (0 when it is overdue); `None` where this member is not
    /// primary.
    pub remaining_ms: Option<u64>,
}

/// When a lease is due. Those due first sort before the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Due {
    /// On the clock that the lessor is told; `u64::MAX` where this member is not primary.
    pub at_ms: u64,
    /// The lease.
    pub id: i64,
}

/// What became of a keep-alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Renewal {
    /// Renewed.
    Renewed {
        /// As granted, in seconds.
        ttl_s: i64,
        /// Whether the log has a remaining time, which the next primary would go by. The client may hear
        /// of the renewal only once a checkpoint of 0 is applied.
        clear_checkpoint: bool,
    },
    /// There is none.
    NotFound,
    /// This member is not primary.
    NotPrimary,
    /// It is due and its revocation on its way: the answer is "not found" once that is applied.
    Expiring,
}

/// All leases of the store.
pub struct Lessor {
    config: Config,
    primary: bool,
    /// In order, so that it can be told in parts.
    leases: BTreeMap<i64, Lease>,
    holder: HashMap<Arc<[u8]>, i64>,
    due: BinaryHeap<Reverse<(u64, i64)>>,
    checkpoints: BinaryHeap<Reverse<(u64, i64)>>,
}

impl Lessor {
    /// No leases; not primary.
    pub fn new(config: Config) -> Lessor {
        Lessor {
            config,
            primary: false,
            leases: BTreeMap::new(),
            holder: HashMap::new(),
            due: BinaryHeap::new(),
            checkpoints: BinaryHeap::new(),
        }
    }

    /// Takes in a lease from the file.
    pub fn restore(&mut self, key: &[u8], value: &[u8]) -> Result<(), Error> {
        let stored = leasepb::Lease::decode(value)
            .map_err(|e| Error::corrupt("lease", key, e.to_string()))?;
        if key != stored.id.to_be_bytes() {
            return Err(Error::corrupt("lease", key, "the lease has another id"));
        }
        self.leases.insert(
            stored.id,
            Lease {
                ttl_s: stored.ttl.max(self.config.min_ttl_s),
                remaining_s: stored.remaining_ttl,
                due_ms: None,
                propose_ms: 0,
                checkpoint_ms: None,
                keys: BTreeSet::new(),
            },
        );
        Ok(())
    }

    /// Whether there is such a lease.
    pub fn exists(&self, id: i64) -> bool {
        self.leases.contains_key(&id)
    }

    /// Number of leases.
    pub fn len(&self) -> usize {
        self.leases.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.leases.is_empty()
    }

    /// Whether this member is primary.
    pub fn is_primary(&self) -> bool {
        self.primary
    }

    /// Grants a lease; its TTL in seconds, which may be longer than asked.
    pub fn grant(
        &mut self,
        id: i64,
        ttl_s: i64,
        now_ms: u64,
        edits: &mut Edits,
    ) -> Result<i64, api::Error> {
        if id == 0 {
            return Err(api::Error::LeaseNotFound);
        }
        if ttl_s > MAX_TTL_S {
            return Err(api::Error::LeaseTTLTooLarge);
        }
        if self.exists(id) {
            return Err(api::Error::LeaseExist);
        }
        let ttl_s = ttl_s.max(self.config.min_ttl_s);
        let lease = Lease {
            ttl_s,
            remaining_s: 0,
            due_ms: None,
            propose_ms: 0,
            checkpoint_ms: None,
            keys: BTreeSet::new(),
        };
        persist(id, &lease, edits);
        self.leases.insert(id, lease);
        if self.primary {
            self.refresh(id, ttl_s, now_ms);
            self.schedule_checkpoint(id, now_ms);
        }
        Ok(ttl_s)
    }

    /// Takes a lease away; its keys, ascending, which the caller deletes.
    pub fn revoke(&mut self, id: i64, edits: &mut Edits) -> Option<Vec<Arc<[u8]>>> {
        let lease = self.leases.remove(&id)?;
        edits.delete(BucketId::Lease, &id.to_be_bytes());
        for key in &lease.keys {
            self.holder.remove(key);
        }
        Some(lease.keys.into_iter().collect())
    }

    /// Applies checkpoints; an unknown lease's is ignored. `persist`: the cluster is on 3.6 or
    /// later, where they are stored.
    pub fn checkpoint(
        &mut self,
        checkpoints: &[LeaseCheckpoint],
        store: bool,
        now_ms: u64,
        edits: &mut Edits,
    ) {
        for checkpoint in checkpoints {
            if let Some(lease) = self.leases.get_mut(&checkpoint.id) {
                lease.remaining_s = checkpoint.remaining_ttl;
                if store {
                    persist(checkpoint.id, lease, edits);
                }
                if self.primary {
                    self.schedule_checkpoint(checkpoint.id, now_ms);
                }
            }
        }
    }

    /// The lease that holds a key; 0 for none.
    pub fn holder(&self, key: &[u8]) -> i64 {
        self.holder.get(key).copied().unwrap_or(0)
    }

    /// Hangs a key on a lease that exists, taking it off another.
    pub fn attach(&mut self, id: i64, key: &[u8]) {
        let lease = self
            .leases
            .get_mut(&id)
            .expect("the lease of a put was looked up before");
        let key: Arc<[u8]> = key.into();
        lease.keys.insert(key.clone());
        if let Some(before) = self.holder.insert(key.clone(), id)
            && before != id
            && let Some(lease) = self.leases.get_mut(&before)
        {
            lease.keys.remove(&key);
        }
    }

    /// Takes a key off its lease, if it is on one.
    pub fn detach(&mut self, key: &[u8]) {
        if let Some(id) = self.holder.remove(key)
            && let Some(lease) = self.leases.get_mut(&id)
        {
            lease.keys.remove(key);
        }
    }

    /// Becomes primary: every lease gets its whole (or checkpointed) time, and `extend_ms` more,
    /// since the clients could not renew while there was no primary.
    pub fn promote(&mut self, now_ms: u64, extend_ms: u64) {
        self.primary = true;
        self.due.clear();
        self.checkpoints.clear();
        let all = self.leases.iter();
        let left: Vec<(i64, i64)> = all.map(|(id, lease)| (*id, lease.left_s())).collect();
        for (id, left_s) in left {
            self.refresh(id, left_s, now_ms + extend_ms);
            self.schedule_checkpoint(id, now_ms);
        }
    }

    /// Puts off what is due before `until_ms`, unless its revocation was proposed: for a primary that
    /// could hear no renewals for a while.
    pub fn put_off(&mut self, until_ms: u64) {
        for (id, lease) in &mut self.leases {
            if lease
                .due_ms
                .is_some_and(|due| due < until_ms && due == lease.propose_ms)
            {
                lease.due_ms = Some(until_ms);
                lease.propose_ms = until_ms;
                self.due.push(Reverse((until_ms, *id)));
            }
        }
    }

    /// Is no longer primary: nothing is due here.
    pub fn demote(&mut self) {
        self.primary = false;
        self.due.clear();
        self.checkpoints.clear();
        for lease in self.leases.values_mut() {
            lease.due_ms = None;
        }
    }

    /// Renews a lease. A request that arrived before the lease expired is accepted even if the member handles
    /// it later, unless the revocation was already proposed. The new TTL counts from `now_ms`, since the client
    /// counts from the answer.
    pub fn renew(&mut self, id: i64, arrived_ms: u64, now_ms: u64) -> Renewal {
        if !self.primary {
            return Renewal::NotPrimary;
        }
        let Some(lease) = self.leases.get(&id) else {
            return Renewal::NotFound;
        };
        let is_over = |due| due <= arrived_ms || lease.propose_ms != due;
        if lease.due_ms.is_some_and(is_over) {
            return Renewal::Expiring;
        }
        let clear_checkpoint =
            self.config.checkpoint_interval_ms.is_some() && lease.remaining_s > 0;
        let ttl_s = lease.ttl_s;
        self.refresh(id, ttl_s, now_ms);
        Renewal::Renewed {
            ttl_s,
            clear_checkpoint,
        }
    }

    /// What is known of a lease, but for its keys.
    pub fn info(&self, id: i64, now_ms: u64) -> Option<Info> {
        let lease = self.leases.get(&id)?;
        Some(Info {
            ttl_s: lease.ttl_s,
            remaining_ms: lease.due_ms.map(|due| due.saturating_sub(now_ms)),
        })
    }

    /// The first `most` keys on a lease behind the key `behind`, ascending; `None` where there is no such
    /// lease.
    pub fn keys(&self, id: i64, behind: Option<&[u8]>, most: usize) -> Option<Vec<Arc<[u8]>>> {
        let lease = self.leases.get(&id)?;
        let from = behind.map_or(Bound::Unbounded, Bound::Excluded);
        let keys = lease.keys.range::<[u8], _>((from, Bound::Unbounded));
        Some(keys.take(most).cloned().collect())
    }

    /// All ids, ascending.
    pub fn ids(&self) -> Vec<i64> {
        self.leases.keys().copied().collect()
    }

    /// The first `most` leases behind the id `behind`, ascending, each with when it is due.
    pub fn due_times(&self, behind: Option<i64>, most: usize) -> Vec<Due> {
        let from = behind.map_or(Bound::Unbounded, Bound::Excluded);
        let leases = self.leases.range((from, Bound::Unbounded)).take(most);
        let due = leases.map(|(id, lease)| Due {
            at_ms: lease.due_ms.unwrap_or(u64::MAX),
            id: *id,
        });
        due.collect()
    }

    /// When something here is to be done next; `None` for never.
    pub fn next_due_ms(&self) -> Option<u64> {
        let due = self.due.peek().map(|Reverse((at, _))| *at);
        let checkpoint = self.checkpoints.peek().map(|Reverse((at, _))| *at);
        [due, checkpoint].into_iter().flatten().min()
    }

    /// Up to `most` leases that are due and whose revocation is to be proposed now.
    pub fn expired(&mut self, now_ms: u64, most: usize) -> Vec<i64> {
        let mut expired = Vec::new();
        while expired.len() < most {
            let Some(&Reverse((at, id))) = self.due.peek() else {
                break;
            };
            if at > now_ms {
                break;
            }
            self.due.pop();
            let Some(lease) = self.leases.get_mut(&id) else {
                continue;
            };
            if lease.propose_ms != at {
                continue; // renewed since, or queued twice
            }
            lease.propose_ms = now_ms + REVOKE_RETRY_MS;
            self.due.push(Reverse((lease.propose_ms, id)));
            expired.push(id);
        }
        expired
    }

    /// Up to a batch of checkpoints that are to be proposed now.
    pub fn due_checkpoints(&mut self, now_ms: u64) -> Vec<LeaseCheckpoint> {
        let mut due = Vec::new();
        while due.len() < CHECKPOINT_BATCH {
            let Some(&Reverse((at, id))) = self.checkpoints.peek() else {
                break;
            };
            if at > now_ms {
                break;
            }
            self.checkpoints.pop();
            let Some(lease) = self.leases.get_mut(&id) else {
                continue;
            };
            if lease.checkpoint_ms != Some(at) {
                continue; // another one took its place
            }
            lease.checkpoint_ms = None;
            let Some(left_ms) = lease.due_ms.and_then(|at| at.checked_sub(now_ms)) else {
                continue;
            };
            let remaining_ttl = left_ms.div_ceil(1000) as i64;
            if left_ms > 0 && remaining_ttl < lease.ttl_s {
                due.push(LeaseCheckpoint { id, remaining_ttl });
            }
        }
        due
    }

    fn refresh(&mut self, id: i64, left_s: i64, now_ms: u64) {
        let lease = self
            .leases
            .get_mut(&id)
            .expect("only a lease that exists is refreshed");
        let due = now_ms.saturating_add((left_s as u64).saturating_mul(1000));
        lease.due_ms = Some(due);
        lease.propose_ms = due;
        self.due.push(Reverse((due, id)));
        // A lease that is renewed often leaves stale entries behind: sweep before they outweigh.
        if self.due.len() > 64 + 4 * self.leases.len() {
            let leases = &self.leases;
            self.due
                .retain(|Reverse((at, id))| leases.get(id).is_some_and(|l| l.propose_ms == *at));
        }
    }

    fn schedule_checkpoint(&mut self, id: i64, now_ms: u64) {
        let Some(interval) = self.config.checkpoint_interval_ms else {
            return;
        };
        if let Some(lease) = self.leases.get_mut(&id)
            && lease.left_s() > (interval / 1000) as i64
        {
            // It takes the place of one that was scheduled before.
            lease.checkpoint_ms = Some(now_ms + interval);
            self.checkpoints.push(Reverse((now_ms + interval, id)));
            if self.checkpoints.len() > 64 + 4 * self.leases.len() {
                let leases = &self.leases;
                self.checkpoints.retain(|Reverse((at, id))| {
                    leases.get(id).is_some_and(|l| l.checkpoint_ms == Some(*at))
                });
            }
        }
    }
}

fn persist(id: i64, lease: &Lease, edits: &mut Edits) {
    let stored = leasepb::Lease {
        id,
        ttl: lease.ttl_s,
        remaining_ttl: lease.remaining_s,
    };
    edits.put(BucketId::Lease, &id.to_be_bytes(), &stored.encode_to_vec());
}

#[cfg(test)]
mod tests;
