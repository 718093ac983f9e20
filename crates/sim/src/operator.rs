//! Operators who change the membership: at random, or to put a new machine at the address of a lost one.

use crate::cluster::{Cluster, Event};
use crate::machine::{Input, Machine, Work, url_of};
use crate::network::Slot;
use crate::oracle::durable_log::DurableLog;
use crate::troubles::Relief;
use quorate_node::MemberChange;
use quorate_node::store::View;
use quorate_node::store::membership::Member as ClusterMember;
use std::sync::Arc;

/// Machines at most, those of members that were removed among them.
const MACHINES_MAX: usize = 8;
/// Voters that must be there before one of them may be lost.
const VOTERS_MIN: usize = 3;
/// Voters that can do without two of them.
const VOTERS_FOR_TWO: usize = 5;
/// How long a member hears nothing of a replacement, in microseconds.
const OUT_OF_SIGHT_US: u64 = 4_000_000;
/// Mean time between two steps of an operator who replaces a machine, in microseconds.
const STEP_US: u64 = 400_000;

/// A machine that is being replaced.
#[derive(Clone, Copy, Debug)]
pub struct Replacement {
    lost: Slot,
    /// The new one, once the lost one's member is removed.
    new: Option<Slot>,
}

impl Cluster {
    /// The newest view of a running member.
    pub(crate) fn newest_view(&self) -> Option<Arc<View>> {
        let running = self.machines.iter().filter_map(|m| m.process.as_ref());
        let views = running.map(|process| process.replica.view());
        views.max_by_key(|view| view.applied_index).cloned()
    }

    /// A machine is lost with its disk, if the others can do without it.
    pub(crate) fn lose_machine(&mut self, slot: Slot) {
        let id = self.machines[slot].id;
        let Some(view) = self.newest_view() else {
            return;
        };
        let votes = view.membership.voters().any(|member| member.id == id);
        // A member that has not applied the last addition still needs this voter for its quorum.
        let mut running = self.machines.iter().filter_map(|m| m.process.as_ref());
        let is_needed = running.any(|process| {
            let known = &process.replica.view().membership;
            known.get(id).is_some() && known.voters().count() < VOTERS_MIN
        });
        if self.replacement.is_some()
            || !votes
            || is_needed
            || view.membership.voters().count() < VOTERS_MIN
            || self.machines.len() == MACHINES_MAX
        {
            return;
        }
        if self.machines[slot].process.is_some() {
            self.die(slot);
        }
        self.machines[slot].is_lost = true;
        self.replacement = Some(Replacement {
            lost: slot,
            new: None,
        });
        self.schedule.after(STEP_US, Event::Replace);
        if view.membership.voters().count() >= VOTERS_FOR_TWO {
            self.lose_sight(slot);
        }
    }

    /// One of the others hears nothing of the replacement, but reaches the new machine.
    fn lose_sight(&mut self, lost: Slot) {
        let there = self.machines.len();
        let away = self.random.below(there as u64) as Slot;
        if away != lost {
            for other in (0..there).filter(|other| *other != away) {
                self.network.cut(away, other);
                self.network.cut(other, away);
            }
            self.relief_after(OUT_OF_SIGHT_US, Relief::Heal);
        }
    }

    /// The next step: the lost one's member is removed, then the new one's is added, which starts it.
    pub(crate) fn go_on_replacing(&mut self) {
        let Some(Replacement { lost, new }) = self.replacement else {
            return;
        };
        let delay_us = self.random.around(STEP_US);
        self.schedule.after(delay_us, Event::Replace);
        let Some(view) = self.newest_view() else {
            return;
        };
        let lost_id = self.machines[lost].id;
        let change = match new {
            _ if view.membership.get(lost_id).is_some() => MemberChange::Remove(lost_id),
            Some(new) if view.membership.get(self.machines[new].id).is_some() => {
                self.replacement = None;
                return;
            }
            Some(new) => self.addition_of(new, false),
            None if !view.membership.is_removed(lost_id) => return, // it has not heard of it yet
            None => {
                let slot = self.machines.len();
                let machine = Machine::replacing(slot, &self.machines[lost], &mut self.random);
                self.add_machine(machine);
                let new = Some(slot);
                self.replacement = Some(Replacement { lost, new });
                self.addition_of(slot, false)
            }
        };
        let running = (0..self.machines.len()).filter(|slot| self.machines[*slot].is_awake());
        let running: Vec<Slot> = running.collect();
        if !running.is_empty() {
            let at = *self.random.pick(&running);
            self.ask_for_change(at, change);
        }
    }

    fn add_machine(&mut self, machine: Machine) {
        self.machines.push(machine);
        self.durable.push(DurableLog::default());
    }

    fn addition_of(&self, slot: Slot, is_learner: bool) -> MemberChange {
        let machine = &self.machines[slot];
        MemberChange::Add(ClusterMember {
            id: machine.id,
            peer_urls: vec![url_of(machine.address)],
            is_learner,
            ..Default::default()
        })
    }

    fn ask_for_change(&mut self, at: Slot, change: MemberChange) {
        let now_us = self.now_us();
        self.trace.event(
            now_us,
            format_args!("{at} is to make the change {change:?}"),
        );
        self.later(at, 0, Work::Input(Input::Change(Box::new(change))));
    }

    /// An operator changes the membership, in a way that leaves a cluster.
    pub(crate) fn change_members(&mut self, at: Slot) {
        let Some(process) = &self.machines[at].process else {
            return;
        };
        let members = process.replica.view().membership.clone();
        let ids: Vec<(u64, bool)> = members.iter().map(|m| (m.id, m.is_learner)).collect();
        if ids.is_empty() {
            return; // it knows of nobody yet
        }
        let learner = ids.iter().find(|(_, learns)| *learns).map(|(id, _)| *id);
        let voters = ids.iter().filter(|(_, learns)| !learns).count();
        let (some, _) = *self.random.pick(&ids);
        let change = match (self.random.below(10), learner) {
            (0..=4, Some(learner)) => MemberChange::Promote(learner),
            (0..=5, _) if voters < 5 && self.machines.len() < MACHINES_MAX => {
                let slot = self.machines.len();
                let mut machine = Machine::new(slot, &mut self.random);
                machine.joins = true;
                machine.added = false;
                self.add_machine(machine);
                let is_learner = self.random.chance(500);
                self.addition_of(slot, is_learner)
            }
            (0..=8, _) if voters > 1 => MemberChange::Remove(some),
            _ => MemberChange::Update {
                id: some,
                peer_urls: vec!["http://elsewhere:2380".into()],
            },
        };
        self.ask_for_change(at, change);
    }
}
