//! /leases and /leases/internal: the leader alone renews leases and knows their remaining times, so other
//! members ask it.
//!
//! Bodies are protobuf: LeaseKeepAliveRequest and its response, LeaseInternalRequest and its
//! response, with empty headers. Before a member answers, it waits until all entries that it knows to be
//! committed are applied. If that takes more than a second, it answers with an error.
//! Source: etcd's leasehttp and v3_server.go.

use super::Peers;
use super::forward::LeaderAnswer;
use super::peer_client::{post, text};
use crate::driver::{Handle, PAGE, Waiter, outcome};
use crate::metrics::METRICS;
use crate::transport::WakeBatch;
use bytes::Bytes;
use http::{Response, StatusCode};
use prost::Message;
use quorate_api::Error;
use quorate_api::etcdserverpb::{
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
    ResponseHeader,
};
use quorate_api::leasepb::{LeaseInternalRequest, LeaseInternalResponse};
use quorate_node::store::lease::Renewal;
use quorate_node::{Replica, Revocation};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// Where leases are renewed.
pub const RENEW_PATH: &str = "/leases";
/// Where they are asked after.
pub const LOOK_UP_PATH: &str = "/leases/internal";
/// Most bytes of a request: it has an id and a flag.
pub(super) const REQUEST_BYTES_MAX: usize = 64 * 1024;
/// How long a member may take to apply what is committed.
const CATCH_UP: Duration = Duration::from_secs(1);
/// A leader that has missed this many ticks asks the others whether it still is the leader.
const TICKS_TRUSTED: u32 = 3;
/// The request timeout is divided by this for that question, so that the client has time to try several members.
const ATTEMPTS: u32 = 3;

/// Why a lease was not renewed or looked up.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LeaseError {
    #[error("lease not found")]
    NotFound,
    /// This member is not the leader.
    #[error("not a primary lessor")]
    NotPrimary,
    /// The member could not be asked, or did not answer in time.
    #[error(transparent)]
    Member(#[from] Error),
}

/// The outcome of an attempt to renew a lease on the replica's loop.
pub(crate) enum RenewalAttempt {
    /// Renewed; its TTL in seconds.
    Renewed(i64),
    /// Renewed, with this TTL in seconds. The log has a checkpoint with a shorter remaining time, by which the
    /// next leader would go; the client gets its answer once a proposal to clear the checkpoint succeeds.
    Clearing(i64, oneshot::Receiver<Result<(), Error>>),
    NotFound,
    /// Not found, but an entry that is committed and not applied yet may grant it.
    Behind,
    /// It has expired, and its revocation is under way.
    Expiring(oneshot::Receiver<Revocation>),
    /// This member is not the leader.
    NotPrimary,
}

/// Whether consensus has ticked lately. If not, this member may have missed an election.
pub(crate) fn is_ticking(
    Peers {
        member, timings, ..
    }: &Peers,
) -> bool {
    let silent_ms = member.now_ms().saturating_sub(member.ticked_ms());
    Duration::from_millis(silent_ms) <= TICKS_TRUSTED * timings.tick
}

/// Whether there are entries that are committed and not applied yet.
pub(crate) fn is_behind(member: &Replica<Waiter>) -> bool {
    member.apply_gap() > 0
}

/// Renews a lease on the loop, if that can be done now. `arrived_ms`: when the request came, on the member's
/// clock.
pub(crate) fn try_renew(member: &mut Replica<Waiter>, id: i64, arrived_ms: u64) -> RenewalAttempt {
    match member.renew(id, arrived_ms) {
        Renewal::Renewed {
            ttl_s,
            clear_checkpoint,
        } => {
            METRICS.leases_renewed.inc();
            if !clear_checkpoint {
                return RenewalAttempt::Renewed(ttl_s);
            }
            let (sender, cleared) = oneshot::channel();
            let tell = move |reply, _: &mut WakeBatch| {
                let _unheard = sender.send(outcome(reply));
            };
            member.clear_checkpoint(id, Waiter::Callback(Box::new(tell)));
            RenewalAttempt::Clearing(ttl_s, cleared)
        }
        Renewal::NotFound if is_behind(member) => RenewalAttempt::Behind,
        Renewal::NotFound => RenewalAttempt::NotFound,
        Renewal::Expiring => {
            let (sender, receiver) = oneshot::channel();
            let tell = move |revocation| {
                let _unheard = sender.send(revocation);
            };
            member.when_revoked(id, Box::new(tell));
            RenewalAttempt::Expiring(receiver)
        }
        Renewal::NotPrimary => RenewalAttempt::NotPrimary,
    }
}

