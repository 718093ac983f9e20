//! The gRPC services.
//!
//! Handlers run on the thread of the client's connection and never block. A call that needs the
//! log, or a long read, is answered later through its responder. The checks here only save work:
//! the member checks again when it applies the entry.

pub mod answer;
mod cluster;
mod defragment;
mod downgrade;
mod feed;
mod health;
mod keep_alive;
mod kv;
mod lease;
mod long_answers;
mod maintenance;
mod propose;
mod range_stream;
mod required_leader;
mod snapshot;
#[cfg(test)]
mod tests;
mod watch;

use crate::config::{Config, FeatureGates, Gate};
use crate::driver::Handle;
use crate::http::Http;
use crate::metrics::METRICS;
use crate::metrics::calls::{self, RequestType};
use crate::peer_api::Peers;
use crate::request_log::{self, Thresholds};
use crate::transport::{
    Body, Call, Ended, HttpReply, HttpRequest, Lookup, MethodId, MethodKind, Reply, Service,
    Status, StreamHandler, StreamSink,
};
use bytes::Bytes;
use long_answers::LongAnswers;
use prost::{Message, Name};
use quorate_api as api;
use quorate_api::checks;
use quorate_api::etcdserverpb::{
    AuthStatusRequest, AuthenticateRequest, RangeRequest, ResponseHeader,
};
use quorate_api::wire::{DecodeError, read_request};
use quorate_api::{Code, Error, Method};
use required_leader::requires_leader;
use std::sync::Arc;
use std::time::Instant;

/// Limits and settings of the services.
#[derive(Clone, Debug)]
pub struct Limits {
    /// `--max-request-bytes`
    pub max_request_bytes: usize,
    /// `--max-txn-ops`
    pub max_txn_ops: usize,
    /// `--quota-backend-bytes`, which Status shows.
    pub quota_bytes: i64,
    /// How many snapshots are sent at the same time at most.
    pub max_snapshots: usize,
    /// Calls that take longer are logged.
    pub(crate) slow: Thresholds,
    pub(crate) feature_gates: FeatureGates,
}

impl Limits {
    pub(crate) fn of(config: &Config) -> Limits {
        Limits {
            max_request_bytes: config.max_request_bytes,
            max_txn_ops: config.max_txn_ops,
            quota_bytes: config.quota_backend_bytes,
            max_snapshots: 8,
            slow: Thresholds {
                unary: config.warning_unary_request_duration,
                apply: config.warning_apply_duration,
            },
            feature_gates: config.feature_gates,
        }
    }
}

pub struct Services {
    pub(crate) member: Handle,
    pub(crate) peers: Peers,
    pub(crate) limits: Limits,
    health: health::Health,
    leader_streams: required_leader::LeaderStreams,
    pub(crate) watch_streams: std::sync::atomic::AtomicU64,
    pub(crate) snapshots: Arc<std::sync::atomic::AtomicUsize>,
    long_answers: Arc<LongAnswers>,
    reader: Arc<kv::Reader>,
    defragmentations: defragment::Waiting,
}

/// The header of a response, without a revision.
pub fn header(cluster_id: u64, member_id: u64, raft_term: u64) -> ResponseHeader {
    ResponseHeader {
        cluster_id,
        member_id,
        revision: 0,
        raft_term,
    }
}

/// Decodes a request by etcd's rules. The error has grpc-go's status.
pub(crate) fn decode<T: Message + Default + Name>(message: &Bytes) -> Result<T, Status> {
    read_request(message).map_err(not_decoded)
}

fn not_decoded(error: DecodeError) -> Status {
    Status::new(
        Code::Internal,
        format!("grpc: error unmarshalling request: {error}"),
    )
}

pub(crate) fn method_of(call: &Call) -> Method {
    Method::ALL[usize::from(call.method().0)]
}

/// Encodes a response.
pub(crate) fn body<T: Message>(answer: &T) -> Body {
    Body::Whole(answer.encode_to_vec().into())
}

/// The gRPC status for an error of the store.
pub(crate) fn store_status(error: quorate_node::store::Error) -> Status {
    match error {
        quorate_node::store::Error::Api(error) => error.into(),
        other => {
            tracing::error!("error" = %other, "a read failed");
            Status::new(Code::DataLoss, format!("etcdserver: {other}"))
        }
    }
}

