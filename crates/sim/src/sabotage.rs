//! Faults put into the driver on purpose, to show that the oracles find them.
//!
//! They live on the simulator's side of a member's interface: no production code knows of them.

use crate::cluster::Cluster;
use crate::network::Slot;
use crate::rounds::Output;
use crate::scenario::{MemberFault, Scenario, Trouble};
use quorate_node::api::entry;
use quorate_node::exchange::{ToConsensus, ToReplica};
use quorate_node::raft::{ApplyJob, EntryKind, Message, MessageKind};
use quorate_node::store::buckets::BucketId;
use quorate_node::store::commit::Frozen;
use quorate_node::{CommitJob, LogJob, consensus, replica};
use std::collections::VecDeque;

/// Time after which [`Sabotage::ForgottenRound`] forgets, in microseconds.
pub const FORGETS_US: u64 = 500_000;

/// A planted bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sabotage {
    /// The log does not keep whom the member voted for.
    LostVote,
    /// A read index is taken for confirmed as soon as it is asked for.
    UnconfirmedRead,
    /// A commit carries the consistent index of the one before.
    StaleIndex,
    /// A forwarded proposal is sent again where the connection broke before the answer.
    RepeatedProposal,
    /// A member takes the answer that its message came to another one for the news of its removal.
    MismatchIsRemoval,
    /// The sender of a database hears that it arrived before it was opened.
    EarlyAnswer,
    /// Watchers are told before readers see what they are told of.
    LateView,
    /// A leader whose log's disk hangs stays leader.
    StubbornLeader,
    /// The answer to a read index that took long finds that its round was forgotten.
    ForgottenRound,
    /// A leader writes entries anew for its followers, without what it does not know.
    RewrittenEntry,
    /// A member does not hear that the stream of a watcher was closed.
    LostClose,
    /// Clients get their replies before readers see the view.
    EarlyReply,
    /// Raft learns that a configuration change is applied, and gets the verdict with the next entries.
    LateVerdict,
    /// The replica gets committed entries that the member's own log has not written yet.
    AheadOfLog,
    /// An input that comes during a round begins no further round.
    LostWakeUp,
    /// A read is answered without waiting for its index to be applied.
    EarlyRead,
}

impl Sabotage {
    /// All of them.
    pub const ALL: [Sabotage; 16] = [
        Sabotage::LostVote,
        Sabotage::UnconfirmedRead,
        Sabotage::StaleIndex,
        Sabotage::RepeatedProposal,
        Sabotage::MismatchIsRemoval,
        Sabotage::EarlyAnswer,
        Sabotage::LateView,
        Sabotage::StubbornLeader,
        Sabotage::ForgottenRound,
        Sabotage::RewrittenEntry,
        Sabotage::LostClose,
        Sabotage::EarlyReply,
        Sabotage::LateVerdict,
        Sabotage::AheadOfLog,
        Sabotage::LostWakeUp,
        Sabotage::EarlyRead,
    ];

    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Sabotage::LostVote => "lost-vote",
            Sabotage::UnconfirmedRead => "unconfirmed-read",
            Sabotage::StaleIndex => "stale-index",
            Sabotage::RepeatedProposal => "repeated-proposal",
            Sabotage::MismatchIsRemoval => "mismatch-is-removal",
            Sabotage::EarlyAnswer => "early-answer",
            Sabotage::LateView => "late-view",
            Sabotage::StubbornLeader => "stubborn-leader",
            Sabotage::ForgottenRound => "forgotten-round",
            Sabotage::RewrittenEntry => "rewritten-entry",
            Sabotage::LostClose => "lost-close",
            Sabotage::EarlyReply => "early-reply",
            Sabotage::LateVerdict => "late-verdict",
            Sabotage::AheadOfLog => "ahead-of-log",
            Sabotage::LostWakeUp => "lost-wake-up",
            Sabotage::EarlyRead => "early-read",
        }
    }

    /// Makes a scenario one in which the bug can show: one that seeds draw as well, but few of them.
    pub fn provoke(self, scenario: &mut Scenario) {
        match self {
            Sabotage::MismatchIsRemoval => {
                scenario.members = 5;
                scenario.troubles = vec![(Trouble::Replace, 1_500_000)];
            }
            Sabotage::EarlyAnswer => {
                scenario.members = 3;
                scenario.member_fault = Some(MemberFault::Absence);
                (scenario.clients, scenario.think_us) = (6, 10_000);
                (scenario.snapshot_count, scenario.snapshot_catch_up) = (20, 2);
                scenario.tempo.open_us = 500_000;
            }
            Sabotage::LateView | Sabotage::EarlyReply => {
                scenario.members = 1;
                scenario.watchers = 4;
                scenario.tempo.publish_us = 2_000;
            }
            Sabotage::StubbornLeader => {
                scenario.members = 3;
                scenario.member_fault = Some(MemberFault::HungLog);
            }
            Sabotage::ForgottenRound => scenario.spread_out(),
            Sabotage::RewrittenEntry => {
                scenario.members = 3;
                scenario.strange_clients = 2;
            }
            Sabotage::LostClose => scenario.crowds = true,
            Sabotage::LateVerdict => scenario.troubles = vec![(Trouble::Members, 500_000)],
            Sabotage::AheadOfLog => {
                scenario.members = 3;
                scenario.troubles = vec![(Trouble::HungLog, 3_000_000), (Trouble::Kill, 1_000_000)];
            }
            Sabotage::LostWakeUp => scenario.tempo.publish_us = 2_000,
            Sabotage::EarlyRead => {
                scenario.members = 3;
                scenario.troubles = vec![(Trouble::SlowDisk, 1_000_000)];
            }
            Sabotage::LostVote
            | Sabotage::UnconfirmedRead
            | Sabotage::StaleIndex
            | Sabotage::RepeatedProposal => {}
        }
    }

    /// The one of a name.
    pub fn named(name: &str) -> Option<Sabotage> {
        Sabotage::ALL.into_iter().find(|one| one.name() == name)
    }
}

