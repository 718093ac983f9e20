//! The host of consensus and replica: when each has a round, and when its outputs take effect.
//!
//! The rounds are those that the server runs. A round is computed at once, but the seed cuts its outputs in
//! two, and the second part takes effect later. So the other machine, the stages and the clients see each
//! state that they could see while a thread is in the middle of a round.

use crate::cluster::Cluster;
use crate::machine::{Input, ProcessId, Token, Work};
use crate::network::Slot;
use crate::oracle::{Violation, ensure};
use crate::sabotage::Sabotage;
use quorate_node::{Consensus, Error, Host, Machine, Replica, SnapshotFate, consensus, replica};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// What rounding may take from a wait.
const CLOCK_US: u64 = 2;
/// Most rounds in a row that have neither input nor output and leave another one due at once.
const IDLE_ROUNDS_MAX: u32 = 20;
/// Pause before a replica that applies a long entry is looked at again.
const APPLYING_US: u64 = 20_000;

/// One of a member's two machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Consensus,
    Replica,
}

pub enum Output {
    Consensus(consensus::Output<Token>),
    Replica(replica::Output<Token>),
    /// Whether raft had a use for the database that this process has sent to this member.
    SnapshotAnswer {
        from: ProcessId,
        to: u64,
        is_taken: bool,
    },
}

/// The thread that runs the rounds of one machine.
#[derive(Default)]
pub struct Thread {
    now_us: u64,
    pub inputs: VecDeque<Input>,
    /// The outputs of the present round that have not taken effect.
    pub outputs: VecDeque<Output>,
    pub progress: Arc<Progress>,
    /// Whether a round is scheduled or under way.
    is_busy: bool,
    /// The earliest timer that is scheduled, in the simulation's time.
    timer_us: Option<u64>,
    idle_rounds: u32,
}

/// Counts a thread's outputs, so that watchers get each message at its place among them.
#[derive(Default)]
pub struct Progress {
    pub produced: AtomicU64,
    pub handed_out: AtomicU64,
}

impl Thread {
    fn produce(&mut self, output: Output) {
        self.progress.produced.fetch_add(1, Ordering::Relaxed);
        self.outputs.push_back(output);
    }

    /// The processes that wait for the answer to a database, each with the member that it was sent to.
    pub fn senders(&self) -> impl Iterator<Item = (ProcessId, u64)> {
        let answered = self.outputs.iter().filter_map(|output| match output {
            Output::SnapshotAnswer { from, to, .. } => Some((*from, *to)),
            _ => None,
        });
        self.inputs.iter().filter_map(Input::sender).chain(answered)
    }

    /// Whether the round has done more than to repeat the replica's status.
    fn has_worked(&self) -> bool {
        let is_status = |output| matches!(output, &Output::Replica(replica::Output::Status(_)));
        !self.outputs.iter().all(is_status)
    }
}

impl Host<Consensus<Token>> for Thread {
    fn now(&self) -> Duration {
        Duration::from_micros(self.now_us)
    }

    fn deliver(&mut self, consensus: &mut Consensus<Token>) -> Result<bool, Error> {
        match self.inputs.pop_front() {
            None => return Ok(false),
            Some(Input::Consensus(input)) => consensus.take(input)?,
            Some(Input::Transfer(to)) => consensus.transfer_leader(to, Token::Operator),
            Some(Input::TransferBeforeStop) => consensus.transfer_before_stop(Token::Operator),
            Some(Input::Snapshot(snapshot, from)) => {
                let to = snapshot.0.to;
                let fate = consensus.step_snapshot(snapshot.0, snapshot.1)?;
                let is_taken = !matches!(fate, SnapshotFate::Busy(_));
                self.produce(Output::SnapshotAnswer { from, to, is_taken });
            }
            Some(_) => unreachable!("the replica's thread gets it"),
        }
        Ok(true)
    }

    fn carry_out(&mut self, output: consensus::Output<Token>) {
        self.produce(Output::Consensus(output));
    }
}

impl Host<Replica<Token>> for Thread {
    fn now(&self) -> Duration {
        Duration::from_micros(self.now_us)
    }

    fn deliver(&mut self, replica: &mut Replica<Token>) -> Result<bool, Error> {
        match self.inputs.pop_front() {
            None => return Ok(false),
            Some(Input::Replica(input)) => replica.take(input)?,
            Some(Input::Change(change)) => replica.change_membership(&change, Token::Operator),
            Some(_) => unreachable!("it is for consensus, or was served before the round"),
        }
        Ok(true)
    }

    fn carry_out(&mut self, output: replica::Output<Token>) {
        self.produce(Output::Replica(output));
    }
}

impl Cluster {
    pub(crate) fn thread(&mut self, slot: Slot, part: Part) -> &mut Thread {
        &mut self.machines[slot].running().threads[part as usize]
    }

    pub(crate) fn take_input(&mut self, slot: Slot, input: Input) {
        let part = input.part();
        self.thread(slot, part).inputs.push_back(input);
        self.wake(slot, part);
    }

    /// Lets a round begin soon.
    pub(crate) fn wake(&mut self, slot: Slot, part: Part) {
        if !std::mem::replace(&mut self.thread(slot, part).is_busy, true) {
            let delay_us = self.random.around(self.scenario.tempo.loop_us);
            self.later(slot, delay_us, Work::Round(part));
        }
    }

    pub(crate) fn timer(&mut self, slot: Slot, part: Part) {
        let now_us = self.now_us();
        let thread = self.thread(slot, part);
        if thread.timer_us.take_if(|at_us| *at_us <= now_us).is_some() && !thread.is_busy {
            self.wake_when_due(slot, part);
        }
    }