pub(crate) fn not_served(what: &str) -> Status {
    Status::new(
        Code::Unimplemented,
        format!("etcdserver: {what} is not served by this version"),
    )
}

impl Services {
    pub fn new(peers: Peers, limits: Limits) -> Services {
        let stops = limits.feature_gates.is_on(Gate::StopGRPCServiceOnDefrag);
        let long_answers = Arc::<LongAnswers>::default();
        let reader = kv::Reader {
            member: peers.member.clone(),
            long_answers: long_answers.clone(),
        };
        Services {
            member: peers.member.clone(),
            peers,
            health: health::Health::new(stops),
            limits,
            leader_streams: Default::default(),
            watch_streams: std::sync::atomic::AtomicU64::new(1),
            snapshots: Arc::default(),
            long_answers,
            reader: Arc::new(reader),
            defragmentations: defragment::Waiting::default(),
        }
    }

    /// Ends answers and defragmentations that have waited too long for a client. To be called a few
    /// times a second.
    pub(crate) fn look_at_clock(&self, now: Instant) {
        self.long_answers.end_stalled(now);
        self.defragmentations.give_up(now, &self.long_answers);
    }

    /// The header of a response.
    pub(crate) fn header(&self, revision: i64) -> ResponseHeader {
        let member = &self.member;
        ResponseHeader {
            revision,
            ..header(member.cluster_id(), member.member_id(), member.term())
        }
    }

    fn check_leader(&self, call: &Call) -> Result<(), Status> {
        if requires_leader(call) && self.member.leader() == 0 {
            return Err(Error::NoLeader.into());
        }
        Ok(())
    }

    /// Refuses calls to a learner but Status, Snapshot and serializable reads.
    fn check_learner(&self, call: &Call) -> Result<(), Status> {
        if !self.member.is_learner() {
            return Ok(());
        }
        let is_served = match method_of(call) {
            Method::MaintenanceStatus | Method::MaintenanceSnapshot => true,
            Method::KVRange => decode::<RangeRequest>(call.message())?.serializable,
            _ => false,
        };
        if is_served {
            Ok(())
        } else {
            Err(Error::NotSupportedForLearner.into())
        }
    }

    /// Handles a unary call.
    pub(crate) fn unary(self: &Arc<Self>, call: &Call) -> Result<Reply, Status> {
        self.check_leader(call)?;
        self.check_learner(call)?;
        let method = method_of(call);
        match method {
            Method::KVRange => self.range(call),
            Method::KVPut => self.put(call),
            Method::KVDeleteRange => self.delete_range(call),
            Method::KVTxn => self.txn(call),
            Method::KVCompact => self.compact(call),
            Method::LeaseLeaseGrant => self.lease_grant(call),
            Method::LeaseLeaseRevoke => self.lease_revoke(call),
            Method::LeaseLeaseTimeToLive => self.lease_time_to_live(call),
            Method::LeaseLeaseLeases => self.lease_leases(call),
            Method::ClusterMemberList => self.member_list(call),
            Method::ClusterMemberAdd => self.member_add(call),
            Method::ClusterMemberRemove => self.member_remove(call),
            Method::ClusterMemberUpdate => self.member_update(call),
            Method::ClusterMemberPromote => self.member_promote(call),
            Method::MaintenanceAlarm => self.alarm(call),
            Method::MaintenanceStatus => self.status(call),
            Method::MaintenanceDefragment => self.defragment(call),
            Method::MaintenanceHash => self.hash(call),
            Method::MaintenanceHashKV => self.hash_kv(call),
            Method::MaintenanceMoveLeader => self.move_leader(call),
            Method::MaintenanceDowngrade => self.downgrade(call),
            Method::AuthAuthStatus => {
                let _checked: AuthStatusRequest = decode(call.message())?;
                Ok(Reply::Now(body(&api::etcdserverpb::AuthStatusResponse {
                    header: Some(self.header(self.member.view().revision)),
                    enabled: false,
                    auth_revision: 1,
                })))
            }
            Method::AuthAuthenticate => {
                let _checked: AuthenticateRequest = decode(call.message())?;
                Err(Error::AuthNotEnabled.into())
            }
            Method::HealthCheck => self.health_check(call),
            _ if method.service() == "etcdserverpb.Auth" => Err(not_served("authentication")),
            _ => Err(not_served(method.service())),
        }
    }
}