/// The outcome of looking up a lease on the replica's loop.
pub(crate) enum LeaseLookup {
    Found(LeaseInfo),
    NotFound,
    /// This member does not know remaining times, since it is not the leader.
    NotPrimary,
}

/// A lease that was looked up; of its keys, perhaps the first ones only.
pub(crate) struct LeaseInfo {
    id: i64,
    ttl_s: i64,
    granted_s: i64,
    keys: Vec<Arc<[u8]>>,
}

impl LeaseInfo {
    /// Whether there may be keys that are not listed yet.
    pub fn is_part(&self) -> bool {
        self.keys.len() == PAGE
    }

    /// Reads the other keys; see [`Handle::rest`]. The lease may be gone by then.
    pub fn complete(mut self, member: &Handle) -> Result<LeaseInfo, LeaseError> {
        if self.is_part() {
            let id = self.id;
            self.keys = member.rest(self.keys, move |member, last| {
                let last = last.map(|key| &**key);
                let keys = member.lessor().keys(id, last, PAGE);
                keys.ok_or(LeaseError::NotFound)
            })?;
        }
        Ok(self)
    }

    /// The response without a header, which the caller adds.
    pub fn into_response(self) -> LeaseTimeToLiveResponse {
        LeaseTimeToLiveResponse {
            header: None,
            id: self.id,
            ttl: self.ttl_s,
            granted_ttl: self.granted_s,
            keys: self.keys.into_iter().map(Bytes::from_owner).collect(),
        }
    }
}

/// Looks up a lease on the loop.
pub(crate) fn look_up(member: &mut Replica<Waiter>, id: i64, keys: bool) -> LeaseLookup {
    let now_ms = member.now_ms();
    let lessor = member.lessor();
    let Some(info) = lessor.info(id, now_ms) else {
        return LeaseLookup::NotFound;
    };
    let Some(remaining_ms) = info.remaining_ms else {
        return LeaseLookup::NotPrimary;
    };
    LeaseLookup::Found(LeaseInfo {
        id,
        ttl_s: (remaining_ms / 1000) as i64,
        granted_s: info.ttl_s,
        keys: match keys {
            true => lessor.keys(id, None, PAGE).unwrap_or_default(),
            false => Vec::new(),
        },
    })
}

/// Waits until all committed entries are applied, for at most [`CATCH_UP`].
pub(crate) async fn catch_up(member: &Handle) -> Result<(), Error> {
    match tokio::time::timeout(CATCH_UP, member.caught_up()).await {
        Ok(outcome) => outcome,
        Err(_) => Err(Error::TimeoutWaitAppliedIndex),
    }
}

/// [`catch_up`] for a renewal. The lease does not expire because entries take long, even if the answer is an
/// error.
async fn keep_and_catch_up(member: &Handle, id: i64, arrived_ms: u64) -> Result<(), Error> {
    member.ask(Box::new(move |replica, _| {
        replica.renew(id, arrived_ms);
    }))?;
    catch_up(member).await
}

