//! The state machine: entries in, effects and answers out.
//!
//! Apply decides from the entry and replicated state alone, in etcd's order: corrupt alarm, space
//! alarm, (rights,) quota, then the key space. A put that breaks the quota takes effect and answers
//! "no space", as etcd's does. What an entry changed is in memory at once, visible to readers with
//! the next [`Store::publish`], and durable with the commit of the next [`Store::freeze`].
//!
//! Invariants: entries come in the order of their indexes, each once; `freeze` happens between
//! entries and carries the consistent index of the last one; time is an argument.

use crate::Error;
use crate::alarm::Alarms;
use crate::answer_room::{AnswerRoom, AnswerWanted};
use crate::auth::{Auth, AuthOutcome};
use crate::buckets::{BucketId, Edits};
use crate::commit::{Committed, Frozen};
use crate::compaction::{Batch, Job};
use crate::hash::StoredHashes;
use crate::lease::Lessor;
use crate::membership::Membership;
use crate::mvcc::Mvcc;
use crate::quota::Quota;
use crate::range::{Keys, range_message};
use crate::revision::{Revision, RowKey};
use crate::rows::Row;
use crate::tally::Tally;
use crate::txn;
use crate::view::View;
use quorate_api as api;
use quorate_api::entry::{Cost, Request};
use quorate_api::etcdserverpb::alarm_request::AlarmAction;
use quorate_api::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmType, CompactionRequest, DeleteRangeResponse,
    LeaseGrantRequest, PutResponse, RangeResponse,
};
use quorate_api::txn::TxnAnswer;
use quorate_failpoints::fail_point;
use quorate_go::version::Version;
use std::collections::VecDeque;
use std::sync::Arc;

/// The replicated store of one member.
pub struct Store {
    pub(crate) mvcc: Mvcc,
    pub(crate) lessor: Lessor,
    pub(crate) edits: Edits,
    pub(crate) deletes: Vec<RowKey>,
    pub(crate) alarms: Arc<Alarms>,
    pub(crate) auth: Auth,
    pub(crate) tally: Tally,
    pub(crate) membership: Arc<Membership>,
    pub(crate) hashes: Arc<StoredHashes>,
    pub(crate) quota: Quota,
    pub(crate) applied: Applied,
    pub(crate) durable_index: u64,
    pub(crate) sizes: Sizes,
    pub(crate) jobs: VecDeque<Job>,
    pub(crate) scheduled_compaction: Option<i64>,
    pub(crate) finished_compaction: Option<i64>,
    pub(crate) storage_version: Option<Arc<str>>,
    pub(crate) freezing: bool,
}

/// The last entry whose effects are in the store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Applied {
    /// Its index.
    pub index: u64,
    /// Its term.
    pub term: u64,
}

/// Sizes of the file, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sizes {
    /// By the high-water mark.
    pub total: i64,
    /// Without free pages.
    pub in_use: i64,
}

/// What an entry answers.
#[derive(Clone, Debug)]
pub enum Answer {
    /// Nothing to say (membership attributes, versions, an empty entry).
    Nothing,
    /// A read that went through the log.
    Range(RangeResponse),
    /// A put.
    Put(PutResponse),
    /// A deletion.
    DeleteRange(DeleteRangeResponse),
    /// A transaction.
    Txn(TxnAnswer),
    /// A compaction; the newest revision. Its rows go later ([`Store::next_job`]).
    Compaction(i64),
    /// A lease: id, TTL in seconds, the newest revision.
    LeaseGrant {
        /// The id.
        id: i64,
        /// In seconds.
        ttl_s: i64,
        /// The newest revision.
        revision: i64,
    },
    /// A revoked lease; the newest revision.
    LeaseRevoke {
        /// The lease.
        id: i64,
        /// The newest revision.
        revision: i64,
    },
    /// Applied checkpoints; the newest revision.
    LeaseCheckpoint(i64),
    /// Alarms.
    Alarm(Vec<AlarmMember>),
}

/// An entry's outcome: an answer, or the error that etcd gives.
pub type Outcome = Result<Answer, api::Error>;

impl Store {
    /// The last entry applied.
    pub fn applied(&self) -> Applied {
        self.applied
    }

    /// The consistent index in the database file.
    pub fn durable_index(&self) -> u64 {
        self.durable_index
    }

    /// The newest revision.
    pub fn revision(&self) -> i64 {
        self.mvcc.revision
    }

    /// The members, the ids of removed members, the cluster version and the downgrade job, as of the
    /// last applied entry.
    pub fn membership(&self) -> &Arc<Membership> {
        &self.membership
    }

    /// Active alarms.
    pub fn alarms(&self) -> &Arc<Alarms> {
        &self.alarms
    }

