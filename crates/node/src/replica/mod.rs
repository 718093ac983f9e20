//! The replica: the machine that applies committed entries to the store, and answers clients.
//!
//! It owns the store, the watchers, the leases, and all clients that wait with their deadlines. A round
//! takes as long as its entries do; [`Consensus`](crate::Consensus) goes on meanwhile.
//!
//! Invariants:
//! - A proposal is registered before consensus gets its bytes.
//! - Entries are applied in order, each once. They wait while backend commits or the encoding of answers lag.
//! - A view is published before the verdicts, events and replies that rest on it. So a member that was
//!   alone has given up local reads before raft knows of a second member.

mod answers;
mod apply;
mod attributes;
mod backend;
mod leases;
mod proposals;
mod reads;
mod space;
mod versions;
mod watchers;

pub use answers::HeldAnswers;
pub use apply::AppliedEntries;
pub use leases::{Revocation, RevocationWaiter};
pub use proposals::{Proposal, ProposalKind};

use crate::exchange::{ConsensusStatus, ToConsensus, ToReplica};
use crate::ids::RequestIds;
use crate::{BackendResult, CommitJob, Config, Error, Host, Machine, Note, Received, WorkerJob};
use quorate_api as api;
use quorate_bolt::ReadTx;
use quorate_failpoints::fail_point;
use quorate_raft::{MemoryStorage, Message};
use quorate_store::lease::Lessor;
use quorate_store::watch::catch_up::Found;
use quorate_store::{Outcome, Store, View, watch};
use std::sync::Arc;

/// See the module. `T` names a client that waits for a [`Reply`].
pub struct Replica<T> {
    config: Config,
    now_ms: u64,
    /// `None` while nothing has a deadline, so that an idle replica sleeps.
    next_tick_ms: Option<u64>,
    /// As of the last batch from consensus.
    consensus: ConsensusStatus,
    store: Store,
    /// The view that was published last.
    view: Arc<View>,
    proposals: proposals::Proposals<T>,
    reads: reads::Reads<T>,
    unapplied: apply::Unapplied,
    backend: backend::Backend<T>,
    watchers: watchers::Watchers,
    leases: leases::Leases,
    attributes: attributes::Attributes,
    space_alarm: Option<space::SpaceAlarm<T>>,
    outbox: Outbox<T>,
}

pub enum Input<T> {
    FromConsensus(Vec<ToReplica>),
    Propose(Vec<Proposal<T>>),
    /// Linearizable reads. Each gets [`Reply::Ready`] when the published view covers it.
    Read(Vec<T>),
    /// Gets [`Reply::Ready`] when all entries that are applied now are durable in the database.
    Commit(T),
    /// Gets [`Reply::Ready`] when the database has given back the space that is free now.
    Defragment(T),
    /// The result of a job for the database of `epoch`. Each received database begins a new epoch.
    Backend {
        epoch: u64,
        result: BackendResult,
    },
    /// The result of [`WorkerJob::CatchUp`].
    WatchFound(Found),
    /// Begins a round: answers are encoded, or the watchers' inbox has news.
    Wake,
}

/// The outputs of a round, in their order. Watchers get their events between `ToConsensus` and `Replies`.
pub enum Output<T> {
    /// For all readers from now on.
    View(Arc<View>),
    Status(ReplicaStatus),
    /// New proposals and reads also leave at the beginning of the round, before entries are applied.
    ToConsensus(Vec<ToConsensus>),
    Replies(Box<Replies<T>>),
    /// For the [`CommitStage`](crate::CommitStage), in order.
    Commit(Vec<CommitJob>),
    /// For any thread.
    Work(Vec<WorkerJob>),
    /// For other members. Consensus must get the outcome of each.
    Snapshots(Vec<SnapshotToSend>),
    Notes(Vec<Note>),
}

/// The replies of a round, and the entries that were applied in it.
pub struct Replies<T> {
    pub replies: Vec<(T, Reply)>,
    /// To be kept until the answers among the replies are encoded. `None` if they hold no key-values.
    pub answers: Option<HeldAnswers>,
    pub applied: AppliedEntries,
}

/// The end of a client's waiting.
#[derive(Debug)]
pub enum Reply {
    /// The entry was applied.
    Outcome(Outcome),
    /// The read may go on with the published view, or the operation is done.
    Ready,
    /// It did not happen, or nobody knows whether it did.
    Failed(api::Error),
}

/// Raft's snapshot message for a follower, and the database at its index.
pub struct SnapshotToSend {
    pub message: Message,
    pub file: ReadTx,
}

