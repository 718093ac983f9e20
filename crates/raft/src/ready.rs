//! [`Raft::ready`]: what the driver is to do next. The log is written asynchronously.
//!
//! `ready` returns messages to send at once, an [`AppendJob`] for the log and an [`ApplyJob`] for
//! the application. Append jobs are done in order, and so are apply jobs; neither kind waits for
//! the other. Once an append job is durable and its entries are in the [`Storage`], the driver
//! sends the responses that are for other members, and passes those for this member to
//! [`Raft::append_done`]. Once an apply job is applied, the driver calls [`Raft::apply_done`].
//!
//! Invariants:
//! - `messages` do not depend on anything that is not durable. On a member that does not lead they
//!   depend on the configuration: its driver applies a job that ends with a conf change before it
//!   sends them, so that no vote is counted by an old configuration;
//! - an apply job ends at its first conf change; the next job follows when that is applied;
//! - entries are applied only when they are durable on this member.

use crate::log::ApplyRule;
use crate::message::{Message, MessageKind};
use crate::raft::Raft;
use crate::storage::Storage;
use crate::types::{
    Entry, HardState, LOCAL_APPEND_THREAD, ReadState, Snapshot, SoftState, encoded_len, payload_len,
};

/// All that the driver is to do, as returned by [`Raft::ready`].
#[derive(Debug, Default)]
pub struct Output {
    /// This member's role and the leader it knows, if one of them has changed.
    pub soft_state: Option<SoftState>,
    /// Messages to send to other members at once.
    pub messages: Vec<Message>,
    /// Answers to the calls of [`Raft::read_index`] on this member.
    pub read_states: Vec<ReadState>,
    /// What to write to the log.
    pub append: Option<AppendJob>,
    /// What the application is to apply.
    pub apply: Option<ApplyJob>,
}

/// What to write to the log. A job is completely written before the next one.
#[derive(Debug, Default)]
pub struct AppendJob {
    /// Consecutive entries. They replace all entries in the log from the first one's index on.
    pub entries: Vec<Entry>,
    /// The hard state, if it has changed.
    pub hard_state: Option<HardState>,
    /// A snapshot that replaces the log and the application's state. It is stored before the
    /// entries, which follow it. Entries of earlier apply jobs that the snapshot covers are skipped
    /// from then on.
    pub snapshot: Option<Snapshot>,
    /// Whether the job must be durable before its responses are delivered. If not, only the commit
    /// index has changed, which a crash may undo.
    pub must_sync: bool,
    /// Messages to deliver when the job is done; see [`AppendJob::take_responses`].
    pub responses: Vec<Message>,
}

impl AppendJob {
    /// Takes the responses out of the job. Returns first those to other members, then those to this
    /// member (`own_id`), which [`Raft::append_done`] receives.
    pub fn take_responses(&mut self, own_id: u64) -> (Vec<Message>, Vec<Message>) {
        let responses = std::mem::take(&mut self.responses);
        responses
            .into_iter()
            .partition(|response| response.to != own_id)
    }
}

/// What the application is to apply.
#[derive(Debug, Default)]
pub struct ApplyJob {
    /// Committed entries, to be applied in order. Only the last one can be a conf change.
    pub entries: Vec<Entry>,
    /// The argument for [`Raft::apply_done`] when the entries are applied.
    pub done: ApplyDone,
}

impl ApplyJob {
    /// Whether the last entry is a conf change. If so, the driver calls [`Raft::apply_conf_change`]
    /// before [`Raft::apply_done`].
    pub fn ends_with_conf_change(&self) -> bool {
        self.entries
            .last()
            .is_some_and(|entry| entry.kind.is_conf_change())
    }
}

/// How far, and how many bytes, an [`ApplyJob`] has applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ApplyDone {
    /// The index of the job's last entry.
    pub index: u64,
    encoded_len: u64,
    payload_len: u64,
}

/// All that is to be done, before [`Raft::ready`] or [`crate::RawNode::ready`] gives it its own
/// form.
pub(crate) struct Work {
    pub(crate) soft_state: Option<SoftState>,
    pub(crate) hard_state: Option<HardState>,
    pub(crate) read_states: Vec<ReadState>,
    pub(crate) entries: Vec<Entry>,
    pub(crate) snapshot: Option<Snapshot>,
    pub(crate) committed_entries: Vec<Entry>,
    pub(crate) messages: Vec<Message>,
    pub(crate) messages_after_append: Vec<Message>,
    /// A message to this member itself, for when entries, hard state and snapshot are durable.
    pub(crate) append_response: Option<Message>,
    pub(crate) must_sync: bool,
}

impl Work {
    /// Whether an append job is due, if only to deliver responses after those of earlier jobs.
    pub(crate) fn needs_append(&self) -> bool {
        !self.entries.is_empty()
            || self.hard_state.is_some()
            || self.snapshot.is_some()
            || !self.messages_after_append.is_empty()
    }
}

const APPLY_RULE: ApplyRule = ApplyRule {
    allow_unstable: false,
    end_at_conf_change: true,
};

