//! Consensus: the machine that keeps raft, feeds the log and talks to the other members.
//!
//! It never looks into a request. The time of a round depends on the number of its inputs, not on what
//! entries cost when they are applied, so heartbeats leave in time whatever the [`Replica`](crate::Replica)
//! does. The only callers that wait for it are those of a transfer of leadership, which must be possible
//! while the replica is busy.
//!
//! Invariants:
//! - The replica learns of a commit index or a lost leadership before any other member does, so it knows
//!   of them when a client that was answered elsewhere arrives here.
//! - A follower's messages wait for the verdict on a configuration change that is committed before them,
//!   so that no vote is counted by an old configuration.

mod leadership;
mod log;
mod log_compaction;
mod log_health;
mod membership;
mod peers;

pub use log::SnapshotFate;
pub use membership::MemberChange;
pub use peers::PeerChange;

use crate::exchange::{ConsensusStatus, ProposalBatch, ToConsensus, ToReplica};
use crate::{Config, Error, Host, LogDone, LogJob, Machine, Note, Reply};
use bytes::Bytes;
use quorate_api as api;
use quorate_failpoints::fail_point;
use quorate_raft::{
    ApplyDone, ConfChangeV2, ConfState, EntryKind, MemoryStorage, Message, Raft, Role,
};
use quorate_store::View;

/// See the module. `T` names a caller that waits for a [`Reply`].
pub struct Consensus<T> {
    config: Config,
    raft: Raft<MemoryStorage>,
    now_ms: u64,
    next_tick_ms: u64,
    status: ConsensusStatus,
    /// The status that the host and the replica know.
    published: ConsensusStatus,
    /// The last leader that was known.
    last_leader: u64,
    replica: ReplicaProgress,
    peers: peers::Peers,
    log: log::Log,
    log_health: log_health::LogHealth,
    log_compaction: log_compaction::LogCompaction,
    transfers: leadership::Transfers<T>,
    outbox: Outbox<T>,
}

/// How far the replica is, as of its last report.
#[derive(Default)]
struct ReplicaProgress {
    applied: u64,
    /// The index of the last configuration change that it was given.
    conf_change: u64,
    /// The index of the last entry that it was given.
    given: u64,
    /// The time of raft's ticks for which it has had work and has reported none as done.
    silent_ms: u64,
    /// Whether its entries wait for space in the database.
    cannot_apply: bool,
}

pub enum Input {
    FromReplica(Vec<ToConsensus>),
    LogDone(Vec<LogDone>),
    /// Messages of other members. Snapshots come through [`Consensus::step_snapshot`].
    Messages(Vec<Message>),
    /// A message to the member with this id was lost.
    Unreachable(u64),
    /// Whether the database for the member with this id has arrived.
    SnapshotSent(u64, bool),
    /// Whether the member with this id is connected.
    PeerActive(u64, bool),
}

/// The outputs of a round, in their order.
pub enum Output<T> {
    /// For the [`LogStage`](crate::LogStage). They come first, since the disk takes longest.
    Log(Vec<LogJob>),
    Status(ConsensusStatus),
    ToReplica(Vec<ToReplica>),
    Peers(Vec<PeerChange>),
    Messages(Vec<Message>),
    Replies(Vec<(T, Reply)>),
    Notes(Vec<Note>),
    /// Raft's clock has ticked at this time.
    Ticked(u64),
}

/// The outputs of the present round.
struct Outbox<T> {
    log: Vec<LogJob>,
    to_replica: Vec<ToReplica>,
    peers: Vec<PeerChange>,
    messages: Vec<Message>,
    replies: Vec<(T, Reply)>,
    notes: Vec<Note>,
}

impl<T> Machine for Consensus<T> {
    type Input = Input;
    type Output = Output<T>;

    fn set_now(&mut self, now_ms: u64) {
        self.now_ms = self.now_ms.max(now_ms);
    }

    fn take(&mut self, input: Input) -> Result<(), Error> {
        match input {
            Input::FromReplica(requests) => {
                for request in requests {
                    self.serve_replica(request)?;
                }
            }
            Input::LogDone(done) => {
                fail_point!("raftAfterSave");
                done.into_iter().for_each(|done| self.log_done(done));
            }
            Input::Messages(messages) => {
                for message in messages {
                    let is_snapshot = message.kind == quorate_raft::MessageKind::Snap;
                    assert!(!is_snapshot, "a snapshot comes with its database");
                    self.step(message)?;
                }
            }
            Input::Unreachable(id) => self.raft.report_unreachable(id),
            Input::SnapshotSent(id, arrived) => {
                self.log_compaction.database_sent(id, arrived, self.now_ms);
                self.raft.report_snapshot(id, arrived);
            }
            Input::PeerActive(id, is_active) => self.peer_active(id, is_active),
        }
        Ok(())
    }