    /// The simulation's time until a round is due; `None` for never.
    fn time_to_round(&mut self, slot: Slot, part: Part) -> Option<u64> {
        let now_us = self.now_us();
        let machine = &mut self.machines[slot];
        let due_us = 1000
            * match part {
                Part::Consensus => machine.running().consensus.due_ms()?,
                Part::Replica => machine.running().replica.due_ms()?,
            };
        Some(match due_us <= machine.clock.latest_micros(now_us) {
            true => 0,
            false => {
                machine
                    .clock
                    .real_micros(due_us - machine.clock.micros(now_us))
                    + CLOCK_US
            }
        })
    }

    fn wake_when_due(&mut self, slot: Slot, part: Part) {
        match self.time_to_round(slot, part) {
            None => {}
            Some(0) => self.wake(slot, part),
            Some(delay_us) => {
                let at_us = self.now_us() + delay_us;
                let timer_us = &mut self.thread(slot, part).timer_us;
                if timer_us.is_none_or(|earlier_us| at_us + CLOCK_US < earlier_us) {
                    *timer_us = Some(at_us);
                    self.later(slot, delay_us, Work::Timer(part));
                }
            }
        }
    }

    pub(crate) fn round(&mut self, slot: Slot, part: Part) -> Result<(), Violation> {
        let had_input = !self.thread(slot, part).inputs.is_empty();
        if let Err(error) = self.compute_round(slot, part) {
            return self.failed(slot, &error);
        }
        // A machine that wakes up for nothing, again and again, takes a processor from those that work.
        let is_idle = !had_input
            && !self.thread(slot, part).has_worked()
            && self.time_to_round(slot, part) == Some(0);
        let thread = self.thread(slot, part);
        thread.idle_rounds = if is_idle { thread.idle_rounds + 1 } else { 0 };
        ensure!(
            thread.idle_rounds <= IDLE_ROUNDS_MAX,
            "idleness",
            "{part:?} of member {slot} has round after round without doing anything"
        );
        let mut outputs = std::mem::take(&mut thread.outputs);
        self.observe(slot, &outputs)?;
        self.plant_bug(slot, &mut outputs);
        let count = outputs.len() as u64;
        self.thread(slot, part).outputs = outputs;
        let delay_us = self.random.around(self.scenario.tempo.publish_us);
        if delay_us == 0 && !self.is_applying(slot, part) {
            return self.hand_out_rest(slot, part);
        }
        let first_part = self.random.below(count + 1);
        self.hand_out(slot, part, first_part)?;
        self.later(slot, delay_us, Work::HandOut(part));
        Ok(())
    }

    /// Serves the watchers' calls among the inputs, and runs a round on the others. Its outputs wait for
    /// [`Cluster::hand_out`].
    fn compute_round(&mut self, slot: Slot, part: Part) -> Result<(), Error> {
        let now_us = self.machines[slot].clock.latest_micros(self.now_us());
        self.thread(slot, part).now_us = now_us;
        for _ in 0..self.thread(slot, part).inputs.len() {
            let inputs = &mut self.thread(slot, part).inputs;
            match inputs.pop_front() {
                Some(Input::Watch(call)) => self.serve_watch(slot, call),
                other => inputs.extend(other),
            }
        }
        let process = self.machines[slot].running();
        let thread = &mut process.threads[part as usize];
        match part {
            Part::Consensus => process.consensus.round(thread),
            Part::Replica => process.replica.round(thread),
        }
    }

    /// Gives a replica that sleeps without a timer a round. It must find nothing to do.
    pub(crate) fn check_sleep(&mut self, slot: Slot) -> Result<(), Violation> {
        let part = Part::Replica;
        if self.thread(slot, part).is_busy || self.time_to_round(slot, part).is_some() {
            return Ok(());
        }
        let rests = self.compute_round(slot, part).is_ok() && !self.thread(slot, part).has_worked();
        ensure!(
            rests,
            "wake-ups",
            "the replica of member {slot} sleeps though it has work"
        );
        self.hand_out(slot, part, u64::MAX)
    }

    fn is_applying(&self, slot: Slot, part: Part) -> bool {
        part == Part::Replica && self.machines[slot].applies_until_us > self.now_us()
    }

    fn hand_out(&mut self, slot: Slot, part: Part, count: u64) -> Result<(), Violation> {
        for _ in 0..count {
            let thread = self.thread(slot, part);
            let Some(output) = thread.outputs.pop_front() else {
                break;
            };
            thread.progress.handed_out.fetch_add(1, Ordering::Relaxed);
            self.carry_out(slot, output)?;
        }
        if part == Part::Replica {
            self.wake_watchers(slot);
        }
        Ok(())
    }

    /// Ends a round: the next one may come, or the power goes at a bad moment.
    pub(crate) fn hand_out_rest(&mut self, slot: Slot, part: Part) -> Result<(), Violation> {
        if self.is_applying(slot, part) {
            self.later(slot, APPLYING_US, Work::HandOut(part));
            return Ok(());
        }
        self.hand_out(slot, part, u64::MAX)?;
        let looks_again = self.sabotage != Some(Sabotage::LostWakeUp);
        let thread = self.thread(slot, part);
        thread.is_busy = false;
        match looks_again && !thread.inputs.is_empty() {
            true => self.wake(slot, part),
            false => self.wake_when_due(slot, part),
        }
        let risk = std::mem::take(&mut self.machines[slot].running().risk);
        if !self.is_over && self.random.chance(risk) {
            let down_us = self.random.between(200, 20_000);
            self.cut_power(slot, down_us);
        }
        Ok(())
    }
}