impl Services {
    /// Handles a streaming call.
    pub(crate) fn stream(
        &self,
        call: &Call,
        sink: StreamSink,
    ) -> Result<Box<dyn StreamHandler>, Status> {
        self.check_leader(call)?;
        self.check_learner(call)?;
        let method = method_of(call);
        let required = requires_leader(call).then(|| sink.clone());
        let handler = match method {
            Method::WatchWatch => self.open_watch(call, sink),
            Method::LeaseLeaseKeepAlive => self.open_keep_alive(sink),
            Method::KVRangeStream => self.open_range_stream(sink),
            Method::MaintenanceSnapshot => self.open_snapshot(call, sink),
            Method::HealthWatch => self.open_health_watch(sink),
            _ => return Err(not_served(method.service())),
        };
        if let Some(sink) = required {
            self.leader_streams.add(sink);
        }
        Ok(handler)
    }
}

/// Counts the client's messages for the metrics.
struct CountedStream {
    method: Method,
    handler: Box<dyn StreamHandler>,
}

impl StreamHandler for CountedStream {
    fn on_message(&mut self, message: Bytes) -> Result<(), Status> {
        calls::received(self.method, message.len());
        self.handler.on_message(message)
    }

    fn on_half_close(&mut self) {
        self.handler.on_half_close();
    }

    fn on_cancel(&mut self) {
        self.handler.on_cancel();
    }

    fn on_writable(&mut self) {
        self.handler.on_writable();
    }
}

/// Serves the connections of one listener.
pub struct Frontend {
    pub services: Arc<Services>,
    /// Whether this port serves gRPC.
    pub grpc: bool,
    pub http: Http,
}

impl Service for Frontend {
    fn method(&self, path: &str) -> Lookup {
        if let Some(method) = Method::from_path(path).filter(|_| self.grpc) {
            let kind = match (method.client_streaming(), method.server_streaming()) {
                (false, false) => MethodKind::Unary,
                (false, true) => MethodKind::ServerStream,
                (true, _) => MethodKind::Bidi,
            };
            return Lookup::Method(MethodId(method as u16), kind);
        }
        let service = path
            .trim_start_matches('/')
            .rsplit_once('/')
            .map_or("", |(s, _)| s);
        if self.grpc && Method::knows_service(service) {
            Lookup::UnknownMethod
        } else {
            Lookup::UnknownService
        }
    }

    fn call(&self, call: &Call) -> Reply {
        let method = method_of(call);
        calls::started(method, call.client_api_version());
        calls::received(method, call.message().len());
        self.services.unary(call).unwrap_or_else(Reply::Error)
    }

    fn open_stream(&self, call: &Call, sink: StreamSink) -> Result<Box<dyn StreamHandler>, Status> {
        let method = method_of(call);
        calls::started(method, call.client_api_version());
        let handler = self.services.stream(call, sink)?;
        Ok(Box::new(CountedStream { method, handler }))
    }

    fn sent(&self, method: MethodId, bytes: usize) {
        calls::sent(Method::ALL[usize::from(method.0)], bytes);
    }

    fn ended(&self, ended: &Ended<'_>) {
        let method = method_of(ended.call);
        let slow = &self.services.limits.slow;
        let extensive = METRICS.is_extensive();
        let took = if extensive || slow.need_clock() {
            ended.began.elapsed()
        } else {
            ended.now - ended.began
        };
        // The messages of a stream were counted when they were sent.
        if !method.server_streaming() {
            calls::sent(method, ended.answer.map_or(0, Body::len));
        }
        calls::ended(method, ended.code, extensive.then_some(took));
        if let Some(kind) = RequestType::of(method, ended.code, ended.deferred) {
            calls::answered(kind, ended.code, took);
        }
        if !method.server_streaming() && slow.are_exceeded_by(took) {
            slow.log(&request_log::Call {
                method,
                request: Some(ended.call.message()),
                answer: ended.answer,
                took,
                remote: ended.call.peer().address.to_string(),
            });
        }
    }

    fn flush(&self) {
        self.services.member.flush();
    }

    fn http(&self, request: HttpRequest) -> HttpReply {
        crate::http::serve(self.services.clone(), request, self.http.clone())
    }
}