    fn work(&mut self, host: &mut impl Host<Self>) -> Result<(), Error> {
        let ticks = self.now_ms >= self.next_tick_ms;
        if ticks {
            self.tick();
        }
        self.take_ready();
        self.send_messages(ticks);
        self.compact_log();
        let lines = self.raft.take_log_lines().into_iter();
        self.outbox.notes.extend(lines.map(Note::Raft));
        self.recompute_status();
        self.hand_out(host);
        if ticks {
            host.carry_out(Output::Ticked(self.now_ms));
        }
        Ok(())
    }

    fn due_ms(&self) -> Option<u64> {
        Some(self.next_tick_ms)
    }
}

impl<T> Consensus<T> {
    /// `view`: the replica's first view.
    pub(crate) fn new(config: Config, raft: Raft<MemoryStorage>, view: &View) -> Consensus<T> {
        let snapshot_index = raft.storage().last_snapshot().metadata.index;
        let mut consensus = Consensus {
            now_ms: 0,
            next_tick_ms: config.tick_ms,
            config,
            raft,
            status: ConsensusStatus {
                snapshot_index,
                ..Default::default()
            },
            published: ConsensusStatus::default(),
            last_leader: 0,
            replica: ReplicaProgress {
                applied: view.applied_index,
                ..Default::default()
            },
            peers: Default::default(),
            log: Default::default(),
            log_health: Default::default(),
            log_compaction: Default::default(),
            transfers: leadership::Transfers::new(),
            outbox: Outbox {
                log: Vec::new(),
                to_replica: Vec::new(),
                peers: Vec::new(),
                messages: Vec::new(),
                replies: Vec::new(),
                notes: Vec::new(),
            },
        };
        consensus.set_members(view.membership.clone());
        consensus.campaign_if_alone();
        consensus.recompute_status();
        consensus
    }

    /// The status at the end of the last round.
    pub fn status(&self) -> ConsensusStatus {
        self.status
    }

    /// The index up to which entries are known to be applied, and raft's configuration as of that index.
    /// `None` while a received snapshot is ahead of it.
    pub fn configuration(&self) -> Option<(u64, ConfState)> {
        let is_current = self.raft.pending_snapshot().is_none();
        is_current.then(|| (self.replica.applied, self.raft.membership().conf_state()))
    }

    fn serve_replica(&mut self, request: ToConsensus) -> Result<(), Error> {
        match request {
            ToConsensus::Propose(batch) => self.propose(batch),
            ToConsensus::ProposeAsLeader { term, entries } => {
                if self.is_leader() && self.raft.hard_state().term == term {
                    // The replica proposes them again if they are still due later.
                    let _dropped = self.raft.propose_batch(entries);
                }
            }
            ToConsensus::ChangeMembership { id, term, change } => {
                self.change_membership(id, term, *change);
            }
            ToConsensus::ReadIndex { round } => {
                let context = Bytes::copy_from_slice(&round.to_be_bytes());
                self.raft.read_index(context);
            }
            ToConsensus::LastIndex => {
                let index = self.raft.last_index();
                self.outbox.to_replica.push(ToReplica::LastIndex(index));
            }
            ToConsensus::Applied { done, change } => self.applied(done, change)?,
            ToConsensus::Members(members) => self.set_members(members),
            ToConsensus::Adopted => self.log.database_adopted(),
            ToConsensus::SnapshotCovered(snapshot) => self.record_snapshot(*snapshot),
            ToConsensus::CannotApply(is_so) => self.replica.cannot_apply = is_so,
        }
        Ok(())
    }

    fn propose(&mut self, mut batch: ProposalBatch) {
        if !self.takes_proposals() || batch.term != self.raft.hard_state().term {
            return self.outbox.to_replica.push(ToReplica::Returned(batch));
        }
        let proposed = match batch.kind {
            EntryKind::Normal => self.raft.propose_batch(batch.entries),
            kind => {
                let change = batch.entries.pop().expect("a batch has an entry");
                self.raft.propose_conf_change(kind, change)
            }
        };
        if proposed.is_err() {
            // Too many bytes are uncommitted, or this leader was removed.
            let refused = ToReplica::Refused(batch.ids, api::Error::RequestTooManyRequests);
            self.outbox.to_replica.push(refused);
        }
    }

    fn applied(&mut self, done: ApplyDone, change: Option<ConfChangeV2>) -> Result<(), Error> {
        let index = done.index;
        if let Some(change) = change {
            // Raft ignores it if a received snapshot has overtaken it.
            let changed = self.raft.apply_conf_change(index, &change);
            changed.map_err(|error| Error::Entry {
                index,
                what: error.to_string(),
            })?;
        }
        self.replica.applied = self.replica.applied.max(index);
        self.replica.silent_ms = 0;
        self.raft.apply_done(done);
        if self.raft.soft_state().lead == 0 {
            self.campaign_if_alone();
        }
        Ok(())
    }