/// Renews a lease on this member, the leader.
async fn renew_here(member: &Handle, id: i64, arrived_ms: u64) -> Result<i64, LeaseError> {
    let mut waited = false;
    loop {
        let tried = member.answer(move |member| try_renew(member, id, arrived_ms));
        match tried.await? {
            RenewalAttempt::Renewed(ttl_s) => return Ok(ttl_s),
            RenewalAttempt::Clearing(ttl_s, cleared) => {
                cleared.await.map_err(|_| Error::Stopped)??;
                return Ok(ttl_s);
            }
            // A lease that was granted by an entry of after the first wait did not exist when the request came.
            RenewalAttempt::Behind if !waited => {
                catch_up(member).await?;
                waited = true;
            }
            RenewalAttempt::NotFound | RenewalAttempt::Behind => return Err(LeaseError::NotFound),
            RenewalAttempt::NotPrimary => return Err(LeaseError::NotPrimary),
            RenewalAttempt::Expiring(told) => {
                return Err(match told.await {
                    Ok(Revocation::Gone) => LeaseError::NotFound,
                    Ok(Revocation::CalledOff) => LeaseError::NotPrimary,
                    Err(_) => Error::Stopped.into(),
                });
            }
        }
    }
}

/// Whether this member, which takes itself for the leader, really is.
async fn is_leader_for_sure(peers: &Peers) -> bool {
    if is_ticking(peers) {
        return true;
    }
    let member = &peers.member;
    let confirmed = tokio::time::timeout(peers.timings.request / ATTEMPTS, member.linearized());
    if let Err(error) = confirmed.await.unwrap_or(Err(Error::Timeout)) {
        tracing::warn!("error" = %error, "Failed to check current member's leadership");
        return false;
    }
    let leader = member.leader();
    if leader != member.member_id() {
        tracing::warn!(
            "local-member-id" = member.member_id(),
            "new-lead" = leader,
            "Current member isn't a leader"
        );
    }
    leader == member.member_id()
}

impl Peers {
    /// Renews a lease here or at the leader; returns its TTL in seconds. `arrived_ms`: when the request came, on
    /// the member's clock. `fast`: a lease that exists is renewed without waiting for committed entries.
    pub(crate) async fn renew_lease(
        &self,
        id: i64,
        arrived_ms: u64,
        fast: bool,
    ) -> Result<i64, LeaseError> {
        let member = &self.member;
        if member.leads() {
            if !is_leader_for_sure(self).await {
                return Err(LeaseError::NotPrimary);
            }
            if !fast {
                keep_and_catch_up(member, id, arrived_ms).await?;
            }
            match renew_here(member, id, arrived_ms).await {
                Err(LeaseError::NotPrimary) => {}
                outcome => return outcome,
            }
        }
        let body = LeaseKeepAliveRequest { id }.encode_to_vec();
        self.ask_leader(post(RENEW_PATH, body), |answer| read_renewal(answer, id))
            .await?
    }

    /// Looks up a lease here or at the leader.
    pub(crate) async fn lease_time_to_live(
        &self,
        id: i64,
        keys: bool,
    ) -> Result<LeaseTimeToLiveResponse, LeaseError> {
        let member = &self.member;
        if member.leads() {
            catch_up(member).await?;
            let known = member.answer(move |member| look_up(member, id, keys));
            return match known.await? {
                LeaseLookup::Found(told) => {
                    let reader = member.clone();
                    let read = member.read(0, move || told.complete(&reader)).await?;
                    Ok(read?.into_response())
                }
                LeaseLookup::NotFound => Err(LeaseError::NotFound),
                // On this error clients try again; on "not primary" they would not.
                LeaseLookup::NotPrimary => Err(Error::LeaderChanged.into()),
            };
        }
        let question = LeaseInternalRequest {
            lease_time_to_live_request: Some(LeaseTimeToLiveRequest { id, keys }),
        };
        let request = post(LOOK_UP_PATH, question.encode_to_vec());
        self.ask_leader(request, |answer| read_time_to_live(answer, id))
            .await?
    }
}

fn read_renewal(answer: &Response<Bytes>, id: i64) -> LeaderAnswer<Result<i64, LeaseError>> {
    match answer.status() {
        StatusCode::OK => match LeaseKeepAliveResponse::decode(answer.body().clone()) {
            Ok(response) if response.id == id => LeaderAnswer::Final(Ok(response.ttl)),
            _ => LeaderAnswer::Retry,
        },
        StatusCode::NOT_FOUND => LeaderAnswer::Final(Err(LeaseError::NotFound)),
        status => again(status, answer),
    }
}