    /// The leases. Only the leader expires and renews them.
    pub fn lessor(&mut self) -> &mut Lessor {
        &mut self.lessor
    }

    /// Sizes of the file as of the last commit.
    pub fn sizes(&self) -> Sizes {
        self.sizes
    }

    /// The storage version of the file, where it is known.
    pub fn storage_version(&self) -> Option<&str> {
        self.storage_version.as_deref()
    }

    /// Records an entry without effect on the store.
    pub fn advance(&mut self, at: Applied) {
        assert!(
            at.index > self.applied.index,
            "entries come once and in order"
        );
        self.applied = at;
    }

    /// Applies an entry. `Err` is for what stops the member: unsound bytes, a failing file.
    ///
    /// What is `wanted` of the answer makes no difference to what the entry changes. An answer that
    /// would be too large becomes an error, after the entry has taken effect.
    pub fn apply(
        &mut self,
        at: Applied,
        request: &Request,
        now_ms: u64,
        wanted: AnswerWanted,
    ) -> Result<Outcome, Error> {
        self.advance(at);
        let outcome = match self.judge(request, now_ms, wanted) {
            Ok(answer) => Ok(answer),
            Err(Error::Api(error)) => Err(error),
            Err(fatal) => return Err(fatal),
        };
        self.tally.entries[request.kind() as usize][usize::from(outcome.is_ok())] += 1;
        Ok(outcome)
    }

    /// Bytes of key-values in the answers since the last [`Store::take_tally`].
    pub fn answer_bytes(&self) -> u64 {
        self.tally.answer_bytes
    }

    /// What entries came to since the last call.
    pub fn take_tally(&mut self) -> Tally {
        self.tally.operations = std::mem::take(&mut self.mvcc.operations);
        std::mem::take(&mut self.tally)
    }

    /// Executes a request, unless an alarm stands against it.
    fn judge(
        &mut self,
        request: &Request,
        now_ms: u64,
        wanted: AnswerWanted,
    ) -> Result<Answer, Error> {
        if is_refused_when_corrupt(request) && self.alarms.any(AlarmType::Corrupt) {
            return Err(api::Error::Corrupt.into());
        }
        let cost = request.cost();
        if cost > 0 && self.alarms.any(AlarmType::Nospace) {
            return Err(api::Error::NoSpace.into());
        }
        let fits = self.quota.allows(self.sizes.total, cost);
        let mut room = AnswerRoom::new(wanted);
        let answer = self.execute(request, now_ms, &mut room)?;
        self.tally.answer_bytes += room.bytes();
        if !fits {
            return Err(api::Error::NoSpace.into());
        }
        room.check()?;
        Ok(answer)
    }

    fn execute(
        &mut self,
        request: &Request,
        now_ms: u64,
        room: &mut AnswerRoom,
    ) -> Result<Answer, Error> {
        Ok(match request {
            Request::ClusterVersionSet(set) => {
                Arc::make_mut(&mut self.membership).set_cluster_version(&set.ver, &mut self.edits);
                Answer::Nothing
            }
            Request::ClusterMemberAttrSet(set) => {
                let attributes = set.member_attributes.clone().unwrap_or_default();
                Arc::make_mut(&mut self.membership).set_attributes(
                    set.member_id,
                    &attributes.name,
                    &attributes.client_urls,
                    &mut self.edits,
                );
                Answer::Nothing
            }
            Request::DowngradeInfoSet(set) => {
                let members = Arc::make_mut(&mut self.membership);
                members.set_downgrade(set.enabled, &set.ver, &mut self.edits);
                Answer::Nothing
            }
            Request::DowngradeVersionTest(_) => Answer::Nothing,
            Request::Range(range) => {
                self.mvcc.operations.add_reads(1);
                Answer::Range(
                    self.mvcc
                        .read(|source| range_message(source, range, room))?,
                )
            }
            Request::Put(put) => {
                Answer::Put(txn::put(&mut self.mvcc, &mut self.lessor, put, room)?)
            }
            Request::DeleteRange(delete) => Answer::DeleteRange(txn::delete_range(
                &mut self.mvcc,
                &mut self.lessor,
                delete,
                room,
            )?),
            Request::Txn(txn) => {
                Answer::Txn(txn::txn(&mut self.mvcc, &mut self.lessor, txn, room)?)
            }
            Request::Compaction(compaction) => self.compact(compaction)?,
            Request::LeaseGrant(grant) => self.grant(grant, now_ms)?,
            Request::LeaseRevoke(revoke) => self.revoke(revoke.id)?,
            Request::LeaseCheckpoint(checkpoint) => {
                let stored = self.cluster_is_at_least(Version::new(3, 6));
                let edits = &mut self.edits;
                self.lessor
                    .checkpoint(&checkpoint.checkpoints, stored, now_ms, edits);
                Answer::LeaseCheckpoint(self.mvcc.revision)
            }
            Request::Alarm(alarm) => Answer::Alarm(self.alarm(alarm)),
            about_auth => match self.auth.apply(about_auth, &mut self.edits)? {
                AuthOutcome::Done => Answer::Nothing,
                AuthOutcome::Enabled => {
                    return Err(Error::Unsupported(
                        "it switches authentication on, which this version does not enforce yet, so \
                         the member ends rather than serve without it"
                            .into(),
                    ));
                }
            },
        })
    }

