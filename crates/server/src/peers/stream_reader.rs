//! Streams that this member reads: it dials, and dials again when they end.
//!
//! Source: `stream.go` of etcd's rafthttp.

use super::client::ClientError;
use super::codec::{CodecError, Decoder, Item, StreamKind};
use super::dial::Connection;
use super::identity::{
    CLUSTER_ID, Incompatible, QUORATE_VERSION, RAFT_TO, hex, serves_streams, text,
};
use super::member::{Failure, IO_TIMEOUT_MIN};
use super::picker::Picker;
use super::status::Status;
use crate::logging::LogLimiter;
use bytes::Bytes;
use http::header::HeaderValue;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::Incoming;
use quorate_failpoints::fail_point;
use quorate_node::wal::raftpb::message_len;
use quorate_tls::error_chain;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout};

/// Time between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The text of the response 410 to a removed member that asks for a stream.
pub(super) const REMOVED: &str = "removed member";

/// Bytes of an error's text that are read.
pub(super) const ERROR_BYTES_MAX: usize = 64 << 10;

/// Why there is no stream.
#[derive(Debug, thiserror::Error)]
enum OpenError {
    #[error("no peer URL to dial")]
    NoUrl,
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("unsupported stream type")]
    Unsupported,
    #[error(transparent)]
    Removed(#[from] Failure),
    #[error("peer {peer} failed to find local node {local}")]
    Unknown { peer: String, local: String },
    #[error(transparent)]
    Incompatible(#[from] Incompatible),
    #[error("unhandled error {0:?} when precondition failed")]
    Precondition(String),
    #[error("unhandled http status {0}")]
    Status(u16),
}

/// How a stream ended.
#[derive(Debug, thiserror::Error)]
enum ReadError {
    #[error("EOF")]
    Ended,
    #[error("{0}")]
    Broken(String),
    #[error("i/o timeout")]
    Timeout,
    #[error(transparent)]
    Codec(#[from] CodecError),
}

/// Reads one kind of stream from one peer, for as long as the task runs.
pub(super) struct StreamReader {
    kind: StreamKind,
    status: Rc<Status>,
    picker: Rc<Picker>,
}

struct OpenStream {
    body: Incoming,
    _quorate: Option<QuoratePeer>,
    _connection: Connection<Empty<Bytes>>,
}

/// While this value lives, the member knows that the peer runs Quorate.
struct QuoratePeer(Rc<Status>);

impl QuoratePeer {
    fn found(status: &Rc<Status>) -> QuoratePeer {
        status.local.member.runs_quorate(status.id, true);
        QuoratePeer(status.clone())
    }
}

impl Drop for QuoratePeer {
    fn drop(&mut self) {
        self.0.local.member.runs_quorate(self.0.id, false);
    }
}

impl StreamReader {
    pub fn new(kind: StreamKind, status: Rc<Status>, picker: Rc<Picker>) -> StreamReader {
        StreamReader {
            kind,
            status,
            picker,
        }
    }

    pub async fn run(self) {
        let (local, remote) = (self.local().to_owned(), hex(self.status.id));
        let name = self.kind.name();
        tracing::info!(
            "stream-reader-type" = name,
            "local-member-id" = local,
            "remote-peer-id" = remote,
            "started stream reader with remote peer"
        );
        // Where two processes take themselves for one member, each replaces the other's stream ten times a
        // second.
        let (opened, lost): (LogLimiter, LogLimiter) =
            (LogLimiter::default(), LogLimiter::default());
        loop {
            let began = Instant::now();
            match self.open().await {
                Err(OpenError::Unsupported) => {}
                Err(error) => self.status.deactivate(name, "dial", &error.to_string()),
                Ok(stream) => {
                    self.status.activate();
                    if let Some(streams) = opened.count() {
                        tracing::info!(
                            "stream-reader-type" = name,
                            "local-member-id" = local,
                            "remote-peer-id" = remote,
                            "streams" = streams,
                            "established TCP streaming connection with remote peer"
                        );
                    }
                    let error = self.read(stream).await;
                    if let Some(streams) = lost.count() {
                        tracing::warn!(
                            "stream-reader-type" = name,
                            "local-member-id" = local,
                            "remote-peer-id" = remote,
                            "streams" = streams,
                            "error" = error.to_string(),
                            "lost TCP streaming connection with remote peer"
                        );
                    }
                    // The peer closes a stream when it opens a newer one; that is no failure.
                    if !matches!(error, ReadError::Ended) {
                        self.status.deactivate(name, "read", &error.to_string());
                    }
                }
            }
            sleep_until(began + RETRY_INTERVAL).await;
        }
    }

    fn local(&self) -> &str {
        &self.status.local.identity.member
    }

    async fn open(&self) -> Result<OpenStream, OpenError> {
        let url = self.picker.pick().ok_or(OpenError::NoUrl)?;
        let opening = async {
            let local = &self.status.local;
            let path = format!("{}/{}", self.kind.path(), self.local());
            let mut request = Request::new(Empty::new());
            *request.uri_mut() = path.parse().expect("an id may stand in a path");
            let headers = request.headers_mut();
            local.identity.present(headers);
            let to = HeaderValue::from_str(&hex(self.status.id));
            headers.insert(RAFT_TO, to.expect("hexadecimal digits make a header"));
            let connection = local.connect(&url).await;
            let mut connection = connection.map_err(ClientError::from)?;
            let sent = timeout(local.settings.read_timeout, connection.send(request)).await;
            let response = sent.unwrap_or(Err(ClientError::Timeout))?;
            // Only the message stream is looked at, since it is always open while the peer is connected.
            let is_quorate = self.kind == StreamKind::Message
                && response.headers().contains_key(&QUORATE_VERSION);
            let body = self.judge(response).await?;
            Ok(OpenStream {
                body,
                _quorate: is_quorate.then(|| QuoratePeer::found(&self.status)),
                _connection: connection,
            })
        };
        let outcome = opening.await;
        if outcome.is_err() {
            self.picker.unreachable(&url);
        }
        outcome
    }

    async fn judge(&self, response: Response<Incoming>) -> Result<Incoming, OpenError> {
        if !serves_streams(response.headers()) {
            return Err(OpenError::Unsupported);
        }
        if response.status() == StatusCode::OK {
            return Ok(response.into_body());
        }
        let response = read_line(response).await;
        let cluster = text(response.headers(), &CLUSTER_ID).to_owned();
        let status = response.status();
        let why = response.into_body();
        match status {
            StatusCode::GONE if why == REMOVED => {
                self.status.local.member.failed(Failure::Removed);
                Err(Failure::Removed.into())
            }
            StatusCode::NOT_FOUND => Err(OpenError::Unknown {
                peer: hex(self.status.id),
                local: self.local().to_owned(),
            }),
            StatusCode::PRECONDITION_FAILED => Err(self.precondition(why, &cluster)),
            other => Err(OpenError::Status(other.as_u16())),
        }
    }

    fn precondition(&self, why: String, remote_cluster: &str) -> OpenError {
        let remote = hex(self.status.id);
        match incompatible(&why) {
            Some(Incompatible::Version) => {
                tracing::warn!(
                    "local-member-id" = self.local(),
                    "remote-peer-id" = remote,
                    "error" = why,
                    "request sent was ignored by remote peer due to server version incompatibility"
                );
                Incompatible::Version.into()
            }
            Some(Incompatible::Cluster) => {
                tracing::warn!(
                    "remote-peer-id" = remote,
                    "remote-peer-cluster-id" = remote_cluster,
                    "local-member-id" = self.local(),
                    "local-member-cluster-id" = self.status.local.identity.cluster.as_str(),
                    "error" = why,
                    "request sent was ignored by remote peer due to cluster ID mismatch"
                );
                Incompatible::Cluster.into()
            }
            None => OpenError::Precondition(why),
        }
    }

    async fn read(&self, mut stream: OpenStream) -> ReadError {
        let status = &self.status;
        let mut decoder = Decoder::new(self.kind, status.local.id(), status.id);
        // A stream with nothing to say has a heartbeat several times in this.
        let read_timeout = status.local.settings.read_timeout;
        loop {
            let piece = match timeout(read_timeout, stream.body.frame()).await {
                Err(_) => return ReadError::Timeout,
                Ok(None) => return ReadError::Ended,
                Ok(Some(Err(error))) => return ReadError::Broken(error_chain(&error)),
                Ok(Some(Ok(frame))) => match frame.into_data() {
                    Ok(piece) => piece,
                    // Trailers.
                    Err(_) => continue,
                },
            };
            let (mut messages, mut bytes) = (Vec::new(), 0);
            let fed = decoder.feed(&piece, |item| {
                if let Item::Message(message) = item {
                    bytes += message_len(&message) as u64;
                    messages.push(message);
                }
            });
            fail_point!("raftDropHeartbeat", _ => continue);
            status.link.received_bytes.add(bytes);
            if !messages.is_empty() {
                let active = status.is_active();
                // Messages that are dropped are logged and counted there.
                status
                    .local
                    .receive(status.id, &status.link, messages, active);
            }
            if let Err(error) = fed {
                return error.into();
            }
        }
    }
}

/// A response with the line of text that is its body; empty if that does not come.
pub(super) async fn read_line(response: Response<Incoming>) -> Response<String> {
    let (head, body) = response.into_parts();
    let whole = timeout(
        IO_TIMEOUT_MIN,
        Limited::new(body, ERROR_BYTES_MAX).collect(),
    )
    .await;
    let text = match whole {
        Ok(Ok(body)) => line(&body.to_bytes()),
        Ok(Err(_)) | Err(_) => String::new(),
    };
    Response::from_parts(head, text)
}

/// A body as text, without the line's end.
pub(super) fn line(body: &[u8]) -> String {
    let text = String::from_utf8_lossy(body.strip_suffix(b"\n").unwrap_or(body));
    text.into_owned()
}

/// What a peer refused a request for, by the text it gave.
pub(super) fn incompatible(text: &str) -> Option<Incompatible> {
    let all = [Incompatible::Version, Incompatible::Cluster];
    all.into_iter().find(|known| known.to_string() == text)
}