fn read_time_to_live(
    answer: &Response<Bytes>,
    id: i64,
) -> LeaderAnswer<Result<LeaseTimeToLiveResponse, LeaseError>> {
    match answer.status() {
        StatusCode::OK => {
            let decoded = LeaseInternalResponse::decode(answer.body().clone());
            match decoded.map(|decoded| decoded.lease_time_to_live_response) {
                Ok(Some(response)) if response.id == id => LeaderAnswer::Final(Ok(response)),
                _ => LeaderAnswer::Retry,
            }
        }
        StatusCode::NOT_FOUND => LeaderAnswer::Final(Err(LeaseError::NotFound)),
        status => again(status, answer),
    }
}

fn again<R>(status: StatusCode, answer: &Response<Bytes>) -> LeaderAnswer<R> {
    tracing::debug!(
        "status-code" = status.as_u16(),
        "response" = text(answer),
        "the leader did not answer for a lease"
    );
    LeaderAnswer::Retry
}

/// Status and text of a refusal.
pub(super) type Refusal = (StatusCode, String);

fn refuse(error: LeaseError) -> Refusal {
    let status = match error {
        LeaseError::NotFound => StatusCode::NOT_FOUND,
        LeaseError::Member(Error::TimeoutWaitAppliedIndex) => {
            let text = "waiting for node to catch up its applied index has timed out";
            return (StatusCode::REQUEST_TIMEOUT, text.to_owned());
        }
        LeaseError::NotPrimary | LeaseError::Member(_) => StatusCode::BAD_REQUEST,
    };
    (status, error.to_string())
}

fn unreadable() -> Refusal {
    let text = "error unmarshalling request";
    (StatusCode::BAD_REQUEST, text.to_owned())
}

/// Answers [`RENEW_PATH`].
pub(super) async fn serve_renewal(member: &Handle, body: Bytes) -> Result<Vec<u8>, Refusal> {
    let request = LeaseKeepAliveRequest::decode(body).map_err(|_| unreadable())?;
    let arrived_ms = member.now_ms();
    let caught_up = keep_and_catch_up(member, request.id, arrived_ms).await;
    caught_up.map_err(|e| refuse(e.into()))?;
    let ttl = renew_here(member, request.id, arrived_ms);
    let ttl = ttl.await.map_err(refuse)?;
    Ok(LeaseKeepAliveResponse {
        header: None,
        id: request.id,
        ttl,
    }
    .encode_to_vec())
}

/// Answers [`LOOK_UP_PATH`].
pub(super) async fn serve_look_up(member: &Handle, body: Bytes) -> Result<Vec<u8>, Refusal> {
    let request = LeaseInternalRequest::decode(body).map_err(|_| unreadable())?;
    let LeaseTimeToLiveRequest { id, keys } =
        request.lease_time_to_live_request.ok_or_else(unreadable)?;
    catch_up(member).await.map_err(|e| refuse(e.into()))?;
    let known = member.answer(move |member| look_up(member, id, keys)).await;
    match known.map_err(|e| refuse(e.into()))? {
        LeaseLookup::Found(told) => {
            // On a thread for reads: this one carries raft's messages.
            let reader = member.clone();
            let encode = move || {
                let response = LeaseTimeToLiveResponse {
                    header: Some(ResponseHeader::default()),
                    ..told.complete(&reader)?.into_response()
                };
                Ok(LeaseInternalResponse {
                    lease_time_to_live_response: Some(response),
                }
                .encode_to_vec())
            };
            let encoded = member.read(0, encode).await.map_err(LeaseError::from);
            encoded.flatten().map_err(refuse)
        }
        LeaseLookup::NotFound => Err(refuse(LeaseError::NotFound)),
        LeaseLookup::NotPrimary => {
            let text = LeaseError::NotPrimary.to_string();
            Err((StatusCode::INTERNAL_SERVER_ERROR, text))
        }
    }
}

#[cfg(test)]
mod tests;