impl<S: Storage> Raft<S> {
    /// Whether [`Raft::ready`] would return anything to do.
    pub fn has_ready(&self) -> bool {
        self.has_work(APPLY_RULE)
    }

    /// Returns all that is to be done since the last call. The driver must do all of it.
    pub fn ready(&mut self) -> Output {
        let mut work = self.take_work(APPLY_RULE);
        let append = work.needs_append().then(|| {
            let mut responses = std::mem::take(&mut work.messages_after_append);
            responses.extend(work.append_response.take());
            AppendJob {
                must_sync: work.must_sync || work.snapshot.is_some(),
                entries: std::mem::take(&mut work.entries),
                hard_state: work.hard_state,
                snapshot: work.snapshot.take(),
                responses,
            }
        });
        let entries = work.committed_entries;
        let apply = entries.last().map(|last| last.index).map(|index| ApplyJob {
            done: ApplyDone {
                index,
                encoded_len: encoded_len(&entries),
                payload_len: payload_len(&entries),
            },
            entries,
        });
        Output {
            soft_state: work.soft_state,
            messages: work.messages,
            read_states: work.read_states,
            append,
            apply,
        }
    }

    /// Reports that an [`AppendJob`] is done: it is durable, its entries are in the storage, and
    /// its snapshot has replaced the application's state. `responses` are those for this member
    /// itself.
    pub fn append_done(&mut self, responses: Vec<Message>) {
        for response in responses {
            assert!(
                response.to == self.config.id,
                "a response for {:x} was given to another member",
                response.to
            );
            // Each job names the end of the whole log, which the job before may have reported already.
            if response.kind == MessageKind::StorageAppendResp
                && response.snapshot.is_none()
                && response.index < self.log.unstable.offset
            {
                continue;
            }
            let handled = self.handle(response);
            handled.expect("this member's own responses are never refused");
        }
    }

    /// Reports that an [`ApplyJob`] is applied.
    pub fn apply_done(&mut self, done: ApplyDone) {
        self.applied_entries(done.index, done.encoded_len, done.payload_len);
    }

    pub(crate) fn has_work(&self, rule: ApplyRule) -> bool {
        let hard_state = self.hard_state();
        self.soft_state() != self.last_soft_state
            || (!hard_state.is_empty() && hard_state != self.last_hard_state)
            || self.log.unstable.next_snapshot().is_some()
            || !self.messages.is_empty()
            || !self.messages_after_append.is_empty()
            || !self.log.unstable.next_entries().is_empty()
            || self.log.has_next_committed_entries(rule)
            || !self.read_states.is_empty()
    }

    /// Takes out all that is to be done, and marks it as in progress.
    pub(crate) fn take_work(&mut self, rule: ApplyRule) -> Work {
        let (soft_state, hard_state) = (self.soft_state(), self.hard_state());
        let entries = self.log.unstable.next_entries().to_vec();
        let snapshot = self.log.unstable.next_snapshot().cloned();
        let last = self.last_hard_state;
        // A commit index may get lost in a crash: the leader sends it again.
        let must_sync =
            !entries.is_empty() || hard_state.vote != last.vote || hard_state.term != last.term;
        let append_response = self.append_response(snapshot.as_ref());
        let committed_entries = self.log.next_committed_entries(rule);
        self.log.unstable.accept_in_progress();
        self.log.accept_applying(&committed_entries, rule);
        let work = Work {
            soft_state: (soft_state != self.last_soft_state).then_some(soft_state),
            hard_state: (hard_state != last).then_some(hard_state),
            read_states: std::mem::take(&mut self.read_states),
            entries,
            snapshot,
            committed_entries,
            messages: std::mem::take(&mut self.messages),
            messages_after_append: std::mem::take(&mut self.messages_after_append),
            append_response,
            must_sync,
        };
        self.last_soft_state = soft_state;
        self.last_hard_state = hard_state;
        work
    }

    /// The message that will tell this member that its log is durable up to the present end.
    ///
    /// The message is ignored if the term has changed when it arrives. In between, a new leader may
    /// have replaced entries and a later one may have brought them back, with the same index and
    /// term ("ABA"), while the log still has the replacement to write. Entries must stay in the
    /// unstable log until that is over. The first job of a new term makes up for ignored messages,
    /// because each message names the end of the whole log and not of the job's own entries.
    fn append_response(&self, snapshot: Option<&Snapshot>) -> Option<Message> {
        let has_entries = !self.log.unstable.entries.is_empty();
        if !has_entries && snapshot.is_none() {
            return None;
        }
        let mut response = Message::new(MessageKind::StorageAppendResp, self.config.id);
        response.from = LOCAL_APPEND_THREAD;
        response.term = self.term;
        if has_entries {
            let last = self.log.last_id();
            response.index = last.index;
            response.log_term = last.term;
        }
        response.snapshot = snapshot.map(|snapshot| Box::new(snapshot.clone()));
        Some(response)
    }
}
