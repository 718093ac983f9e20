//! The Maintenance service, but for Snapshot, Defragment and Downgrade.

use super::kv::failure;
use super::{Services, body, decode, store_status};
use crate::driver::Waiter;
use crate::metrics::METRICS;
use crate::peer_api::versions::storage_version_of;
use crate::transport::{Call, Reply, Status};
use quorate_api::Error;
use quorate_api::entry::Request;
use quorate_api::etcdserverpb::{
    AlarmRequest, AlarmType, DowngradeInfo, HashKvRequest, HashKvResponse, HashRequest,
    HashResponse, MoveLeaderRequest, MoveLeaderResponse, StatusRequest, StatusResponse,
};
use quorate_go::duration;
use quorate_node::store::hash::{hash_by_revision, hash_file};
use quorate_node::store::membership::spell_id;
use quorate_node::store::quota::DEFAULT_QUOTA_BYTES;
use quorate_node::{ETCD_VERSION, ProposalKind, Reply as MemberReply};
use std::time::Instant;

impl Services {
    pub(super) fn alarm(&self, call: &Call) -> Result<Reply, Status> {
        let request: AlarmRequest = decode(call.message())?;
        self.propose(&Request::Alarm(request), ProposalKind::Ordinary, call)
    }

    pub(super) fn status(&self, call: &Call) -> Result<Reply, Status> {
        let _checked: StatusRequest = decode(call.message())?;
        let ((consensus, replica), view) = (self.member.status(), self.member.view());
        let mut errors = Vec::new();
        if consensus.leader == 0 {
            errors.push(Error::NoLeader.text().to_owned());
        }
        for alarm in view.alarms.of_kind(AlarmType::None as i32) {
            let kind = AlarmType::try_from(alarm.alarm).map_or_else(
                |_| alarm.alarm.to_string(),
                |kind| kind.as_str_name().to_owned(),
            );
            errors.push(format!("memberID:{} alarm:{kind} ", alarm.member_id));
        }
        let downgrade = view.membership.downgrade_job();
        let response = StatusResponse {
            header: Some(self.header(view.revision)),
            version: ETCD_VERSION.to_owned(),
            db_size: view.sizes.total,
            leader: consensus.leader,
            raft_index: consensus.committed,
            raft_term: consensus.term,
            raft_applied_index: replica.applied,
            errors,
            db_size_in_use: view.sizes.in_use,
            is_learner: replica.is_learner,
            storage_version: storage_version_of(&view).map_or_else(String::new, |v| v.to_string()),
            db_size_quota: match self.limits.quota_bytes {
                0 => DEFAULT_QUOTA_BYTES,
                bytes => bytes,
            },
            downgrade_info: Some(DowngradeInfo {
                enabled: downgrade.is_some(),
                target_version: downgrade.unwrap_or_default(),
            }),
        };
        Ok(Reply::Now(body(&response)))
    }

    pub(super) fn hash(&self, call: &Call) -> Result<Reply, Status> {
        let _checked: HashRequest = decode(call.message())?;
        let (reader, caller) = (self.reader(), call.long_responder());
        self.member.commit_then(Box::new(move |reply, batch| {
            if !matches!(reply, MemberReply::Ready) {
                return caller.respond_in(Err(failure(reply)), batch);
            }
            let reads = reader.clone();
            reads.on_hash_pool(caller, move || {
                let view = reader.member.view();
                let began = Instant::now();
                let hash = hash_file(&view.file).map_err(store_status)?;
                METRICS.hash.observe(began.elapsed());
                let header = Some(reader.header(view.revision));
                Ok(body(&HashResponse { header, hash }))
            });
        }));
        Ok(Reply::Later)
    }

    pub(super) fn hash_kv(&self, call: &Call) -> Result<Reply, Status> {
        let request: HashKvRequest = decode(call.message())?;
        let reader = self.reader();
        self.reader.on_hash_pool(call.long_responder(), move || {
            let view = reader.member.view();
            let began = Instant::now();
            let hash =
                hash_by_revision(&view, &view.hashes, request.revision).map_err(store_status)?;
            METRICS.hash_rev.observe(began.elapsed());
            Ok(body(&HashKvResponse {
                header: Some(reader.header(view.revision)),
                hash: hash.hash,
                compact_revision: hash.compact_revision,
                hash_revision: hash.revision,
            }))
        });
        Ok(Reply::Later)
    }

    pub(super) fn move_leader(&self, call: &Call) -> Result<Reply, Status> {
        let MoveLeaderRequest { target_id } = decode(call.message())?;
        let (own, view) = (self.member.member_id(), self.member.view());
        if self.member.leader() != own {
            return Err(Error::NotLeader.into());
        }
        if view
            .membership
            .get(target_id)
            .is_none_or(|to| to.is_learner)
        {
            return Err(Error::BadLeaderTransferee.into());
        }
        tracing::info!(
            "local-member-id" = spell_id(own),
            "current-leader-member-id" = spell_id(own),
            "transferee-member-id" = spell_id(target_id),
            "leadership transfer starting"
        );
        let (began, caller) = (Instant::now(), call.responder());
        let waiter = Waiter::Callback(Box::new(move |reply, batch| {
            let answer = match reply {
                MemberReply::Ready | MemberReply::Outcome(Ok(_)) => {
                    tracing::info!(
                        "local-member-id" = spell_id(own),
                        "old-leader-member-id" = spell_id(own),
                        "new-leader-member-id" = spell_id(target_id),
                        "took" = %duration::format(began.elapsed()),
                        "leadership transfer finished"
                    );
                    Ok(body(&MoveLeaderResponse { header: None }))
                }
                other => Err(failure(other)),
            };
            caller.respond_in(answer, batch);
        }));
        self.member.transfer_leader(target_id, waiter)?;
        Ok(Reply::Later)
    }
}
