//! The Cluster service.
//!
//! As in etcd, the headers of its responses have no revision.

use super::kv::failure;
use super::{Services, body, decode};
use crate::driver::{Handle, Waiter};
use crate::peer_api::promote::log_if_applied;
use crate::transport::{Body, Call, Reply, Status};
use quorate_api::etcdserverpb::{
    Member as ApiMember, MemberAddRequest, MemberAddResponse, MemberListRequest,
    MemberListResponse, MemberPromoteRequest, MemberPromoteResponse, MemberRemoveRequest,
    MemberRemoveResponse, MemberUpdateRequest, MemberUpdateResponse, ResponseHeader,
};
use quorate_api::{Code, Error};
use quorate_go::peer_urls::{parse_urls, texts};
use quorate_node::ids::member_id;
use quorate_node::store::membership::Member;
use quorate_node::{MemberChange, Reply as MemberReply};
use std::time::{SystemTime, UNIX_EPOCH};

/// The header and the members, which every response of the service has.
fn listed(member: &Handle) -> (Option<ResponseHeader>, Vec<ApiMember>) {
    let view = member.view();
    (header(member), view.membership.iter().map(spell).collect())
}

fn header(member: &Handle) -> Option<ResponseHeader> {
    let header = super::header(member.cluster_id(), member.member_id(), member.term());
    Some(header)
}

fn spell(member: &Member) -> ApiMember {
    ApiMember {
        id: member.id,
        name: member.name.clone(),
        peer_ur_ls: member.peer_urls.clone(),
        client_ur_ls: member.client_urls.clone(),
        is_learner: member.is_learner,
    }
}

/// The gRPC status for a change of members that was refused.
fn refused(error: Error) -> Status {
    match error {
        // etcd returns this error without a code.
        Error::MemberNotEnoughStarted => Status::new(Code::Unknown, error.text()),
        error => error.into(),
    }
}

/// The change's name in Raft's protocol, which the log shows.
fn kind(change: &MemberChange) -> (&'static str, u64) {
    match change {
        MemberChange::Add(member) if member.is_learner => ("ConfChangeAddLearnerNode", member.id),
        MemberChange::Add(member) => ("ConfChangeAddNode", member.id),
        MemberChange::Remove(id) => ("ConfChangeRemoveNode", *id),
        MemberChange::Update { id, .. } => ("ConfChangeUpdateNode", *id),
        MemberChange::Promote(id) => ("ConfChangeAddNode", *id),
    }
}

/// The member that a request describes. Its id depends on its URLs and the time, so a removed
/// member that is added again gets a new id.
fn new_member(request: &MemberAddRequest, now_s: u64) -> Result<Member, Error> {
    let peer_urls = parse_urls(&request.peer_ur_ls).map_err(|_| Error::MemberBadURLs)?;
    let peer_urls = texts(&peer_urls);
    Ok(Member {
        id: member_id(&peer_urls, &now_s.to_string()),
        peer_urls,
        is_learner: request.is_learner,
        ..Default::default()
    })
}

impl Services {
    pub(super) fn member_list(&self, call: &Call) -> Result<Reply, Status> {
        let request: MemberListRequest = decode(call.message())?;
        let member = self.member.clone();
        let list = move || {
            let (header, members) = listed(&member);
            body(&MemberListResponse { header, members })
        };
        if !request.linearizable || self.member.reads_are_local() {
            return Ok(Reply::Now(list()));
        }
        let caller = call.responder();
        self.member
            .linearizable(Box::new(move |reply, batch| match reply {
                MemberReply::Ready => caller.respond_in(Ok(list()), batch),
                other => caller.respond_in(Err(failure(other)), batch),
            }));
        Ok(Reply::Later)
    }

    pub(super) fn member_add(&self, call: &Call) -> Result<Reply, Status> {
        let request: MemberAddRequest = decode(call.message())?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let added = new_member(&request, now.map_or(0, |now| now.as_secs()))?;
        let member = Some(spell(&added));
        self.change(MemberChange::Add(added), call, |(header, members)| {
            body(&MemberAddResponse {
                header,
                member,
                members,
            })
        })
    }