    fn tick(&mut self) {
        // Ticks that were missed, because the process was paused for instance, are left out.
        let tick_ms = self.config.tick_ms;
        self.next_tick_ms += ((self.now_ms - self.next_tick_ms) / tick_ms + 1) * tick_ms;
        if self.replica.applied < self.replica.given {
            self.replica.silent_ms += tick_ms;
        }
        self.tick_raft();
        self.campaign_if_alone();
        self.expire_transfers();
        self.purge_if_due();
        self.status.connected_since_ms = self.connected_since_ms();
    }

    /// Takes from raft all that is to be done.
    fn take_ready(&mut self) {
        self.step_kept_proposals();
        while self.raft.has_ready() {
            let ready = self.raft.ready();
            if let Some(soft_state) = ready.soft_state {
                self.role_changed(soft_state.lead);
            }
            for state in ready.read_states {
                if let Ok(round) = state.context[..].try_into() {
                    let (round, index) = (u64::from_be_bytes(round), state.index);
                    self.outbox
                        .to_replica
                        .push(ToReplica::ReadIndex { round, index });
                }
            }
            if let Some(job) = ready.append {
                self.append(job);
            }
            if let Some(job) = ready.apply {
                self.replica.given = job.done.index;
                if job.ends_with_conf_change() {
                    self.replica.conf_change = job.done.index;
                }
                self.outbox.to_replica.push(ToReplica::Committed(job));
            }
            self.peers.queue(ready.messages);
            fail_point!("raftBeforeAdvance");
        }
    }

    fn role_changed(&mut self, leader: u64) {
        if leader != 0 && leader != self.last_leader {
            self.last_leader = leader;
            self.status.leader_changes += 1;
        }
        self.status.leader_since_ms = self.now_ms;
        self.transfers_ended(leader);
    }

    /// `hand_out` publishes it. While this member is alone, `alone_from` keeps its first value.
    fn recompute_status(&mut self) {
        let hard_state = self.raft.hard_state();
        let alone_from = self.status.alone_from.unwrap_or(hard_state.commit);
        self.status = ConsensusStatus {
            term: hard_state.term,
            leader: self.raft.soft_state().lead,
            committed: hard_state.commit,
            takes_proposals: self.takes_proposals(),
            alone_from: self.is_alone().then_some(alone_from),
            log_is_full: self.log_health.is_full(),
            log_is_stuck: self.log_health.is_stuck(),
            ..self.status
        };
    }

    fn hand_out(&mut self, host: &mut impl Host<Self>) {
        let leads = self.is_leader();
        let outbox = &mut self.outbox;
        fail_point!("raftBeforeSave", if !outbox.log.is_empty() || !outbox.messages.is_empty());
        host.carry_out_all(&mut outbox.log, Output::Log);
        if self.published != self.status {
            self.published = self.status;
            host.carry_out(Output::Status(self.status));
            outbox.to_replica.insert(0, ToReplica::Status(self.status));
        }
        host.carry_out_all(&mut outbox.to_replica, Output::ToReplica);
        fail_point!("raftBeforeLeaderSend", if leads);
        fail_point!("raftBeforeFollowerSend", if !leads && !outbox.messages.is_empty());
        host.carry_out_all(&mut outbox.peers, Output::Peers);
        host.carry_out_all(&mut outbox.messages, Output::Messages);
        host.carry_out_all(&mut outbox.replies, Output::Replies);
        host.carry_out_all(&mut outbox.notes, Output::Notes);
    }

    /// Becomes the leader at once if there is no other voter to ask.
    fn campaign_if_alone(&mut self) {
        // Committed entries may change who votes, so they are applied first.
        let is_current = self.raft.hard_state().commit <= self.replica.applied;
        // A candidate waits for its own vote to be durable, which a new election would make void.
        let follows = self.raft.soft_state().role == Role::Follower;
        if self.is_sole_voter() && follows && is_current {
            // Refused only if a configuration change is still to be applied.
            let _later = self.raft.campaign();
        }
    }

    fn takes_proposals(&self) -> bool {
        self.raft.soft_state().lead != 0 && !self.is_transferring()
    }

    fn is_leader(&self) -> bool {
        self.raft.soft_state().role == Role::Leader
    }

    fn is_sole_voter(&self) -> bool {
        let voters = &self.raft.membership().voters;
        voters.incoming.as_slice() == [self.config.member_id] && voters.outgoing.is_empty()
    }

    /// Whether there is no other member. A learner applies and answers what is committed, too.
    fn is_alone(&self) -> bool {
        let membership = self.raft.membership();
        self.is_sole_voter() && membership.learners.is_empty()
    }
}
