//! The outputs of consensus and replica: what the oracles see of them, and how they take effect.

use crate::cluster::Cluster;
use crate::history::Outcome;
use crate::machine::{Input, Token, Work};
use crate::network::Slot;
use crate::oracle::{Violation, ensure};
use crate::rounds::Output;
use crate::sabotage::{self, Sabotage};
use crate::wire;
use quorate_node::raft::{Entry, EntryKind, MessageKind};
use quorate_node::{ConsensusStatus, LogJob, Note, Reply, consensus, replica};
use std::collections::VecDeque;

/// Ticks at which a member is examined, of a thousand.
const EXAMINED: u64 = 200;

impl Cluster {
    /// Shows the oracles the outputs of a round, before they take effect.
    pub(crate) fn observe(
        &mut self,
        slot: Slot,
        outputs: &VecDeque<Output>,
    ) -> Result<(), Violation> {
        for output in outputs {
            match output {
                Output::Consensus(consensus::Output::Log(jobs)) => self.observe_log(slot, jobs)?,
                Output::Consensus(consensus::Output::Status(status)) => {
                    self.observe_status(slot, status)?
                }
                Output::Consensus(consensus::Output::Messages(messages)) => {
                    for message in messages
                        .iter()
                        .filter(|message| message.kind == MessageKind::Prop)
                    {
                        self.observe_revocations(slot, &message.entries);
                    }
                }
                // Leases are renewed within the round, as in the server.
                Output::Replica(replica::Output::Replies(round)) => {
                    for (token, reply) in &round.replies {
                        match *token {
                            Token::KeepAlive(keeper, attempt) => {
                                self.keep_alive(slot, keeper, attempt, reply)
                            }
                            Token::Renewal(lease) => self.renew(slot, lease, reply),
                            Token::Operation(_) | Token::Operator => {}
                        }
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn observe_log(&mut self, slot: Slot, jobs: &[LogJob]) -> Result<(), Violation> {
        for job in jobs {
            if let LogJob::Append(append) = job {
                if let Some(snapshot) = &append.snapshot {
                    let at = &snapshot.metadata;
                    self.logs.installs(slot, at.index, at.term);
                }
                self.logs.appends(slot, &append.entries)?;
                self.observe_revocations(slot, &append.entries);
            }
        }
        Ok(())
    }

    fn observe_status(&mut self, slot: Slot, status: &ConsensusStatus) -> Result<(), Violation> {
        let (now_us, id) = (self.now_us(), self.machines[slot].id);
        let process = self.machines[slot].running();
        let leads = (status.leader == id).then_some(status.term);
        if leads != process.led {
            process.led = leads;
            if let Some(term) = leads
                && self.election.leads(slot, term)?
            {
                self.trace
                    .event(now_us, format_args!("{slot} leads term {term}"));
                self.ledger.leads(slot, term, self.logs.of(slot))?;
            }
        }
        self.ledger
            .commits(slot, status.committed, status.term, self.logs.of(slot))?;
        self.read_ledger()
    }

    /// Takes note of proposals to revoke leases that are due.
    fn observe_revocations(&mut self, slot: Slot, entries: &[Entry]) {
        let now_us = self.now_us();
        for entry in entries {
            if entry.kind == EntryKind::Normal
                && !entry.data.is_empty()
                && let (id, Some(crate::model::Request::Revoke(lease))) = wire::decode(&entry.data)
            {
                let reading = self.machines[slot].reading(now_us);
                self.leases.proposed(id, lease, slot, reading, now_us);
            }
        }
    }

    /// At the same applied index, raft and the replica have the same voters and learners.
    fn check_configuration(&mut self, slot: Slot) -> Result<(), Violation> {
        let process = self.machines[slot].running();
        let view = process.replica.view();
        if let Some((index, in_raft)) = process.consensus.configuration()
            && index == view.applied_index
            // Raft knows the first members before their entries are applied.
 && index >= self.scenario.members as u64
        {
            let voters = view.membership.voters().map(|member| member.id);
            let count = in_raft.voters.len() + in_raft.learners.len();
            ensure!(
                voters.eq(in_raft.voters.iter().copied()) && count == view.membership.len(),
                "configuration",
                "at index {index}, raft of member {slot} has {in_raft:x?}, and its replica other members"
            );
        }
        Ok(())
    }

    pub(crate) fn carry_out(&mut self, slot: Slot, output: Output) -> Result<(), Violation> {
        match output {
            Output::Consensus(output) => self.carry_out_for_consensus(slot, output)?,
            Output::Replica(output) => self.carry_out_for_replica(slot, output),
            Output::SnapshotAnswer { .. } if self.sabotage == Some(Sabotage::EarlyAnswer) => {}
            Output::SnapshotAnswer { from, to, is_taken } => match is_taken {
                true => self.snapshot_taken(from, to),
                false => self.report_snapshot_outcome(from, to, false),
            },
        }
        Ok(())
    }

    fn carry_out_for_consensus(
        &mut self,
        slot: Slot,
        output: consensus::Output<Token>,
    ) -> Result<(), Violation> {
        use consensus::Output;
        let process = self.machines[slot].running();
        match output {
            Output::Log(jobs) => {
                process.log_jobs.extend(jobs);
                if !process.log_busy {
                    self.start_log(slot, 0);
                }
            }
            Output::ToReplica(batch) => {
                self.take_input(slot, Input::Replica(replica::Input::FromConsensus(batch)))
            }
            Output::Messages(messages) => {
                if messages
                    .iter()
                    .any(|message| message.kind == MessageKind::VoteResp && !message.reject)
                {
                    process.risk = self.scenario.cut_after_vote;
                }
                messages
                    .into_iter()
                    .for_each(|message| self.send(slot, message));
            }
            Output::Notes(notes) => self.take_notes(slot, &notes),
            Output::Ticked(_) => {
                self.tell_connections(slot);
                if self.sabotage == Some(Sabotage::StubbornLeader) {
                    self.beat_on(slot);
                }
                if self.random.chance(EXAMINED) {
                    self.check_configuration(slot)?;
                    self.check_sleep(slot)?;
                }
            }
            // The network knows all addresses, and the operator waits for no reply.
            Output::Status(_) | Output::Peers(_) | Output::Replies(_) => {}
        }
        Ok(())
    }

    fn carry_out_for_replica(&mut self, slot: Slot, output: replica::Output<Token>) {
        use replica::Output;
        let process = self.machines[slot].running();
        match output {
            Output::View(view) => process.view = view,
            Output::Status(status) => process.reads_are_local = status.reads_are_local,
            Output::ToConsensus(batch) => {
                self.take_input(slot, Input::Consensus(consensus::Input::FromReplica(batch)))
            }
            Output::Replies(round) => {
                for (token, reply) in round.replies {
                    self.reply(slot, token, reply);
                }
            }
            Output::Commit(jobs) => {
                process.commit_jobs.extend(jobs);
                self.start_commit(slot);
            }
            Output::Work(jobs) => {
                for job in jobs {
                    let delay_us = self.random.around(1_500);
                    self.later(slot, delay_us, Work::Worker(Box::new(job)));
                }
            }
            Output::Snapshots(snapshots) => {
                for snapshot in snapshots {
                    let delay_us = self.random.around(5_000);
                    self.later(slot, delay_us, Work::SendSnapshot(Box::new(snapshot)));
                }
            }
            Output::Notes(notes) => self.take_notes(slot, &notes),
        }
    }

    fn take_notes(&mut self, slot: Slot, notes: &[Note]) {
        let now_us = self.now_us();
        for note in notes {
            if let Note::Adopted { .. } = note {
                self.machines[slot].running().risk = self.scenario.cut_at_snapshot;
            }
            self.hear_of_members(note);
            match note {
                Note::Raft(line) => self
                    .trace
                    .event(now_us, format_args!("{slot} {} {}", line.level, line.text)),
                other => self.trace.event(now_us, format_args!("{slot} {other:?}")),
            }
        }
    }

    fn reply(&mut self, slot: Slot, token: Token, reply: Reply) {
        let Token::Operation(operation) = token else {
            return;
        };
        let called_us = self.history.operations()[operation].called_us;
        if self.sabotage == Some(Sabotage::ForgottenRound)
            && matches!(reply, Reply::Ready)
            && called_us + sabotage::FORGETS_US < self.now_us()
        {
            return;
        }
        let outcome = match reply {
            Reply::Outcome(outcome) => Outcome::Written(wire::answer_from(outcome)),
            Reply::Ready => self.read(slot, operation),
            Reply::Failed(error) => match error {
                quorate_node::api::Error::RequestTooManyRequests
                | quorate_node::api::Error::NoSpace => Outcome::Refused,
                _ => Outcome::Unknown,
            },
        };
        self.answer(operation, outcome);
    }
}