/// The state of the replica, as others may know it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// The index of the last entry applied.
    pub applied: u64,
    pub is_learner: bool,
    /// Whether the published view is linearizable as it is: this member leads, has applied an entry of its
    /// term, and no other member can have answered a write that is not applied here.
    pub reads_are_local: bool,
    /// Proposals under way.
    pub pending: u64,
    /// Proposals that were given up or refused.
    pub failed: u64,
    /// Rounds for linearizable reads that were answered too late, or not at all.
    pub slow_reads: u64,
    pub watch: watch::Counts,
}

/// The outputs of the present round.
struct Outbox<T> {
    /// Whether the store differs from the published view.
    has_view: bool,
    /// For consensus, before entries are applied.
    requests: Vec<ToConsensus>,
    /// For consensus, after the view is published.
    reports: Vec<ToConsensus>,
    replies: Vec<(T, Reply)>,
    commit: Vec<CommitJob>,
    work: Vec<WorkerJob>,
    snapshots: Vec<SnapshotToSend>,
    notes: Vec<Note>,
}

impl<T> Outbox<T> {
    fn ready(&mut self, tokens: impl IntoIterator<Item = T>) {
        let replies = tokens.into_iter().map(|token| (token, Reply::Ready));
        self.replies.extend(replies);
    }
}

impl<T> Machine for Replica<T> {
    type Input = Input<T>;
    type Output = Output<T>;

    fn set_now(&mut self, now_ms: u64) {
        self.now_ms = self.now_ms.max(now_ms);
    }

    fn take(&mut self, input: Input<T>) -> Result<(), Error> {
        match input {
            Input::FromConsensus(batch) => batch.into_iter().for_each(|news| self.learn(news)),
            Input::Propose(proposals) => self.propose(proposals),
            Input::Read(tokens) => tokens.into_iter().for_each(|token| self.read_index(token)),
            Input::Commit(token) => self.commit_now(token),
            Input::Defragment(token) => self.defragment(token),
            Input::Backend { epoch, result } => self.backend_result(epoch, result),
            Input::WatchFound(found) => self.watch_found(found),
            Input::Wake => {}
        }
        Ok(())
    }

    fn work(&mut self, host: &mut impl Host<Self>) -> Result<(), Error> {
        self.tick_if_due();
        // Before entries are applied, so that the tick is late by their time.
        self.schedule_tick();
        self.send_requests(host);
        let applied = self.apply_committed(host)?;
        self.answer_refused();
        self.plan_commit();
        self.publish(host);
        self.answer_reads();
        host.carry_out(Output::Status(self.status()));
        host.carry_out_all(&mut self.outbox.reports, Output::ToConsensus);
        self.watchers.notify(&mut self.store, &self.view);
        self.tell_revoked();
        self.send_replies(applied, host);
        self.send_requests(host);
        self.plan_backend_steps();
        if self.advance_watchers() {
            host.carry_out(Output::Status(self.status()));
        }
        host.carry_out_all(&mut self.outbox.commit, Output::Commit);
        host.carry_out_all(&mut self.outbox.work, Output::Work);
        host.carry_out_all(&mut self.outbox.snapshots, Output::Snapshots);
        host.carry_out_all(&mut self.outbox.notes, Output::Notes);
        self.schedule_tick();
        Ok(())
    }

    fn due_ms(&self) -> Option<u64> {
        let apply = self.may_apply().then_some(self.now_ms);
        let all = [
            apply,
            self.next_tick_ms,
            self.backend_due_ms(),
            self.watchers_due_ms(),
        ];
        all.into_iter().flatten().min()
    }
}

impl<T> Replica<T> {
    /// `log`: the entries after the snapshot record at which the log was opened.
    pub(crate) fn new(
        config: Config,
        mut store: Store,
        watch: watch::Config,
        log: &MemoryStorage,
        ids: RequestIds,
    ) -> Replica<T> {
        Replica {
            config,
            now_ms: 0,
            next_tick_ms: None,
            consensus: ConsensusStatus::default(),
            view: store.publish(),
            watchers: watchers::Watchers::new(watch::Hub::new(watch, store.revision())),
            store,
            proposals: proposals::Proposals::new(ids),
            reads: Default::default(),
            unapplied: Default::default(),
            backend: backend::Backend::new(log),
            leases: Default::default(),
            attributes: Default::default(),
            space_alarm: None,
            outbox: Outbox {
                has_view: false,
                requests: Vec::new(),
                reports: Vec::new(),
                replies: Vec::new(),
                commit: Vec::new(),
                work: Vec::new(),
                snapshots: Vec::new(),
                notes: Vec::new(),
            },
        }
    }

    /// The view that was published last.
    pub fn view(&self) -> &Arc<View> {
        &self.view
    }

    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The leases, for renewals and questions.
    pub fn lessor(&mut self) -> &mut Lessor {
        self.store.lessor()
    }

    pub fn now_ms(&self) -> u64 {
        self.now_ms
    }

