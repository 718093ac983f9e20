//! What clients may ask for, in one place. Each default is beyond what an honest client needs.
//!
//! `docs/limits.md` says what happens at each limit.

use crate::keepalive::Keepalive;
use std::os::fd::AsRawFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// What a client may ask of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Most bytes of a request's message: etcd's `--max-request-bytes` and 512 KiB.
    pub message_bytes_max: usize,
    /// Most streams of a connection at a time (`--max-concurrent-streams`); 0 says no limit but
    /// [`STREAMS_MAX`], which is never exceeded.
    pub streams_max: u32,
    /// Keep-alive, in both directions.
    pub keepalive: Keepalive,
    /// Whether HTTP/2 requests that are not gRPC are served as HTTP. Otherwise they get 415, as
    /// etcd answers them on ports without TLS.
    pub plain_http2: bool,
    /// Whether the port serves HTTP to clients with TLS. etcd leaves such connections to Go's HTTP server, which takes
    /// any request over HTTP/2, and pings as often as a client likes.
    pub http_with_tls: bool,
    /// Whether the headers of requests are written to standard error.
    pub headers_shown: bool,
    /// Most bytes of a request's headers, counted as HTTP/2 does: with 32 for each field.
    pub head_bytes_max: u32,
    /// Bytes that the heads of a connection's open requests may hold.
    pub open_heads_bytes_max: usize,
    /// Most bytes of the body of a request that is not gRPC.
    pub http_body_bytes_max: usize,
    /// Time for the body of a request that is not gRPC, and for that of a gRPC call which takes one message and
    /// answers with a stream.
    pub http_body_time_max: Duration,
    /// How long a client may take nothing of a response that is not gRPC and holds memory.
    pub http_stalled_time_max: Duration,
    /// Time for a connection's first bytes, and for its handshake where there is one.
    pub handshake_time_max: Duration,
    /// Bytes of incomplete messages on one connection above which they are refused.
    pub assembling_bytes_max: usize,
    /// Bytes of answers that one connection's peer does not take above which no new calls are made.
    pub unsent_bytes_max: usize,
}

/// Most streams that a connection ever has.
pub const STREAMS_MAX: u32 = 100_000;

/// Bytes that all connections together may hold for their clients. Beyond it, those that hold most are
/// closed. The largest message of gRPC fits.
pub const HELD_BYTES_MAX: usize = 2 << 30;

/// Descriptors that are kept for the member's own files, as by etcd. A connection that would take one of
/// them is closed.
pub const RESERVED_DESCRIPTORS: u64 = 150;

/// Whether a socket has taken one of the [`RESERVED_DESCRIPTORS`], so that it is to be closed. The system
/// gives out the lowest descriptor that is free.
pub(crate) fn is_reserved(socket: &impl AsRawFd) -> bool {
    // Asked each time: it can be changed from outside.
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    let descriptor = u64::try_from(socket.as_raw_fd()).expect("an open socket has a descriptor");
    limit.is_some_and(|limit| descriptor + RESERVED_DESCRIPTORS >= limit)
}

/// Time for the head of an HTTP/1 request, and between two of them: etcd's ReadHeaderTimeout.
pub(crate) const HTTP1_HEAD_TIME_MAX: Duration = Duration::from_secs(5 * 60);

/// Bytes of the first HTTP/1 request's head that may wait for the rest outside of hyper.
pub(crate) const HTTP1_FIRST_BYTES: usize = 1 << 10;

/// Bytes of an HTTP/1 request's head.
pub(crate) const HTTP1_HEAD_BYTES_MAX: usize = 64 << 10;

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            message_bytes_max: (1536 << 10) + (512 << 10),
            streams_max: 0,
            keepalive: Keepalive::default(),
            plain_http2: false,
            http_with_tls: false,
            headers_shown: false,
            head_bytes_max: 64 << 10,
            open_heads_bytes_max: 128 << 20,
            http_body_bytes_max: 4 << 20,
            http_body_time_max: Duration::from_secs(60),
            http_stalled_time_max: Duration::from_secs(60),
            handshake_time_max: Duration::from_secs(30),
            assembling_bytes_max: 256 << 20,
            unsent_bytes_max: 32 << 20,
        }
    }
}

impl Limits {
    /// The limits of a connection that has TLS.
    pub(crate) fn with_tls(mut self) -> Limits {
        if self.http_with_tls {
            self.plain_http2 = true;
            self.keepalive.min_time = Duration::ZERO;
        }
        self
    }

    /// Most streams of a connection.
    pub(crate) fn streams(&self) -> u32 {
        match self.streams_max {
            0 => STREAMS_MAX,
            streams => streams.min(STREAMS_MAX),
        }
    }
}

/// A limit that clients have met, counted since the process began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// [`RESERVED_DESCRIPTORS`]: a connection was closed at once.
    Descriptors,
    /// [`HELD_BYTES_MAX`]: a connection that held more than others was closed.
    HeldBytes,
    /// [`Limits::open_heads_bytes_max`]: a connection was closed.
    OpenHeads,
    /// [`Limits::assembling_bytes_max`]: a call was refused.
    AssemblingBytes,
    /// [`Limits::unsent_bytes_max`]: a call had to wait.
    UnsentBytes,
    /// [`Limits::http_body_bytes_max`]: a request was refused.
    HttpBodyBytes,
    /// [`Limits::http_body_time_max`]: a request was refused.
    HttpBodyTime,
    /// [`Limits::http_stalled_time_max`]: a response was cut off.
    HttpStalledTime,
    /// [`Limits::handshake_time_max`]: a connection was closed.
    HandshakeTime,
    /// [`Keepalive::min_time`]: a connection was closed.
    Pings,
    /// SETTINGS and GOAWAY frames over many open streams: a connection was closed.
    Settings,
}

static MET: [AtomicU64; Limit::ALL.len()] = [const { AtomicU64::new(0) }; Limit::ALL.len()];

impl Limit {
    /// All of them.
    pub const ALL: [Limit; 11] = [
        Limit::Descriptors,
        Limit::HeldBytes,
        Limit::OpenHeads,
        Limit::AssemblingBytes,
        Limit::UnsentBytes,
        Limit::HttpBodyBytes,
        Limit::HttpBodyTime,
        Limit::HttpStalledTime,
        Limit::HandshakeTime,
        Limit::Pings,
        Limit::Settings,
    ];

    /// Its name in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Limit::Descriptors => "descriptors",
            Limit::HeldBytes => "held_bytes",
            Limit::OpenHeads => "open_heads",
            Limit::AssemblingBytes => "assembling_bytes",
            Limit::UnsentBytes => "unsent_bytes",
            Limit::HttpBodyBytes => "http_body_bytes",
            Limit::HttpBodyTime => "http_body_time",
            Limit::HttpStalledTime => "http_stalled_time",
            Limit::HandshakeTime => "handshake_time",
            Limit::Pings => "pings",
            Limit::Settings => "settings",
        }
    }

    /// How often it was met.
    pub fn times_met(self) -> u64 {
        MET[self as usize].load(Ordering::Relaxed)
    }

    pub(crate) fn count(self) {
        MET[self as usize].fetch_add(1, Ordering::Relaxed);
    }
}
