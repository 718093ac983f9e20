//! Applying entries: requests to the store, configuration changes to the members.

use super::answers::{Answers, HeldAnswers};
use super::{ProposalKind, Replica, Reply};
use crate::conf_change::{Verdict, conf_state_json, conf_state_of, decode, judge};
use crate::exchange::ToConsensus;
use crate::{Error, Host, Machine as _, Note};
use bytes::Bytes;
use quorate_api as api;
use quorate_api::entry::{self, Request};
use quorate_failpoints::fail_point;
use quorate_raft::{ApplyJob, ConfChangeV2, Entry, EntryKind};
use quorate_store::membership::Member;
use quorate_store::tally::Tally;
use quorate_store::{Answer, AnswerWanted, Applied};
use quorate_wal::raftpb;
use std::collections::VecDeque;
use std::time::Duration;

/// Committed entries that wait. Raft bounds their bytes.
#[derive(Default)]
pub(super) struct Unapplied {
    jobs: VecDeque<ApplyJob>,
    answers: Answers,
    /// Whether they wait for space in the database, as consensus knows it.
    is_stuck: bool,
}

impl Unapplied {
    pub fn push(&mut self, job: ApplyJob) {
        self.jobs.push_back(job);
    }
}

/// The requests that were applied in a round, for metrics and logs.
#[derive(Debug, Default)]
pub struct AppliedEntries {
    pub tally: Tally,
    pub took: Duration,
    /// The entry with most bytes.
    pub largest: Option<Bytes>,
    /// Leases that this member has revoked because their time was over.
    pub expired_leases: u64,
}

impl<T> Replica<T> {
    /// Whether entries wait, and backend commits and the encoding of answers keep up.
    pub(super) fn may_apply(&self) -> bool {
        !self.unapplied.jobs.is_empty()
            && self.store.pending().bytes < self.config.commit_bytes_cap
            && !self.has_too_many_answers()
    }

    /// Whether committed entries wait for space in the database.
    pub(super) fn cannot_apply(&self) -> bool {
        self.backend.is_full() && !self.unapplied.jobs.is_empty() && !self.may_apply()
    }

    pub(super) fn report_whether_stuck(&mut self) {
        let is_stuck = self.cannot_apply();
        if std::mem::replace(&mut self.unapplied.is_stuck, is_stuck) != is_stuck {
            self.outbox.reports.push(ToConsensus::CannotApply(is_stuck));
        }
    }

    fn has_too_many_answers(&self) -> bool {
        let bytes = self.unapplied.answers.bytes() + self.store.answer_bytes();
        bytes >= self.config.max_answer_bytes
    }

    pub(super) fn hold_answers(&self, bytes: u64) -> Option<HeldAnswers> {
        self.unapplied
            .answers
            .hold(bytes, self.config.max_answer_bytes)
    }

    pub(super) fn apply_committed(
        &mut self,
        host: &impl Host<Self>,
    ) -> Result<AppliedEntries, Error> {
        let mut applied = AppliedEntries::default();
        if !self.may_apply() {
            return Ok(applied);
        }
        let began = host.now();
        while self.may_apply()
            && let Some(job) = self.unapplied.jobs.pop_front()
        {
            self.apply_job(job, &mut applied, host)?;
        }
        self.raise_space_alarm();
        applied.took = host.now().saturating_sub(began);
        applied.tally = self.store.take_tally();
        Ok(applied)
    }

    /// Applies a job. If the answers become too many, the rest of it is put back.
    fn apply_job(
        &mut self,
        mut job: ApplyJob,
        applied: &mut AppliedEntries,
        host: &impl Host<Self>,
    ) -> Result<(), Error> {
        let mut change = None;
        for (place, entry) in job.entries.iter().enumerate() {
            if self.has_too_many_answers() {
                job.entries.drain(..place);
                self.unapplied.jobs.push_front(job);
                return Ok(());
            }
            // A received database may have overtaken the entry.
            if entry.index > self.store.applied().index {
                change = self.apply(entry, applied)?;
                // A lease that the next entry grants must not pay for the time of this one.
                self.set_now(host.now().as_millis() as u64);
            }
        }
        let done = job.done;
        self.outbox
            .reports
            .push(ToConsensus::Applied { done, change });
        Ok(())
    }

    /// Returns the verdict for raft if the entry is a configuration change.
    fn apply(
        &mut self,
        entry: &Entry,
        applied: &mut AppliedEntries,
    ) -> Result<Option<ConfChangeV2>, Error> {
        let at = Applied {
            index: entry.index,
            term: entry.term,
        };
        let begins_term = at.term > self.store.applied().term;
        self.outbox.has_view = true;
        fail_point!("beforeApplyOneEntryNormal", if entry.kind == EntryKind::Normal);
        fail_point!("beforeApplyOneConfChange", if entry.kind != EntryKind::Normal);
        let mut change = None;
        match entry.kind {
            EntryKind::Normal if entry.data.is_empty() => self.store.advance(at),
            EntryKind::Normal => self.apply_request(at, &entry.data, applied)?,
            EntryKind::ConfChange => change = Some(self.apply_conf_change(at, &entry.data)?),
            EntryKind::ConfChangeV2 => {
                let unreadable = || unfit(at, "its configuration change cannot be read");
                change = Some(decode(entry.kind, &entry.data).ok_or_else(unreadable)?);
                self.store.advance(at);
            }
        }
        if begins_term {
            self.term_applied(at.term);
        }
        if self.term_has_begun() && !self.store.lessor().is_primary() {
            // Clients could not renew their leases while there was no leader.
            let (now_ms, extend_ms) = (self.now_ms, self.config.election_ms());
            self.store.lessor().promote(now_ms, extend_ms);
            self.note_ready();
            self.decide_version_if_alone();
        }
        Ok(change)
    }

