//! A call as its service sees it: what is asked, by whom, until when, and the means to answer.

use crate::responder::{Answered, ReplyTo, Responder};
use crate::service::{MethodId, Reply};
use crate::status::{Code, Status};
use bytes::Bytes;
use http::HeaderMap;
use std::cell::{Cell, OnceCell};
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Who is at the other end of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Where it connects from.
    pub address: PeerAddress,
    /// What the client has proved; `None` on a connection without TLS.
    pub tls: Option<TlsIdentity>,
}

/// Where a peer connects from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerAddress {
    /// TCP.
    Tcp(SocketAddr),
    /// A unix socket, whose clients have no names.
    Unix,
}

impl PeerAddress {
    /// The IP address, unless the client has come through a unix socket.
    pub fn ip(&self) -> Option<IpAddr> {
        match self {
            PeerAddress::Tcp(address) => Some(address.ip()),
            PeerAddress::Unix => None,
        }
    }
}

impl fmt::Display for PeerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PeerAddress::Tcp(address) => address.fmt(f),
            PeerAddress::Unix => f.write_str("@"),
        }
    }
}

/// What a verified client certificate says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsIdentity {
    /// The subject's common name; empty if it has none, or no certificate was asked for.
    pub common_name: String,
}

/// A call as its service sees it. Metadata is looked up when asked for.
pub struct Call {
    method: MethodId,
    pub(crate) message: Bytes,
    headers: HeaderMap,
    peer: Arc<Peer>,
    deadline: Option<Instant>,
    reply_to: Cell<Option<ReplyTo>>,
    deferred: Cell<bool>,
    cancellation: OnceCell<Cancellation>,
    /// Whether it was handed over, so that nobody else answers it.
    handed_over: bool,
}

/// A call that was handed over and is dropped without an answer ends with [`Code::Unavailable`].
impl Drop for Call {
    fn drop(&mut self) {
        if self.handed_over
            && let Some(reply_to) = self.reply_to.take()
        {
            drop(Responder::new(reply_to));
        }
    }
}

/// Tells whether a call's answer has become useless. Works from any thread.
#[derive(Clone, Debug, Default)]
pub struct Cancellation(Arc<AtomicBool>);

