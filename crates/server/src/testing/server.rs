//! A member with its services and a client, for tests of calls.

use crate::config::Config;
use crate::services::{Limits, Services};
use crate::testing::TestMember;
use crate::transport::{
    Answered, Body, Call, MethodId, Peer, PeerAddress, Reply, Status, StreamHandler,
    StreamMessages, StreamSink,
};
use bytes::Bytes;
use http::HeaderMap;
use prost::Message;
use quorate_api::Method;
use quorate_api::etcdserverpb::{PutRequest, RangeRequest};
use std::future::{Future, poll_fn};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use tokio::runtime::Runtime;

/// After this time, a test gives up.
const PATIENCE: Duration = Duration::from_secs(60);

pub struct TestServer {
    pub services: Arc<Services>,
    pub runtime: Runtime,
    _turn: MutexGuard<'static, ()>,
}

/// The client's side of a streaming call.
pub struct Stream {
    /// Takes the client's messages.
    pub handler: Box<dyn StreamHandler>,
    messages: StreamMessages,
}

/// The client.
pub fn peer() -> Arc<Peer> {
    Arc::new(Peer {
        address: PeerAddress::Unix,
        tls: None,
    })
}

/// A call, and a future of its answer if the call is not answered at once.
pub fn call(method: Method, request: &impl Message) -> (Call, Answered) {
    let message = request.encode_to_vec().into();
    Call::within_process(MethodId(method as u16), message, HeaderMap::new(), peer())
}

/// Reads all keys of [`TestServer::with_keys`].
pub fn all_keys() -> RangeRequest {
    RangeRequest {
        key: "k".into(),
        range_end: "l".into(),
        ..Default::default()
    }
}

impl TestServer {
    pub fn start(config: &Config) -> TestServer {
        TestServer::of(TestMember::start(config, Duration::from_secs(3600)), config)
    }

    pub fn of(lone: TestMember, config: &Config) -> TestServer {
        TestServer {
            services: Arc::new(Services::new(lone.peers, Limits::of(config))),
            runtime: lone.runtime,
            _turn: lone.turn,
        }
    }

    /// A member that holds 100 keys with 20 kB each.
    pub fn with_keys() -> TestServer {
        let config = Config::of_flags(&["--data-dir=/m"]);
        let served = TestServer::start(&config);
        for i in 0..100 {
            let put = PutRequest {
                key: format!("k{i:03}").into(),
                value: vec![b'v'; 20_000].into(),
                ..Default::default()
            };
            served.ask(Method::KVPut, &put).unwrap();
        }
        served
    }

    /// Waits for a future that must become ready.
    pub fn wait<F: Future>(&self, what: F) -> F::Output {
        let timed = async { tokio::time::timeout(PATIENCE, what).await };
        self.runtime.block_on(timed).expect("it becomes ready")
    }

    /// Makes a unary call.
    pub fn ask(&self, method: Method, request: &impl Message) -> Result<Body, Status> {
        let (call, answered) = call(method, request);
        let reply = self.services.unary(&call);
        self.services.member.flush();
        match reply? {
            Reply::Now(body) => Ok(body),
            Reply::Error(status) => Err(status),
            Reply::Later => self.wait(answered),
        }
    }

    /// Opens a stream with a request. The answers are not read yet.
    pub fn open(&self, method: Method, request: &impl Message) -> Stream {
        let (sink, messages) = StreamSink::within_process();
        let (call, _) = call(method, request);
        let mut handler = self.services.stream(&call, sink).unwrap();
        handler.on_message(request.encode_to_vec().into()).unwrap();
        self.services.member.flush();
        Stream { handler, messages }
    }

    /// The next message of a stream, or the status with which it ended.
    pub fn next(&self, stream: &mut Stream) -> Result<Bytes, Status> {
        self.next_body(stream).map(whole)
    }

    /// Like [`TestServer::next`], for a message that is read from the store later.
    pub fn next_body(&self, stream: &mut Stream) -> Result<Body, Status> {
        let message = self.wait(poll_fn(|cx| stream.messages.poll(cx)));
        if stream.messages.take_writable() {
            stream.handler.on_writable();
        }
        message
    }
}

/// All bytes of a message.
pub fn whole(body: Body) -> Bytes {
    match body {
        Body::Whole(bytes) => bytes,
        Body::Parts(parts) => parts.concat().into(),
        Body::Source { len, mut source } => {
            let mut all = Vec::new();
            while let Some(chunk) = source.next_chunk(len) {
                all.extend_from_slice(&chunk);
            }
            assert_eq!(all.len(), len);
            all.into()
        }
    }
}
