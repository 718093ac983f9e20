//! Steps of a machine's process, and the stages that run beside consensus and replica.

use crate::cluster::Cluster;
use crate::machine::{End, Input, Work};
use crate::network::Slot;
use crate::oracle::Violation;
use quorate_node::{Error, LogDone, LogJob, consensus};

/// Pause before a write that found no space is tried again, in microseconds.
const FULL_RETRY_US: u64 = 300_000;
/// Pause before a log's disk that hangs is looked at again, in microseconds.
const HANG_US: u64 = 20_000;
/// Steps that wait for a stopped process before messages to it are dropped.
const DEFERRED_MAX: usize = 2_000;

impl Cluster {
    /// Does a step, if its process is still there.
    pub(crate) fn work(&mut self, slot: Slot, life: u64, work: Work) -> Result<(), Violation> {
        let machine = &mut self.machines[slot];
        if machine.life != life || machine.process.is_none() {
            return Ok(());
        }
        if machine.paused {
            let is_message = matches!(
                work,
                Work::Input(Input::Consensus(consensus::Input::Messages(_)))
            );
            if machine.deferred.len() < DEFERRED_MAX || !is_message {
                machine.deferred.push(work);
            }
            return Ok(());
        }
        let now_us = self.now_us();
        self.trace
            .event(now_us, format_args!("{slot} {}", work.name()));
        let snapshot_sender = work.sender();
        let outcome = match work {
            Work::Round(part) => return self.round(slot, part),
            Work::HandOut(part) => return self.hand_out_rest(slot, part),
            Work::Timer(part) => {
                self.timer(slot, part);
                Ok(())
            }
            Work::Input(input) => {
                self.take_input(slot, input);
                Ok(())
            }
            Work::Log => self.run_log(slot),
            Work::LogReturns(done) => {
                match self.machines[slot].log_hangs_until_us > now_us {
                    true => self.later(slot, HANG_US, Work::LogReturns(done)),
                    false => self.log_returns(slot, done),
                }
                Ok(())
            }
            Work::Commit => self.run_commit(slot),
            Work::CommitReturns(result) => {
                self.machines[slot].running().commit_busy = false;
                self.start_commit(slot);
                if let Some(result) = result {
                    self.take_input(slot, Input::Replica(result));
                }
                Ok(())
            }
            Work::Worker(job) => job
                .run()
                .map(|result| self.take_input(slot, Input::Replica(result))),
            Work::SendSnapshot(snapshot) => {
                self.send_snapshot(slot, *snapshot);
                Ok(())
            }
            Work::Receive {
                from,
                message,
                database,
            } => self.receive_snapshot(slot, from, message, &database),
            Work::OpenReceived { from, message } => self.open_received(slot, from, message),
            Work::Serve(operation) => {
                self.serve(slot, operation);
                Ok(())
            }
            Work::KeepAlive(token) => {
                self.serve_keep_alive(slot, token);
                Ok(())
            }
        };
        match outcome {
            Ok(()) => Ok(()),
            Err(error) => {
                // The process ends, and the connection with it.
                if let Some((from, to)) = snapshot_sender {
                    self.report_snapshot_outcome(from, to, false);
                }
                self.failed(slot, &error)
            }
        }
    }

    fn log_returns(&mut self, slot: Slot, done: Vec<LogDone>) {
        let process = self.machines[slot].running();
        process.log_busy = false;
        if done.iter().any(|done| matches!(done, LogDone::Full(_))) {
            self.start_log(slot, FULL_RETRY_US);
        } else if !process.log_jobs.is_empty() {
            self.start_log(slot, 0);
        }
        self.take_input(slot, Input::Consensus(consensus::Input::LogDone(done)));
    }

    pub(crate) fn start_log(&mut self, slot: Slot, delay_us: u64) {
        self.machines[slot].running().log_busy = true;
        let delay_us = delay_us + self.random.below(20);
        self.later(slot, delay_us, Work::Log);
    }

    fn run_log(&mut self, slot: Slot) -> Result<(), Error> {
        let stores_snapshot = |job: &LogJob| match job {
            LogJob::Append(append) => append.snapshot.is_some(),
            _ => false,
        };
        let jobs = &self.machines[slot].running().log_jobs;
        if jobs.iter().any(stores_snapshot)
            && !self.is_over
            && self.random.chance(self.scenario.cut_at_snapshot)
        {
            self.machines[slot].ends_in_call = Some(End::PowerCut);
        }
        self.arm(slot);
        let process = self.machines[slot].running();
        for job in process.log_jobs.drain(..) {
            if let LogJob::Append(append) = &job {
                self.durable[slot].begins(append);
            }
            process.log.push(job);
        }
        let done = process.log.step()?;
        for done in &done {
            if let LogDone::Append(_) = done {
                self.durable[slot].ends();
            }
        }
        if !process.log.has_waiting()
            && let Some(order) = process.log.next_segment()
        {
            process.log.offer_segment(order.prepare())?;
        }
        self.disarm(slot)?;
        let delay_us = self.random.around(self.scenario.tempo.append_us);
        let delay_us = delay_us * self.machines[slot].disk_factor;
        self.later(slot, delay_us, Work::LogReturns(done));
        Ok(())
    }

    pub(crate) fn start_commit(&mut self, slot: Slot) {
        let process = self.machines[slot].running();
        if !process.commit_busy && !process.commit_jobs.is_empty() {
            process.commit_busy = true;
            self.later(slot, 0, Work::Commit);
        }
    }

    /// The commit stage does the oldest of its jobs.
    fn run_commit(&mut self, slot: Slot) -> Result<(), Error> {
        self.arm(slot);
        let process = self.machines[slot].running();
        let job = process
            .commit_jobs
            .pop_front()
            .expect("it is started for a job");
        let result = process.commit.run(job)?;
        self.disarm(slot)?;
        let delay_us = self.random.around(self.scenario.tempo.commit_us);
        let delay_us = delay_us * self.machines[slot].disk_factor;
        self.later(slot, delay_us, Work::CommitReturns(result));
        Ok(())
    }
}