impl Cancellation {
    /// Whether the client went away or cancelled, or the deadline passed.
    pub fn is_cancelled(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

impl Call {
    pub(crate) fn new(
        method: MethodId,
        headers: HeaderMap,
        peer: Arc<Peer>,
        deadline: Option<Instant>,
        reply_to: ReplyTo,
    ) -> Call {
        Call {
            method,
            message: Bytes::new(),
            headers,
            peer,
            deadline,
            reply_to: Cell::new(Some(reply_to)),
            deferred: Cell::new(false),
            cancellation: OnceCell::new(),
            handed_over: false,
        }
    }

    /// A call that this process makes for a client that speaks something else than gRPC. Its answer,
    /// if the service gives none at once, comes out of the second value.
    pub fn within_process(
        method: MethodId,
        message: Bytes,
        metadata: HeaderMap,
        peer: Arc<Peer>,
    ) -> (Call, Answered) {
        let (reply_to, answered) = ReplyTo::within_process();
        let mut call = Call::new(method, metadata, peer, None, reply_to);
        call.message = message;
        (call, answered)
    }

    /// The method.
    pub fn method(&self) -> MethodId {
        self.method
    }

    /// A unary call's message; empty where messages go to a [`crate::StreamHandler`]. It may share
    /// memory with much else that was received: what is kept of it for long is to be copied.
    pub fn message(&self) -> &Bytes {
        &self.message
    }

    /// The means to answer a unary call later, from any thread; see [`crate::Reply::Later`]. To be
    /// taken once.
    pub fn responder(&self) -> Responder {
        self.deferred.set(true);
        Responder::new(self.reply_to.take().expect("a call is answered once"))
    }

    /// As [`Call::responder`], for an answer that takes long: see [`Responder::is_client_gone`].
    pub fn long_responder(&self) -> Responder {
        self.responder().with_cancellation(self.cancellation())
    }

    /// The same call, to go on with on another thread. That one has the means to answer now: see
    /// [`Call::answer`].
    pub fn hand_over(&self) -> Call {
        self.deferred.set(true);
        Call {
            method: self.method,
            message: self.message.clone(),
            headers: self.headers.clone(),
            peer: self.peer.clone(),
            deadline: self.deadline,
            reply_to: Cell::new(self.reply_to.take()),
            deferred: Cell::new(false),
            cancellation: self.cancellation().into(),
            handed_over: true,
        }
    }

    /// Whether the client of a call that was handed over is gone, so that no answer is worth any work.
    pub fn is_client_gone(&self) -> bool {
        let reply_to = self.reply_to.take();
        let gone = match &reply_to {
            Some(ReplyTo::Process(sender)) => sender.is_closed(),
            _ => self.cancellation().is_cancelled(),
        };
        self.reply_to.set(reply_to);
        gone
    }

    /// Gives the outcome of a call that was handed over.
    pub fn answer(self, reply: Reply) {
        match reply {
            Reply::Now(body) => self.responder().respond(Ok(body)),
            Reply::Error(status) => self.responder().respond(Err(status)),
            Reply::Later => {}
        }
    }

    pub(crate) fn is_deferred(&self) -> bool {
        self.deferred.get()
    }

    /// When the client stops waiting.
    pub fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    /// A flag that is raised when the answer has become useless.
    pub fn cancellation(&self) -> Cancellation {
        self.cancellation.get_or_init(Cancellation::default).clone()
    }

    pub(crate) fn cancel(&self) {
        if let Some(cancellation) = self.cancellation.get() {
            cancellation.0.store(true, Ordering::Release);
        }
    }

    /// The first value of a metadata key; `None` too if it is not text.
    pub fn metadata(&self, key: &str) -> Option<&str> {
        self.headers.get(key)?.to_str().ok()
    }

    /// The API version that the client was built for.
    pub fn client_api_version(&self) -> Option<&str> {
        self.metadata("client-api-version")
    }

    /// Who calls.
    pub fn peer(&self) -> &Peer {
        &self.peer
    }
}

/// Reads the header `grpc-timeout`: up to eight digits and a unit.
pub(crate) fn parse_timeout(text: &str) -> Result<Duration, Status> {
    let malformed =
        |why: String| Status::new(Code::Internal, format!("malformed grpc-timeout: {why}"));
    if text.len() < 2 {
        return Err(malformed(format!(
            "transport: timeout string is too short: {text:?}"
        )));
    }
    if text.len() > 9 {
        return Err(malformed(format!(
            "transport: timeout string is too long: {text:?}"
        )));
    }
    let unit: fn(u64) -> Duration = match text.as_bytes()[text.len() - 1] {
        b'H' => |hours| Duration::from_secs(hours * 3600),
        b'M' => |minutes| Duration::from_secs(minutes * 60),
        b'S' => Duration::from_secs,
        b'm' => Duration::from_millis,
        b'u' => Duration::from_micros,
        b'n' => Duration::from_nanos,
        _ => {
            return Err(malformed(format!(
                "transport: timeout unit is not recognized: {text:?}"
            )));
        }
    };
    let digits = &text[..text.len() - 1];
    // At most eight digits, so that no unit overflows.
    match digits.parse::<u64>() {
        Ok(count) if digits.bytes().all(|digit| digit.is_ascii_digit()) => Ok(unit(count)),
        _ => Err(malformed(format!(
            "strconv.ParseUint: parsing {digits:?}: invalid syntax"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_have_digits_and_a_unit() {
        let timeout = |text| parse_timeout(text).map_err(|status| status.message.into_owned());
        assert_eq!(timeout("5S"), Ok(Duration::from_secs(5)));
        assert_eq!(
            timeout("99999999H"),
            Ok(Duration::from_secs(99_999_999 * 3600))
        );
        assert_eq!(timeout("2M"), Ok(Duration::from_secs(120)));
        assert_eq!(timeout("1500m"), Ok(Duration::from_millis(1500)));
        assert_eq!(timeout("7u"), Ok(Duration::from_micros(7)));
        assert_eq!(timeout("0n"), Ok(Duration::ZERO));
        assert_eq!(
            timeout("5").unwrap_err(),
            "malformed grpc-timeout: transport: timeout string is too short: \"5\""
        );
        for bad in ["", "S", "123456789S", "5x", "+5S", "-1S", "1.5S", "é"] {
            assert!(timeout(bad).is_err(), "{bad}");
        }
    }
}
