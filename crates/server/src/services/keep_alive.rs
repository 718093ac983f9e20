//! Lease.LeaseKeepAlive: renews leases.
//!
//! If this member is the leader, its loop renews the lease and answers at once. If another member
//! is the leader, or entries are still to be applied, or the lease is being revoked, the renewal
//! is queued. A task of the stream handles the queue in order, and later renewals of the stream
//! wait behind it.
//!
//! Invariants: a stream has at most one task, which runs while the queue is not empty. A renewal
//! counts towards the stream's limit until it is answered; beyond the limit, the stream is not
//! read. If the client has closed its side, the stream ends with the answer to its last renewal.

use super::kv::Reader;
use super::lease::lease_status;
use super::{Services, body, decode};
use crate::config::Gate;
use crate::driver::Waiter;
use crate::peer_api::Peers;
use crate::peer_api::leases::{LeaseError, RenewalAttempt, is_behind, is_ticking, try_renew};
use crate::transport::{Held, Status, StreamHandler, StreamSink, WakeBatch};
use bytes::Bytes;
use quorate_api::Error;
use quorate_api::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse, ResponseHeader};
use quorate_failpoints::fail_point;
use quorate_node::{Replica, Revocation};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The bytes for which a renewal counts towards the limit of its stream.
const RENEWAL_BYTES: usize = 512;

impl Services {
    pub(super) fn open_keep_alive(&self, sink: StreamSink) -> Box<dyn StreamHandler> {
        Box::new(KeepAlive {
            unanswered: Some(Arc::new(Unanswered(sink.clone()))),
            stream: Stream {
                reader: self.reader(),
                peers: self.peers.clone(),
                fast: self.limits.feature_gates.is_on(Gate::FastLeaseKeepAlive),
                sink,
                queue: Arc::default(),
            },
        })
    }
}

/// The renewals for the stream's task.
#[derive(Default)]
struct Queue {
    renewals: VecDeque<Renewal>,
    running: bool,
}

/// A lease to renew. The header is made before the renewal, so that no answer has a revision after
/// the one that revoked the lease.
struct Renewal {
    id: i64,
    header: ResponseHeader,
    arrived_ms: u64,
    _held: Held,
    _unanswered: Arc<Unanswered>,
}

/// The handler holds it until the client closes its side, and each renewal until it is answered.
/// When the last one drops it, the stream ends.
struct Unanswered(StreamSink);

impl Drop for Unanswered {
    fn drop(&mut self) {
        self.0.close(Status::ok());
    }
}

#[derive(Clone)]
struct Stream {
    reader: Arc<Reader>,
    peers: Peers,
    fast: bool,
    sink: StreamSink,
    queue: Arc<Mutex<Queue>>,
}

struct KeepAlive {
    stream: Stream,
    unanswered: Option<Arc<Unanswered>>,
}

impl StreamHandler for KeepAlive {
    fn on_message(&mut self, message: Bytes) -> Result<(), Status> {
        let LeaseKeepAliveRequest { id } = decode(&message)?;
        let stream = self.stream.clone();
        let handle = stream.reader.member.clone();
        let unanswered = self.unanswered.clone();
        let renewal = Renewal {
            id,
            header: stream.reader.header(handle.view().revision),
            arrived_ms: handle.now_ms(),
            _held: stream.sink.hold(RENEWAL_BYTES),
            _unanswered: unanswered.expect("nothing comes after the client has closed its side"),
        };
        if !handle.leads() || !is_ticking(&stream.peers) {
            // The task finds the leader, however long this member's replica takes.
            stream.enqueue(renewal);
            return Ok(());
        }
        fail_point!("beforeCheckpointInLeaseRenew");
        let question = Box::new(move |member: &mut Replica<Waiter>, batch: &mut WakeBatch| {
            stream.renew(renewal, member, batch);
        });
        Ok(handle.ask(question)?)
    }

    fn on_half_close(&mut self) {
        self.unanswered = None;
    }

    fn on_cancel(&mut self) {
        self.stream.queue().renewals.clear();
    }

    fn on_writable(&mut self) {}
}

impl Stream {
    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs on the replica's loop.
    fn renew(self, renewal: Renewal, member: &mut Replica<Waiter>, batch: &mut WakeBatch) {
        let at_once = !self.queue().running
            && member.lessor().is_primary()
            && is_ticking(&self.peers)
            && (self.fast || !is_behind(member));
        if !at_once {
            return self.enqueue(renewal);
        }
        match try_renew(member, renewal.id, renewal.arrived_ms) {
            RenewalAttempt::Renewed(ttl_s) => self.tell(&renewal, ttl_s, batch),
            RenewalAttempt::NotFound => self.tell(&renewal, 0, batch),
            RenewalAttempt::Behind | RenewalAttempt::NotPrimary => self.enqueue(renewal),
            RenewalAttempt::Clearing(ttl_s, cleared) => {
                let runtime = self.peers.runtime.clone();
                runtime.spawn(async move {
                    match cleared.await {
                        Ok(Ok(())) => self.tell(&renewal, ttl_s, &mut WakeBatch::new()),
                        Ok(Err(error)) => self.sink.close(error.into()),
                        Err(_) => self.sink.close(Error::Stopped.into()),
                    }
                });
            }
            RenewalAttempt::Expiring(told) => {
                // Other renewals of the stream need not wait for the revocation.
                let runtime = self.peers.runtime.clone();
                runtime.spawn(async move {
                    match told.await {
                        Ok(Revocation::Gone) => self.tell(&renewal, 0, &mut WakeBatch::new()),
                        Ok(Revocation::CalledOff) => self.enqueue(renewal),
                        Err(_) => self.sink.close(Error::Stopped.into()),
                    }
                });
            }
        }
    }

    fn tell(&self, renewal: &Renewal, ttl: i64, batch: &mut WakeBatch) {
        let response = LeaseKeepAliveResponse {
            header: Some(renewal.header),
            id: renewal.id,
            ttl,
        };
        self.sink.send_in(body(&response), batch);
    }

    /// Queues a renewal and starts the task if it does not run.
    fn enqueue(self, renewal: Renewal) {
        let mut queue = self.queue();
        queue.renewals.push_back(renewal);
        if std::mem::replace(&mut queue.running, true) {
            return;
        }
        drop(queue);
        let runtime = self.peers.runtime.clone();
        runtime.spawn(self.work());
    }

    /// The next renewal for the task. With `None`, the task has to end.
    fn next(&self) -> Option<Renewal> {
        let mut queue = self.queue();
        if self.sink.is_closed() {
            queue.renewals.clear();
        }
        let next = queue.renewals.pop_front();
        queue.running = next.is_some();
        next
    }

    /// The stream's task.
    async fn work(self) {
        while let Some(renewal) = self.next() {
            let ttl_s = self
                .peers
                .renew_lease(renewal.id, renewal.arrived_ms, self.fast);
            match ttl_s.await {
                Ok(ttl_s) => self.tell(&renewal, ttl_s, &mut WakeBatch::new()),
                Err(LeaseError::NotFound) => self.tell(&renewal, 0, &mut WakeBatch::new()),
                Err(error) => {
                    self.queue().renewals.clear();
                    self.sink.close(lease_status(error));
                }
            }
        }
    }
}
