//! Asking the leader what only the leader knows: renewals and remaining times of leases, whether a
//! learner has caught up.
//!
//! As in etcd, a request waits until there is a leader, tries each of the leader's peer URLs, and begins
//! again until its time is over. If this member becomes the leader meanwhile, it sends the request to itself.

use super::Peers;
use bytes::Bytes;
use http::{Request, Response};
use quorate_api::Error;
use quorate_node::store::membership::Member;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Pause before the leader is asked again.
const PAUSE: Duration = Duration::from_millis(50);

/// How an answer of the leader is taken.
pub(crate) enum LeaderAnswer<R> {
    /// As the result.
    Final(R),
    /// As a failure that may pass: the next URL is tried.
    Retry,
}

impl Peers {
    /// Sends a request to the leader until `read` takes an answer as final. Fails if there is no leader, or no
    /// final answer in time.
    pub(super) async fn ask_leader<R>(
        &self,
        request: Request<Bytes>,
        read: impl Fn(&Response<Bytes>) -> LeaderAnswer<R>,
    ) -> Result<R, Error> {
        let deadline = Instant::now() + self.timings.request;
        loop {
            let leader = self.leader(deadline).await?;
            for url in &leader.peer_urls {
                let left = deadline.saturating_duration_since(Instant::now());
                if left.is_zero() {
                    return Err(Error::Timeout);
                }
                let answer = self.client.send(url, request.clone(), left).await;
                if let Ok(answer) = answer
                    && let LeaderAnswer::Final(told) = read(&answer)
                {
                    return Ok(told);
                }
            }
            if Instant::now() + PAUSE >= deadline {
                return Err(Error::Timeout);
            }
            sleep(PAUSE).await;
        }
    }

    /// Waits until there is a leader.
    async fn leader(&self, deadline: Instant) -> Result<Member, Error> {
        loop {
            let view = self.member.view();
            if let Some(leader) = view.membership.get(self.member.leader()) {
                if leader.peer_urls.is_empty() {
                    return Err(Error::NoLeader);
                }
                return Ok(leader.clone());
            }
            if self.member.is_stopping() {
                return Err(Error::Stopped);
            }
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(Error::NoLeader);
            }
            sleep(self.timings.tick.min(left)).await;
        }
    }
}
