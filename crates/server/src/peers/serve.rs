//! Serves the peer port: raft's paths here, all others by [`super::PeerEndpoints`].
//!
//! Invariants:
//! - A connection that asks for nothing is closed after the read timeout, as is one whose request stops
//!   arriving.
//! - A request is refused by its method, path and headers before its body is read.
//!
//! Source: `http.go` of etcd's rafthttp, `embed/etcd.go`.

use super::body::{BodyError, Sender, read_whole};
use super::connections::Slot;
use super::dial::{TCP_KEEPALIVE, WriteTimed};
use super::hub::Hub;
use super::identity::{CLUSTER_ID, QUORATE_VERSION, SERVER_VERSION};
use super::response::{Answer, Reply, empty, error, whole};
use super::{probe, raft_requests, snapshot_receiver};
use crate::logging::time_before;
use crate::transport::{Accepted, Acceptor, HttpRequest, Listener, Secure, Socket};
use bytes::Bytes;
use http::header::HeaderValue;
use http::{Request, StatusCode};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use quorate_node::ETCD_VERSION;
use quorate_tls::error_chain;
use std::convert::Infallible;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::yield_now;
use tokio::time::timeout;

/// Bytes of a connection's buffers, and so of a request's head.
const BUFFER_BYTES_MAX: usize = 64 << 10;

/// How long the other end of a connection that this one closes may take to read its last answer, and
/// how many bytes it may send meanwhile.
const LINGER: Duration = Duration::from_millis(500);
const LINGER_BYTES_MAX: u64 = 64 << 20;

/// A socket that other members connect to.
pub struct Port {
    pub listener: Listener,
    /// `None` at a port without TLS.
    pub secure: Option<Arc<dyn Secure>>,
}

/// Accepts connections for as long as the task runs.
pub(super) async fn listen(hub: Rc<Hub>, port: Port) {
    let acceptor = Acceptor::new(port.listener);
    loop {
        let accepted = acceptor.accept().await;
        let has_reserved_descriptor = accepted.has_reserved_descriptor();
        let slot = hub.connections.take(accepted.address().ip()).await;
        slot.serve(|slot| serve(hub.clone(), accepted, port.secure.clone(), slot));
        if has_reserved_descriptor {
            hub.connections.spare_descriptors();
            // So that they are closed before the next one is accepted.
            yield_now().await;
        }
    }
}

async fn serve(hub: Rc<Hub>, accepted: Accepted, secure: Option<Arc<dyn Secure>>, slot: Slot) {
    let Ok((socket, client)) = accepted.open(TCP_KEEPALIVE, secure.as_deref()).await else {
        // The client has hung up, or its handshake has failed and was logged.
        return;
    };
    let client = Arc::new(client);
    let slot = Rc::new(slot);
    let service = service_fn(|mut request: Request<Incoming>| {
        let (hub, slot) = (hub.clone(), slot.clone());
        request.extensions_mut().insert(client.clone());
        async move { Ok::<_, Infallible>(answer(&hub, &slot, request).await) }
    });
    let settings = &hub.local.settings;
    let socket = WriteTimed::new(socket, settings.write_timeout);
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(settings.read_timeout)
        .max_buf_size(BUFFER_BYTES_MAX)
        .serve_connection(TokioIo::new(socket), service)
        .without_shutdown()
        .await;
    match served {
        Ok(parts) => close(parts.io.into_inner()).await,
        Err(error) => tracing::debug!(
            "remote-address" = client.address.to_string(),
            "error" = error_chain(&error),
            "a connection to the peer port ended"
        ),
    }
}

/// Closes a connection once the other end has read its last answer. A socket that is closed while
/// bytes wait in it, as those of a body that was refused, resets the connection, and the answer is
/// lost.
async fn close(mut socket: WriteTimed<Socket>) {
    let closing = async {
        socket.shutdown().await?;
        let mut rest = socket.take(LINGER_BYTES_MAX);
        tokio::io::copy(&mut rest, &mut tokio::io::sink()).await
    };
    // The other end may have hung up, or may still be sending after [`LINGER`].
    let _over = timeout(LINGER, closing).await;
}

async fn answer(hub: &Rc<Hub>, slot: &Slot, request: Request<Incoming>) -> Reply {
    let path = request.uri().path();
    match path {
        "/raft" => {
            let reply = raft_requests::message(hub, slot, request).await;
            with_cluster_id(hub, reply)
        }
        "/raft/snapshot" => {
            let reply = snapshot_receiver::answer(hub, slot, request).await;
            with_cluster_id(hub, reply)
        }
        probe::PATH => probing(),
        _ if path.starts_with("/raft/stream/") => {
            let mut response = with_cluster_id(hub, raft_requests::stream(hub, slot, &request));
            let version = HeaderValue::from_static(ETCD_VERSION);
            response.headers_mut().insert(SERVER_VERSION, version);
            let own = HeaderValue::from_static(env!("CARGO_PKG_VERSION"));
            response.headers_mut().insert(QUORATE_VERSION, own);
            response
        }
        _ if path.starts_with("/raft/") => error(StatusCode::NOT_FOUND, "404 page not found"),
        _ => other(hub, request).await,
    }
}

fn with_cluster_id(hub: &Hub, mut response: Reply) -> Reply {
    let id = HeaderValue::from_str(&hub.local.identity.cluster);
    let id = id.expect("hexadecimal digits make a header");
    response.headers_mut().insert(CLUSTER_ID, id);
    response
}

fn probing() -> Reply {
    let now = time_before(Duration::ZERO);
    whole(
        StatusCode::OK,
        format!("{{\"OK\":true,\"Now\":\"{now}\"}}\n"),
    )
}

/// Passes a request to the endpoints that are not raft's.
async fn other(hub: &Hub, request: Request<Incoming>) -> Reply {
    let (head, mut body) = request.into_parts();
    let most = match hub.endpoints.admit(&head.method, head.uri.path()) {
        Ok(most) => most,
        Err(refused) => return refused.map(Answer::Other),
    };
    if most == 0 {
        let request = HttpRequest::from_parts(head, Bytes::new());
        return hub.endpoints.http(request).await.map(Answer::Other);
    }
    let body = match read_whole(hub, &mut body, most, Sender::Stranger).await {
        Ok(body) => body,
        Err(BodyError::TooLong) => {
            return error(StatusCode::PAYLOAD_TOO_LARGE, "request body too large");
        }
        Err(BodyError::Overloaded) => return empty(StatusCode::SERVICE_UNAVAILABLE),
        Err(BodyError::Timeout | BodyError::Broken(_)) => {
            return error(StatusCode::BAD_REQUEST, "error reading body");
        }
    };
    let request = HttpRequest::from_parts(head, body);
    hub.endpoints.http(request).await.map(Answer::Other)
}
