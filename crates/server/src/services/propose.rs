//! Proposes clients' requests.
//!
//! An entry holds the request in the form in which all of etcd's versions write it, and not the client's bytes:
//! members of 3.6 read some of those otherwise than members of 3.7 do (a field that comes twice, a field of
//! another wire type), and would apply something else.

use super::Services;
use crate::driver::Waiter;
use crate::transport::{Call, Reply, Status, WakeBatch};
use quorate_api::Error;
use quorate_api::entry::{self, Request, RequestHeader};
use quorate_api::etcdserverpb::AlarmType;
use quorate_node::{Proposal, ProposalKind};

impl Services {
    /// Proposes a client's request. The call is answered when the entry is applied.
    pub(super) fn propose(
        &self,
        request: &Request,
        kind: ProposalKind,
        call: &Call,
    ) -> Result<Reply, Status> {
        let id = self.member.draw_id();
        let header = RequestHeader {
            id,
            ..Default::default()
        };
        let data = entry::wrap(&header, request.kind(), &request.encode_to_vec());
        if data.len() > self.limits.max_request_bytes {
            return Err(Error::RequestTooLarge.into());
        }
        self.member.propose(Proposal {
            id,
            data: data.into(),
            token: Some(Waiter::Answer(call.responder())),
            kind,
        });
        Ok(Reply::Later)
    }

    /// Refuses a write that would exceed the space quota, and raises the NOSPACE alarm. The call is
    /// answered after the alarm is raised, so that the client can find it.
    pub(super) fn refuse_for_space(&self, cost: i64, call: &Call) -> Option<Reply> {
        let view = self.member.borrow_view();
        if view.quota.allows(view.sizes.total, cost) {
            return None;
        }
        let caller = call.responder();
        let refuse = move |_raised, batch: &mut WakeBatch| {
            caller.respond_in(Err(Error::NoSpace.into()), batch);
        };
        let own = self.member.member_id();
        let refused = Waiter::Callback(Box::new(refuse));
        self.member
            .raise_alarm(own, AlarmType::Nospace, Some(refused));
        Some(Reply::Later)
    }
}

#[cfg(test)]
mod tests {
    use crate::config::Config;
    use crate::testing::{TestServer, peer};
    use crate::transport::{Call, MethodId};
    use http::HeaderMap;
    use quorate_api::Method;

    #[test]
    fn members_of_all_versions_read_the_same_in_what_is_proposed() {
        let served = TestServer::start(&Config::of_flags(&["--data-dir=/m"]));
        // To members of 3.6, the second put takes the place of the first; a key that is a number ends them.
        let requests: [(Method, &[u8], &[u8]); 3] = [
            (
                Method::KVTxn,
                b"\x12\x0d\x12\x06\x0a\x01j\x12\x01v\x12\x03\x0a\x01j",
                b"\x12\x08\x12\x06\x0a\x01j\x12\x01v",
            ),
            (
                Method::KVPut,
                b"\x08\x01\x0a\x01k\x12\x01v",
                b"\x0a\x01k\x12\x01v",
            ),
            (
                Method::KVDeleteRange,
                b"\x0a\x01k\x18\x01\x78\x07",
                b"\x0a\x01k\x18\x01",
            ),
        ];
        for (method, sent, plain) in requests {
            let id = MethodId(method as u16);
            let message = sent.to_vec().into();
            let (call, _) = Call::within_process(id, message, HeaderMap::new(), peer());
            assert!(served.services.unary(&call).is_ok());
            let entries = served.services.member.take_proposed();
            let holds = |part: &[u8]| entries[0].windows(part.len()).any(|within| within == part);
            assert!(holds(plain) && !holds(sent), "{method:?}");
        }
    }
}
