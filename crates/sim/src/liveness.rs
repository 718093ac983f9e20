//! Checks that the cluster makes progress under load while at most one member has a fault.
//!
//! - A member that was away gets back to where the others are, however much is written meanwhile.
//! - The cluster takes writes while one member's disk hangs or is full, be it the leader's.
//! - A lease that is renewed in good time lives on meanwhile.
//!
//! Catching up and writing each have a deadline, which does not hold during the random faults before.

use crate::client::Asker;
use crate::cluster::{Cluster, Event};
use crate::history::{Asked, OpId, Outcome};
use crate::machine::{Token, Work};
use crate::model::{Op, Request};
use crate::network::Slot;
use crate::oracle::{Violation, ensure};
use crate::scenario::{MemberFault, TICK_MS};

/// The oracle's name.
const NAME: &str = "endurance";
/// Time in which members get back, beside the elections that it may take, in microseconds.
const BACK_US: u64 = 30_000_000;
/// Time in which each member must have taken a write, likewise.
const WRITE_US: u64 = 6_000_000;
/// Elections that either may take.
const ELECTIONS: u64 = 10;
/// How long a member is away, in microseconds.
const ABSENCE_US: u64 = 3_000_000;
/// Voters that are needed to do without one of them.
const VOTERS_MIN: usize = 3;
/// Time to live of the lease that is renewed, in seconds.
const TTL_S: i64 = 3;
/// Pause between two renewals, in microseconds.
const RENEWAL_US: u64 = 250_000;

impl Cluster {
    /// Ends the random faults and checks that all members catch up. Then gives one member the scenario's fault,
    /// checks that the others go on meanwhile, and that all catch up again.
    pub(crate) fn check_liveness(&mut self) -> Result<(), Violation> {
        self.end_trouble();
        self.check_members_catch_up("after the trouble")?;
        let Some(member_fault) = self.scenario.member_fault else {
            return Ok(());
        };
        // The view is let go at once: it holds a file open that its member needs when it starts.
        let voters = self
            .newest_view()
            .map_or(0, |view| view.membership.voters().count());
        if voters < VOTERS_MIN {
            return Ok(());
        }
        let members = self.members();
        let victim = Some(self.victim()).filter(|slot| members.contains(slot));
        let victim = victim.unwrap_or(members[0]);
        let now_us = self.now_us();
        self.trace
            .event(now_us, format_args!("{member_fault:?} at {victim}"));
        match member_fault {
            MemberFault::Absence => {
                self.die(victim);
                self.pass(ABSENCE_US)?;
                self.schedule.after(0, Event::Boot(victim));
            }
            MemberFault::HungLog => {
                self.machines[victim].log_hangs_until_us = u64::MAX;
                self.check_progress_without(victim)?;
            }
            MemberFault::FullDisk => {
                self.machines[victim].fill_disk(0);
                self.check_progress_without(victim)?;
            }
        }
        self.end_trouble();
        self.check_members_catch_up("after a member's fault")
    }

    fn limit_us(&self, limit_us: u64) -> u64 {
        limit_us + ELECTIONS * u64::from(self.scenario.election_ticks) * TICK_MS * 1_000
    }

    /// Waits until every member has applied what is committed now.
    fn check_members_catch_up(&mut self, when: &str) -> Result<(), Violation> {
        let goal = self.ledger.last();
        let deadline_us = self.now_us() + self.limit_us(BACK_US);
        loop {
            self.end_removed();
            let behind = |slot: &Slot| {
                let process = self.machines[*slot].process.as_ref();
                process.is_none_or(|process| process.replica.status().applied < goal)
            };
            let members = self.members();
            let behind: Vec<Slot> = members.iter().copied().filter(behind).collect();
            if behind.is_empty() && !members.is_empty() {
                return Ok(());
            }
            ensure!(
                self.now_us() < deadline_us,
                NAME,
                "{when}, members {behind:?} do not get back to index {goal}"
            );
            self.pass(50_000)?;
        }
    }

    /// All but the victim take writes, and a lease that is renewed through them lives.
    fn check_progress_without(&mut self, victim: Slot) -> Result<(), Violation> {
        let members = self.members();
        let others: Vec<Slot> = members.into_iter().filter(|slot| *slot != victim).collect();
        let lease = 1 << 41;
        let began_us = self.now_us();
        let grant = Request::Grant {
            id: lease,
            ttl_s: TTL_S,
        };
        let granted = self.ask_write(others[0], grant);
        let mut writes: Vec<(Slot, OpId)> = Vec::new();
        let mut asked_us = began_us;
        let lease_us = began_us + 3 * TTL_S as u64 * 1_000_000;
        while !writes.is_empty() || self.now_us() < lease_us {
            // Again and again: the first writes may be done before the victim notices its fault.
            if writes.is_empty() {
                asked_us = self.now_us();
                writes.extend(others.iter().map(|slot| (*slot, self.ask_put(*slot))));
            }
            self.renew_through(&others, lease);
            self.pass(RENEWAL_US)?;
            // A removal from the time of the trouble may be committed only now. The removed member takes no
            // write, and the others may need the victim for their quorum.
            let present = self.members();
            if others.iter().any(|slot| !present.contains(slot)) {
                return Ok(());
            }
            for (slot, operation) in std::mem::take(&mut writes) {
                match self.history.operations()[operation].outcome {
                    Outcome::Written(_) => {}
                    _ if self.history.has_returned(operation) => {
                        let operation = self.ask_put(slot);
                        writes.push((slot, operation));
                    }
                    _ => writes.push((slot, operation)),
                }
            }
            ensure!(
                writes.is_empty() || self.now_us() < asked_us + self.limit_us(WRITE_US),
                NAME,
                "members {writes:?} take no write, though nothing is wrong but the disk of {victim}"
            );
        }
        let is_granted = matches!(
            self.history.operations()[granted].outcome,
            Outcome::Written(_)
        );
        let is_revoked = self
            .requests
            .iter()
            .any(|(_, it)| *it == Request::Revoke(lease));
        ensure!(
            !(is_granted && is_revoked),
            NAME,
            "a lease of {TTL_S} s that was renewed all the time is gone, though nothing is wrong but \
             the disk of {victim}"
        );
        Ok(())
    }

    fn ask_write(&mut self, slot: Slot, request: Request) -> OpId {
        self.next_request += 1;
        let asked = Asked::Write(self.next_request, request);
        self.ask(Asker::Probe, slot, asked)
    }

    fn ask_put(&mut self, slot: Slot) -> OpId {
        let put = Op::Put {
            key: format!("probe{slot}").into_bytes(),
            value: b"all the same".to_vec(),
            lease: 0,
        };
        self.ask_write(slot, Request::One(put))
    }

    /// One of the members passes a renewal on to the leader that it knows.
    fn renew_through(&mut self, members: &[Slot], lease: i64) {
        let at = *self.random.pick(members);
        let leader = self.machines[at].process.as_ref();
        let leader = leader.map_or(0, |process| process.consensus.status().leader);
        if let Some(leader) = self.slot_of(leader)
            && self.machines[leader].process.is_some()
        {
            let there_us = self.scenario.fair.distance_us + self.random.around(500);
            let renewal = Work::KeepAlive(Token::Renewal(lease));
            self.later(leader, there_us, renewal);
        }
    }
}