    pub(super) fn member_remove(&self, call: &Call) -> Result<Reply, Status> {
        let request: MemberRemoveRequest = decode(call.message())?;
        self.change(
            MemberChange::Remove(request.id),
            call,
            |(header, members)| body(&MemberRemoveResponse { header, members }),
        )
    }

    /// As in etcd, the URLs are not checked.
    pub(super) fn member_update(&self, call: &Call) -> Result<Reply, Status> {
        let request: MemberUpdateRequest = decode(call.message())?;
        let change = MemberChange::Update {
            id: request.id,
            peer_urls: request.peer_ur_ls,
        };
        self.change(change, call, |(header, members)| {
            body(&MemberUpdateResponse { header, members })
        })
    }

    pub(super) fn member_promote(&self, call: &Call) -> Result<Reply, Status> {
        let request: MemberPromoteRequest = decode(call.message())?;
        let (peers, caller) = (self.peers.clone(), call.responder());
        self.peers.runtime.spawn(async move {
            let answer = match peers.promote(request.id).await {
                Ok(members) => Ok(body(&MemberPromoteResponse {
                    header: header(&peers.member),
                    members: members.iter().map(spell).collect(),
                })),
                Err(error) => Err(refused(error)),
            };
            caller.respond(answer);
        });
        Ok(Reply::Later)
    }

    /// Lets the member change the cluster, and answers with the members after the change.
    fn change(
        &self,
        change: MemberChange,
        call: &Call,
        respond: impl FnOnce((Option<ResponseHeader>, Vec<ApiMember>)) -> Body + Send + 'static,
    ) -> Result<Reply, Status> {
        let (handle, caller) = (self.member.clone(), call.responder());
        let (kind, id) = kind(&change);
        let waiter = Waiter::Callback(Box::new(move |reply, batch| {
            log_if_applied(&handle, &reply, kind, id);
            let answer = match reply {
                MemberReply::Outcome(Ok(_)) | MemberReply::Ready => Ok(respond(listed(&handle))),
                MemberReply::Outcome(Err(error)) | MemberReply::Failed(error) => {
                    Err(refused(error))
                }
            };
            caller.respond_in(answer, batch);
        }));
        self.member.ask(Box::new(move |member, _| {
            member.change_membership(&change, waiter);
        }))?;
        Ok(Reply::Later)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(urls: &[&str]) -> MemberAddRequest {
        MemberAddRequest {
            peer_ur_ls: urls.iter().map(|url| (*url).to_owned()).collect(),
            is_learner: true,
        }
    }

    #[test]
    fn a_new_member_has_an_id_of_its_urls_and_the_time() {
        let member = new_member(&asked(&["http://b:2", " http://a:1"]), 1700000000).unwrap();
        assert_eq!(member.peer_urls, ["http://a:1", "http://b:2"]);
        assert!(member.is_learner && member.name.is_empty());
        let joined = ["http://a:1http://b:21700000000".to_owned()];
        assert_eq!(member.id, member_id(&joined, ""));
        let later = new_member(&asked(&["http://a:1", "http://b:2"]), 1700000001).unwrap();
        assert_ne!(member.id, later.id);
        assert_eq!(
            new_member(&asked(&["http://a"]), 1),
            Err(Error::MemberBadURLs)
        );
        assert_eq!(new_member(&asked(&[]), 1), Err(Error::MemberBadURLs));
    }

    #[test]
    fn too_few_started_members_have_a_code_of_their_own() {
        let status = refused(Error::MemberNotEnoughStarted);
        assert_eq!(status.code, Code::Unknown);
        assert_eq!(
            status.message,
            "etcdserver: re-configuration failed due to not enough started members"
        );
        assert_eq!(refused(Error::Unhealthy).code, Code::Unavailable);
    }
}