    pub fn status(&self) -> ReplicaStatus {
        let (applied, members) = (self.store.applied().index, self.store.membership());
        let alone_from = self.consensus.alone_from.filter(|_| members.len() == 1);
        let own = self.config.member_id;
        ReplicaStatus {
            applied,
            is_learner: members.get(own).is_some_and(|member| member.is_learner),
            reads_are_local: self.term_has_begun()
                && alone_from.is_some_and(|from| applied >= from),
            pending: self.proposals.len() as u64,
            failed: self.proposals.failed(),
            slow_reads: self.reads.slow(),
            watch: self.watchers.counts(),
        }
    }

    /// The number of entries that are committed and not applied.
    pub fn apply_gap(&self) -> u64 {
        self.consensus
            .committed
            .saturating_sub(self.store.applied().index)
    }

    fn is_leader(&self) -> bool {
        self.consensus.leader == self.config.member_id
    }

    /// Whether this member leads, and has applied an entry of its term.
    fn term_has_begun(&self) -> bool {
        self.is_leader() && self.store.applied().term == self.consensus.term
    }

    fn learn(&mut self, news: ToReplica) {
        match news {
            ToReplica::Status(status) => self.consensus_changed(status),
            ToReplica::Committed(job) => self.unapplied.push(job),
            ToReplica::Database(received) => self.adopt(*received),
            ToReplica::DatabaseWanted(message) => self.send_database(*message),
            ToReplica::ReadIndex { round, index } => self.reads.answered(round, index),
            ToReplica::LastIndex(index) => self.reads.log_ends_at(index),
            ToReplica::Refused(ids, error) => self.proposals_refused(&ids, error),
            ToReplica::Returned(batch) => self.proposals.take_back(batch),
        }
    }

    fn consensus_changed(&mut self, status: ConsensusStatus) {
        let before = std::mem::replace(&mut self.consensus, status);
        if !self.term_has_begun() {
            self.demote_leases();
        }
        let leadership = |of: ConsensusStatus| (of.term, of.leader, of.leader_since_ms);
        if status.leader != 0 && leadership(status) != leadership(before) {
            self.publish_attributes();
            self.reads.ask_again();
        }
    }

    /// A database from the leader replaces the store. Entries that it covers are skipped from now on.
    fn adopt(&mut self, Received { store, db, index }: Received) {
        let applied = self.store.applied().index;
        assert!(index > applied, "a snapshot is newer than the store");
        self.store = store;
        self.replace_backend(db);
        self.watchers.store_replaced(self.store.publish());
        let term = self.store.applied().term;
        self.outbox.notes.push(Note::Adopted {
            index,
            term,
            applied,
        });
        self.outbox.reports.push(ToConsensus::Adopted);
        self.outbox.has_view = true;
    }

    fn tick_if_due(&mut self) {
        let Some(due_ms) = self.next_tick_ms.take_if(|due_ms| *due_ms <= self.now_ms) else {
            return;
        };
        self.expire_proposals();
        self.expire_reads();
        self.publish_attributes();
        self.expire_leases(self.now_ms - due_ms);
        let now_ms = self.now_ms;
        self.hub().tick(now_ms);
    }

    fn schedule_tick(&mut self) {
        let has_deadlines = self.proposals.len() > 0
            || !self.reads.is_empty()
            || !self.attributes.are_published()
            || (self.term_has_begun() && !self.store.lessor().is_empty())
            || self.watchers.counts().watchers > 0;
        if has_deadlines {
            self.next_tick_ms
                .get_or_insert(self.now_ms + self.config.tick_ms);
        }
    }

    fn send_requests(&mut self, host: &mut impl Host<Self>) {
        self.send_proposals();
        self.ask_read_index();
        host.carry_out_all(&mut self.outbox.requests, Output::ToConsensus);
    }

    fn publish(&mut self, host: &mut impl Host<Self>) {
        self.report_whether_stuck();
        if !std::mem::take(&mut self.outbox.has_view) {
            return;
        }
        let members = self.store.membership();
        if !Arc::ptr_eq(members, &self.view.membership) {
            self.outbox
                .reports
                .push(ToConsensus::Members(members.clone()));
        }
        fail_point!("beforeWritebackBuf");
        self.view = self.store.publish();
        fail_point!("afterWritebackBuf");
        host.carry_out(Output::View(self.view.clone()));
    }

    fn send_replies(&mut self, applied: AppliedEntries, host: &mut impl Host<Self>) {
        if self.outbox.replies.is_empty() && applied.largest.is_none() {
            return;
        }
        host.carry_out(Output::Replies(Box::new(Replies {
            replies: std::mem::take(&mut self.outbox.replies),
            answers: self.hold_answers(applied.tally.answer_bytes),
            applied,
        })));
    }
}
