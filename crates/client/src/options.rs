//! The options of a client: connections, credentials, time limits and retries.

use crate::transport::Connector;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The options of a client.
#[derive(Clone, Debug)]
pub struct Options {
    /// How long a connection may take to come up, TLS included.
    pub connect_timeout: Duration,
    /// How long a unary call may take with all its attempts; `None` is no limit. Streams have no
    /// limit.
    pub request_timeout: Option<Duration>,
    /// Whether a call waits while no endpoint can be reached. If not, it fails when no endpoint has
    /// accepted a connection.
    pub wait_for_ready: bool,
    /// A connection on which nothing has arrived for this long is tested with a ping; at least 10
    /// s. With `None` there are no pings, and a watch on a machine that has vanished waits for
    /// ever.
    pub keepalive_time: Option<Duration>,
    /// How long the response to a ping may take, and how long TCP may wait for an acknowledgement,
    /// before the connection is closed.
    pub keepalive_timeout: Duration,
    /// Whether connections without an active call are tested with pings as well.
    pub keepalive_while_idle: bool,
    /// The TLS files for `https` and `unixs` endpoints, and for endpoints without a scheme, which
    /// are encrypted only if this is set. Without it, `https` and `unixs` endpoints trust the
    /// system's root certificates.
    pub tls: Option<Tls>,
    /// The user, or the token, for a cluster with authentication enabled.
    pub credentials: Option<Credentials>,
    /// Whether every call fails if the member that serves it has no leader (metadata `hasleader`).
    pub require_leader: bool,
    /// The largest request of a unary or server streaming call, in bytes.
    pub request_bytes_max: usize,
    /// The largest response that is accepted, in bytes.
    pub response_bytes_max: usize,
    /// HTTP/2's flow-control window of a stream, in bytes: how much a server may send before the
    /// caller reads it.
    pub stream_window_bytes: u32,
    /// HTTP/2's flow-control window of a connection, in bytes. Responses that nobody reads use it
    /// up, and then no call on the connection gets a response; so it should have room for the
    /// windows of all streams.
    pub connection_window_bytes: u32,
    /// How often failed calls are sent again.
    pub retry: Retry,
    /// Makes the connections in place of the system's sockets.
    pub connector: Option<Arc<dyn Connector>>,
}

/// The largest flow-control window of HTTP/2 (RFC 9113, 6.9.1).
const WINDOW_BYTES_MAX: u32 = i32::MAX as u32;

impl Default for Options {
    fn default() -> Options {
        Options {
            connect_timeout: Duration::from_secs(5),
            request_timeout: None,
            wait_for_ready: true,
            keepalive_time: Some(Duration::from_secs(10)),
            keepalive_timeout: Duration::from_secs(20),
            keepalive_while_idle: false,
            tls: None,
            credentials: None,
            require_leader: false,
            request_bytes_max: 2 << 20,
            response_bytes_max: i32::MAX as usize,
            stream_window_bytes: 1 << 20,
            connection_window_bytes: WINDOW_BYTES_MAX,
            retry: Retry::default(),
            connector: None,
        }
    }
}

/// Files with keys and certificates in PEM format. They are read for every new connection, so a
/// replaced certificate is used from the next connection on.
#[derive(Clone, Debug, Default)]
pub struct Tls {
    /// The trusted root certificates; without it, those of the system.
    pub ca_file: Option<PathBuf>,
    /// The client's certificate, followed by its intermediate certificates.
    pub cert_file: Option<PathBuf>,
    /// The certificate's private key: PKCS#8, PKCS#1 (RSA) or SEC1 (EC), not encrypted.
    pub key_file: Option<PathBuf>,
    /// The name that the server's certificate must have, in place of the endpoint's host.
    pub server_name: Option<String>,
    /// Accepts every certificate of a server. An attacker between client and server can then read
    /// and change all traffic.
    pub insecure_skip_verify: bool,
}

/// How a client authenticates.
#[derive(Clone)]
pub enum Credentials {
    /// A user of the cluster. The client requests a token with the password, and a new one when the
    /// server refuses it.
    Password {
        /// The user's name.
        user: String,
        /// The password.
        password: String,
    },
    /// A token that was issued elsewhere (a JWT). It is sent as it is.
    Token(String),
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Credentials::Password { user, .. } => f
                .debug_struct("Password")
                .field("user", user)
                .finish_non_exhaustive(),
            Credentials::Token(_) => f.write_str("Token(..)"),
        }
    }
}

/// How often and how fast failed calls are sent again; [`crate::Client`] says which calls are.
#[derive(Clone, Debug)]
pub struct Retry {
    /// How often a call is sent at most; 1 means never again.
    pub attempts_max: u32,
    /// The wait each time that a majority of the endpoints has been tried.
    pub wait: Duration,
    /// The fraction of itself, 0 to 1, by which a wait is made longer or shorter at random.
    pub jitter: f64,
    /// The seed of the random numbers, for tests that can be repeated; `None` takes one from the
    /// system.
    pub seed: Option<u64>,
}

impl Default for Retry {
    fn default() -> Retry {
        Retry {
            attempts_max: 100,
            wait: Duration::from_millis(25),
            jitter: 0.10,
            seed: None,
        }
    }
}