    fn grant(&mut self, grant: &LeaseGrantRequest, now_ms: u64) -> Result<Answer, Error> {
        let edits = &mut self.edits;
        let ttl_s = self.lessor.grant(grant.id, grant.ttl, now_ms, edits)?;
        self.tally.leases_granted.push(ttl_s);
        Ok(Answer::LeaseGrant {
            id: grant.id,
            ttl_s,
            revision: self.mvcc.revision,
        })
    }

    fn revoke(&mut self, id: i64) -> Result<Answer, Error> {
        let Some(keys) = self.lessor.revoke(id, &mut self.edits) else {
            return Err(api::Error::LeaseNotFound.into());
        };
        let mut txn = self.mvcc.write(&mut self.lessor);
        for key in keys {
            txn.delete_range(&Keys::One(&key));
        }
        let revision = txn.end();
        Ok(Answer::LeaseRevoke { id, revision })
    }

    fn compact(&mut self, request: &CompactionRequest) -> Result<Answer, Error> {
        let revision = request.revision;
        if revision <= self.mvcc.compact_revision {
            return Err(api::Error::Compacted.into());
        }
        if revision > self.mvcc.revision {
            return Err(api::Error::FutureRev.into());
        }
        let previous_finished = self.scheduled_compaction == self.finished_compaction;
        self.schedule(revision, previous_finished);
        fail_point!("compactBeforeCommitScheduledCompact");
        Ok(Answer::Compaction(self.mvcc.revision))
    }

    pub(crate) fn schedule(&mut self, revision: i64, previous_finished: bool) {
        let previous = std::mem::replace(&mut self.mvcc.compact_revision, revision);
        self.scheduled_compaction = Some(revision);
        self.edits.put(
            BucketId::Meta,
            b"scheduledCompactRev",
            &spell_mark(revision),
        );
        let index = self.applied.index;
        self.jobs.push_back(Job {
            revision,
            previous,
            previous_finished,
            index,
        });
    }

    /// The oldest compaction whose rows are still there.
    pub fn next_job(&self) -> Option<Job> {
        self.jobs.front().copied()
    }

    /// Executes a planner's batch of the oldest job. Whether the job is finished with it.
    pub fn compact_batch(&mut self, batch: Batch) -> bool {
        let job = *self.jobs.front().expect("a batch belongs to a job");
        assert_eq!(
            batch.revision, job.revision,
            "a batch belongs to the oldest job"
        );
        for key in &batch.keys {
            self.mvcc.index.compact(key, job.revision);
        }
        self.deletes.extend(batch.rows);
        let Some(hash) = batch.finished else {
            fail_point!("compactBeforeCommitBatch");
            return false;
        };
        fail_point!("compactBeforeSetFinishedCompact");
        self.edits.put(
            BucketId::Meta,
            b"finishedCompactRev",
            &spell_mark(job.revision),
        );
        self.finished_compaction = Some(job.revision);
        if job.previous_finished {
            Arc::make_mut(&mut self.hashes).store(hash);
        }
        self.jobs.pop_front();
        fail_point!("compactAfterSetFinishedCompact");
        true
    }

    fn alarm(&mut self, request: &AlarmRequest) -> Vec<AlarmMember> {
        let alarms = Arc::make_mut(&mut self.alarms);
        match AlarmAction::try_from(request.action) {
            Ok(AlarmAction::Get) => alarms.of_kind(request.alarm),
            Ok(AlarmAction::Activate) if request.alarm != AlarmType::None as i32 => {
                vec![alarms.activate(request.member_id, request.alarm, &mut self.edits)]
            }
            Ok(AlarmAction::Deactivate) => alarms
                .deactivate(request.member_id, request.alarm, &mut self.edits)
                .into_iter()
                .collect(),
            _ => Vec::new(),
        }
    }

    /// Records the version of the file's layout; it is no replicated state.
    pub fn set_storage_version(&mut self, version: &str) {
        self.edits
            .put(BucketId::Meta, b"storageVersion", version.as_bytes());
        self.storage_version = Some(version.into());
    }