    fn apply_request(
        &mut self,
        at: Applied,
        data: &Bytes,
        applied: &mut AppliedEntries,
    ) -> Result<(), Error> {
        let (header, request) = entry::decode(data).map_err(|error| unfit(at, error))?;
        let version_before = match &request {
            Request::ClusterVersionSet(_) => self.store.membership().cluster_version.clone(),
            _ => None,
        };
        let pending = self.proposals.remove(header.id);
        let kind = pending.as_ref().map(|pending| pending.kind);
        let token = pending.and_then(|pending| pending.token);
        let wanted = match token {
            Some(_) => AnswerWanted::KeyValues {
                bytes_max: self.config.max_answer_bytes,
            },
            None => AnswerWanted::NoKeyValues,
        };
        let outcome = self.store.apply(at, &request, self.now_ms, wanted);
        let outcome = outcome.map_err(|error| match error {
            quorate_store::Error::Unsupported(what) => unfit(at, what),
            other => other.into(),
        })?;
        if applied
            .largest
            .as_ref()
            .is_none_or(|largest| largest.len() < data.len())
        {
            applied.largest = Some(data.clone());
        }
        match &request {
            Request::ClusterVersionSet(set) => {
                self.cluster_version_set(set.ver.clone(), version_before);
            }
            Request::ClusterMemberAttrSet(set) if set.member_id == self.config.member_id => {
                self.attributes_applied(header.id);
            }
            Request::DowngradeVersionTest(test) => self.log_needs_version(at.index, &test.ver),
            Request::LeaseRevoke(_) if outcome.is_ok() && self.proposals.is_own(header.id) => {
                applied.expired_leases += 1;
            }
            _ => {}
        }
        if matches!(outcome, Err(api::Error::NoSpace)) {
            self.refuse_for_space(token.map(|token| (token, Reply::Outcome(outcome))));
            return Ok(());
        }
        let Some(token) = token else {
            return Ok(());
        };
        match (outcome, &request) {
            (Ok(answer), Request::Compaction(compaction))
                if kind == Some(ProposalKind::PhysicalCompaction) =>
            {
                self.when_compacted(compaction.revision, token, answer);
            }
            (outcome, _) => self.outbox.replies.push((token, Reply::Outcome(outcome))),
        }
        Ok(())
    }

    fn apply_conf_change(&mut self, at: Applied, data: &Bytes) -> Result<ConfChangeV2, Error> {
        let mut change = raftpb::decode_conf_change(data).map_err(|error| unfit(at, error))?;
        self.store.advance(at);
        let verdict = judge(self.store.membership(), &change, self.config.max_learners);
        let mut outcome = Ok(Answer::Nothing);
        let note = match verdict.map_err(|what| unfit(at, what))? {
            Verdict::Put(member) => {
                let note = note_of_change(self.store.membership().get(member.id), &member);
                self.store
                    .change_members(|members, edits| members.put(member, edits));
                note
            }
            Verdict::Remove(id) => {
                self.store
                    .change_members(|members, edits| members.remove(id, edits));
                // Raft refuses this, too, but only after a backend commit may have made it durable.
                if self.store.membership().voters().next().is_none() {
                    return Err(unfit(at, "removed all voters"));
                }
                Note::MemberRemoved { id }
            }
            Verdict::Refused(error) => {
                outcome = Err(error);
                let id = std::mem::take(&mut change.node_id);
                Note::ChangeInvalid { id, error }
            }
        };
        self.outbox.notes.push(note);
        let conf_state = conf_state_of(self.store.membership());
        self.store.set_conf_state(&conf_state_json(&conf_state));
        if let Some(token) = self
            .proposals
            .remove(change.id)
            .and_then(|pending| pending.token)
        {
            self.outbox.replies.push((token, Reply::Outcome(outcome)));
        }
        Ok(change.into())
    }
}

fn note_of_change(before: Option<&Member>, member: &Member) -> Note {
    let (id, peer_urls, is_learner) = (member.id, member.peer_urls.clone(), member.is_learner);
    match before {
        None => Note::MemberAdded {
            id,
            peer_urls,
            is_learner,
        },
        Some(before) if before.is_learner && !is_learner => Note::MemberPromoted { id },
        Some(_) => Note::MemberUpdated { id, peer_urls },
    }
}

/// The error for an entry that cannot be applied.
fn unfit(at: Applied, what: impl std::fmt::Display) -> Error {
    Error::Entry {
        index: at.index,
        what: what.to_string(),
    }
}