impl Cluster {
    /// Changes the outputs of a round as the planted bug wants it.
    pub(crate) fn plant_bug(&mut self, slot: Slot, outputs: &mut VecDeque<Output>) {
        let Some(sabotage) = self.sabotage else {
            return;
        };
        if sabotage == Sabotage::EarlyReply {
            let is_reply =
                |output: &Output| matches!(output, Output::Replica(replica::Output::Replies(_)));
            outputs
                .make_contiguous()
                .sort_by_key(|output| !is_reply(output));
        }
        for output in outputs {
            match output {
                Output::Consensus(output) => self.sabotage_consensus(sabotage, slot, output),
                Output::Replica(output) => self.sabotage_replica(sabotage, slot, output),
                Output::SnapshotAnswer { .. } => {}
            }
        }
    }

    fn sabotage_consensus<T>(
        &mut self,
        sabotage: Sabotage,
        slot: Slot,
        output: &mut consensus::Output<T>,
    ) {
        use consensus::Output;
        match (sabotage, output) {
            (Sabotage::LostVote, Output::Log(jobs)) => jobs.iter_mut().for_each(lose_vote),
            (Sabotage::RewrittenEntry, Output::Messages(all)) => {
                all.iter_mut().for_each(rewrite_entries)
            }
            (Sabotage::EarlyRead, Output::ToReplica(batch)) => {
                for news in batch {
                    if let ToReplica::ReadIndex { index, .. } = news {
                        *index = 0;
                    }
                }
            }
            (Sabotage::AheadOfLog, Output::ToReplica(batch)) => {
                let process = self.machines[slot].running();
                // Not while a snapshot is stored, which the entries would overtake.
                if let Some((applied, _)) = process.consensus.configuration() {
                    let indexes = applied + 1..=process.consensus.status().committed;
                    let entries = indexes.map(|index| self.ledger.entry(index).clone());
                    batch.push(ToReplica::Committed(ApplyJob {
                        entries: entries
                            .take_while(|entry| entry.kind == EntryKind::Normal)
                            .collect(),
                        ..Default::default()
                    }));
                }
            }
            _ => {}
        }
    }

    fn sabotage_replica<T>(
        &mut self,
        sabotage: Sabotage,
        slot: Slot,
        output: &mut replica::Output<T>,
    ) {
        let process = self.machines[slot].running();
        match (sabotage, output) {
            (Sabotage::StaleIndex, replica::Output::Commit(jobs)) => {
                for job in jobs {
                    match job {
                        CommitJob::Commit(frozen) => {
                            make_stale(frozen, process.committed_index);
                            process.committed_index = frozen.index;
                        }
                        CommitJob::Replace { index, .. } => process.committed_index = *index,
                        CommitJob::Vacuum(_) => {}
                    }
                }
            }
            (Sabotage::LateVerdict, replica::Output::ToConsensus(batch)) => {
                for report in batch {
                    // The first entries add the members that raft knows from the start.
                    if let ToConsensus::Applied { done, change } = report
                        && done.index > self.scenario.members as u64
                    {
                        std::mem::swap(change, &mut process.late_verdict);
                    }
                }
            }
            _ => {}
        }
    }
}

/// Takes the vote out of what the log keeps.
fn lose_vote(job: &mut LogJob) {
    if let LogJob::Append(append) = job
        && let Some(state) = &mut append.hard_state
    {
        state.vote = 0;
    }
}

/// Writes the requests in a message's entries anew.
fn rewrite_entries(message: &mut Message) {
    for entry in &mut message.entries {
        if entry.kind == EntryKind::Normal
            && let Ok((header, request)) = entry::decode(&entry.data)
        {
            let written = request.encode_to_vec();
            entry.data = entry::wrap(&header, request.kind(), &written).into();
        }
    }
}

/// The answer to a heartbeat that asks for a read's confirmation, without asking the member.
pub fn confirmation(message: &Message) -> Option<Message> {
    let asks = message.kind == MessageKind::Heartbeat && !message.context.is_empty();
    asks.then(|| Message {
        kind: MessageKind::HeartbeatResp,
        to: message.from,
        from: message.to,
        term: message.term,
        context: message.context.clone(),
        ..Message::default()
    })
}

/// Puts the consistent index of the last commit into this one. Before the first, 0.
fn make_stale(frozen: &mut Frozen, before: u64) {
    let bytes = before.to_be_bytes();
    frozen
        .edits
        .put(BucketId::Meta, b"consistent_index", &bytes);
}