    fn cluster_is_at_least(&self, version: Version) -> bool {
        let cluster = self.membership.cluster_version.as_deref();
        let cluster = cluster.and_then(|text| Version::parse(text).ok());
        cluster.is_some_and(|cluster| cluster >= version)
    }

    /// Changes the members as an applied configuration change says.
    pub fn change_members(&mut self, f: impl FnOnce(&mut Membership, &mut Edits)) {
        f(Arc::make_mut(&mut self.membership), &mut self.edits);
    }

    /// Records the configuration, as JSON, beside the consistent index.
    pub fn set_conf_state(&mut self, json: &[u8]) {
        self.edits.put(BucketId::Meta, b"confState", json);
    }

    /// A view of everything applied so far.
    pub fn publish(&mut self) -> Arc<View> {
        Arc::new(View {
            root: self.mvcc.index.root(),
            revision: self.mvcc.revision,
            compact_revision: self.mvcc.compact_revision,
            applied_index: self.applied.index,
            applied_term: self.applied.term,
            frozen: self.mvcc.frozen.clone(),
            live: self.mvcc.rows.snapshot().clone(),
            file: self.mvcc.file.clone(),
            alarms: self.alarms.clone(),
            membership: self.membership.clone(),
            hashes: self.hashes.clone(),
            sizes: self.sizes,
            quota: self.quota,
            page_counts: self.mvcc.page_counts.clone(),
            storage_version: self.storage_version.clone(),
        })
    }

    /// Rows that were applied since the last call, for watchers.
    pub fn take_rows_for_watchers(&mut self) -> Vec<Row> {
        std::mem::take(&mut self.mvcc.rows_for_watchers)
    }

    /// Bytes and keys that wait for a commit.
    pub fn pending(&self) -> Pending {
        Pending {
            writes: self.mvcc.rows.snapshot().len() + self.edits.len() + self.deletes.len(),
            bytes: self.mvcc.rows.bytes(),
            entries: self.applied.index - self.durable_index,
            committing: self.freezing,
        }
    }

    /// Takes what was applied since the last freeze, to be committed; `None` while a commit is
    /// under way, or where there is nothing.
    pub fn freeze(&mut self) -> Option<Frozen> {
        let idle = self.edits.is_empty()
            && self.deletes.is_empty()
            && self.applied.index == self.durable_index;
        if self.freezing || idle {
            return None;
        }
        self.freezing = true;
        let Applied { index, term } = self.applied;
        if index > 0 {
            self.edits
                .put(BucketId::Meta, b"consistent_index", &index.to_be_bytes());
            if term > 0 {
                self.edits.put(BucketId::Meta, b"term", &term.to_be_bytes());
            }
        }
        self.mvcc.frozen = self.mvcc.rows.take();
        Some(Frozen {
            rows: self.mvcc.frozen.clone(),
            deletes: std::mem::take(&mut self.deletes),
            edits: std::mem::take(&mut self.edits),
            index,
        })
    }

    /// The commit of the last freeze is durable.
    pub fn committed(&mut self, committed: Committed) {
        assert!(self.freezing, "a commit follows a freeze");
        self.freezing = false;
        self.mvcc.frozen = Default::default();
        self.mvcc.file = committed.file;
        self.durable_index = committed.index;
        self.sizes = Sizes {
            total: committed.size,
            in_use: committed.size_in_use,
        };
    }

    /// The file changed its pages and not its contents (vacuum): read it anew. Comes in order with
    /// [`Store::committed`].
    pub fn file_moved(&mut self, committed: Committed) {
        self.sizes = Sizes {
            total: committed.size,
            in_use: committed.size_in_use,
        };
        self.mvcc.file = committed.file;
    }
}

/// What waits for a commit.
#[derive(Clone, Copy, Debug)]
pub struct Pending {
    /// Keys to write or remove.
    pub writes: usize,
    /// Bytes of rows in memory.
    pub bytes: usize,
    /// Entries applied beyond the consistent index of the file.
    pub entries: u64,
    /// Whether a commit is under way.
    pub committing: bool,
}

fn is_refused_when_corrupt(request: &Request) -> bool {
    matches!(
        request,
        Request::Range(_)
            | Request::Put(_)
            | Request::DeleteRange(_)
            | Request::Txn(_)
            | Request::Compaction(_)
            | Request::LeaseGrant(_)
            | Request::LeaseRevoke(_)
    )
}

/// How `meta` spells a compaction's revision.
fn spell_mark(revision: i64) -> Vec<u8> {
    RowKey {
        revision: Revision::new(revision, 0),
        tombstone: false,
    }
    .encode()
    .to_vec()
}
