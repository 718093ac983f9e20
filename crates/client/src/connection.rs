//! An HTTP/2 connection to one endpoint: connecting, pings, and sending requests.
//!
//! Invariant: an error says whether a server can have processed the request.
//! [`RequestError::unsent`] is true only if hyper did not send the request, or the server refused
//! its stream (RFC 9113, 8.7: such a request was not processed).

use crate::address::Address;
use crate::first_byte::NotifyOnFirstByte;
use crate::options::{Options, Tls};
use crate::transport::Transport;
use crate::{Error, Result, tcp, tls};
use http::Uri;
use hyper::body::Incoming;
use hyper::client::conn::http2::{self, Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use quorate_go::url;
use quorate_tls::error_chain;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::net::UnixStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;
use tonic::body::Body;

/// gRPC servers close connections that are pinged too often; gRPC's clients have the same minimum.
const PING_EVERY_MIN: Duration = Duration::from_secs(10);

/// The name of HTTP/2 in TLS's protocol negotiation (ALPN).
const ALPN_HTTP2: &[u8] = b"h2";

/// Connects to one endpoint.
#[derive(Debug)]
pub(crate) struct Dialer {
    address: Address,
    origin: Uri,
    tls: Option<Tls>,
    options: Arc<Options>,
}

/// The future that reads and writes a connection's bytes; it must be polled until it ends.
pub(crate) type Driver = Pin<
    Box<http2::Connection<TokioIo<NotifyOnFirstByte<Box<dyn Transport>>>, Body, TokioExecutor>>,
>;

impl Dialer {
    /// Reads the endpoint's TLS files once, so that an unusable file is reported now.
    pub(crate) fn new(text: &str, options: &Arc<Options>) -> Result<Dialer> {
        let address = Address::parse(text)?;
        let secure = address.is_secure(options.tls.is_some());
        let dialer = Dialer {
            origin: address.origin(secure)?,
            tls: secure.then(|| options.tls.clone().unwrap_or_default()),
            options: options.clone(),
            address,
        };
        if let Some(files) = &dialer.tls {
            tls::configuration(files, ALPN_HTTP2)?;
            dialer.server_name(files)?;
        }
        Ok(dialer)
    }

    pub(crate) fn endpoint(&self) -> &str {
        &self.address.text
    }

    pub(crate) fn is_secure(&self) -> bool {
        self.tls.is_some()
    }

    pub(crate) fn connect_timeout(&self) -> Duration {
        self.options.connect_timeout
    }

    /// The scheme and authority that requests name.
    pub(crate) fn origin(&self) -> &Uri {
        &self.origin
    }

    /// Connects to the endpoint. The error is a text, since there is no gRPC code for it.
    pub(crate) async fn dial(&self) -> std::result::Result<(Connection, Driver), String> {
        let limit = self.options.connect_timeout;
        match tokio::time::timeout(limit, self.connect()).await {
            Ok(made) => made,
            Err(_) => Err(format!("no connection within {limit:?}")),
        }
    }

    /// Opens a stream of bytes to the endpoint, encrypted if the endpoint is to be. `protocol` is
    /// the name for ALPN.
    pub(crate) async fn open(
        &self,
        protocol: &'static [u8],
    ) -> std::result::Result<Box<dyn Transport>, String> {
        let plain = self.open_socket().await?;
        let Some(files) = &self.tls else {
            return Ok(plain);
        };
        let (files, name) = (files.clone(), self.server_name(files));
        // Reading files can block, so a blocking thread does it.
        let read = tokio::task::spawn_blocking(move || tls::configuration(&files, protocol));
        let (configuration, verifier) = read
            .await
            .map_err(|error| error.to_string())?
            .map_err(|error| error_chain(&error))?;
        let name = name.map_err(|error| error_chain(&error))?;
        let secured = TlsConnector::from(configuration)
            .connect(name, plain)
            .await
            .map_err(|error| format!("TLS handshake: {}", verifier.explain(&error)))?;
        Ok(Box::new(secured))
    }

    async fn connect(&self) -> std::result::Result<(Connection, Driver), String> {
        let stream = self.open(ALPN_HTTP2).await?;
        let (stream, first_byte) = NotifyOnFirstByte::new(stream);
        let (sender, driver) = self
            .handshake_builder()
            .handshake(TokioIo::new(stream))
            .await
            .map_err(|error| error_chain(&error))?;
        let mut driver = Box::pin(driver);
        // The connection is ready once the server has sent something: see `first_byte`.
        tokio::select! {
            () = first_byte.notified() => {}
            ended = &mut driver => {
                return Err(match ended {
                    Ok(()) => "the server closed the connection".to_owned(),
                    Err(error) => error_chain(&error),
                });
            }
        }
        let connection = Connection {
            sender,
            origin: self.origin.clone(),
        };
        Ok((connection, driver))
    }

    async fn open_socket(&self) -> std::result::Result<Box<dyn Transport>, String> {
        if let Some(connector) = &self.options.connector {
            let endpoint = &self.address.text;
            let connecting = connector.connect(endpoint);
            return connecting
                .await
                .map_err(|error| format!("dial {endpoint}: {error}"));
        }
        match &self.address.target {
            url::Address::Tcp(host, port) => {
                let stream = tcp::connect(host, *port, self.options.keepalive_timeout)
                    .await
                    .map_err(|error| format!("dial tcp {host}:{port}: {error}"))?;
                Ok(Box::new(stream))
            }
            url::Address::Unix(path) => {
                let stream = UnixStream::connect(path)
                    .await
                    .map_err(|error| format!("dial unix {}: {error}", path.display()))?;
                Ok(Box::new(stream))
            }
        }
    }

    fn handshake_builder(&self) -> Builder<TokioExecutor> {
        let mut builder = Builder::new(TokioExecutor::new());
        builder
            .timer(TokioTimer::new())
            .initial_stream_window_size(self.options.stream_window_bytes)
            .initial_connection_window_size(self.options.connection_window_bytes)
            .keep_alive_interval(
                self.options
                    .keepalive_time
                    .map(|time| time.max(PING_EVERY_MIN)),
            )
            .keep_alive_timeout(self.options.keepalive_timeout)
            .keep_alive_while_idle(self.options.keepalive_while_idle);
        builder
    }

    fn server_name(&self, files: &Tls) -> Result<ServerName<'static>> {
        let name = files.server_name.as_ref().unwrap_or(&self.address.host);
        ServerName::try_from(name.clone()).map_err(|error| Error::Endpoint {
            endpoint: self.address.text.clone(),
            reason: format!("{name}: {error}"),
        })
    }
}

/// A connection that requests are sent on; clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    sender: SendRequest<Body>,
    origin: Uri,
}

impl Connection {
    pub(crate) fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }

    /// The scheme and authority that requests name.
    pub(crate) fn origin(&self) -> Uri {
        self.origin.clone()
    }
}

/// Why a request has no response.
#[derive(Debug, thiserror::Error)]
#[error("{reason}")]
pub(crate) struct RequestError {
    /// The server did not process the request.
    pub(crate) unsent: bool,
    reason: String,
}

type RequestResult = std::result::Result<http::Response<Incoming>, RequestError>;

impl tonic::client::GrpcService<Body> for Connection {
    type ResponseBody = Incoming;
    type Error = RequestError;
    type Future = Pin<Box<dyn Future<Output = RequestResult> + Send>>;

    fn poll_ready(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<std::result::Result<(), RequestError>> {
        self.sender
            .poll_ready(context)
            .map_err(|error| RequestError {
                unsent: true,
                reason: error_chain(&error),
            })
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let sent = self.sender.try_send_request(request);
        Box::pin(async move {
            sent.await.map_err(|error| RequestError {
                unsent: error.message().is_some() || was_refused(error.error()),
                reason: error_chain(error.error()),
            })
        })
    }
}

/// Whether the server refused the stream, and so did not process the request.
fn was_refused(error: &hyper::Error) -> bool {
    std::error::Error::source(error)
        .and_then(|source| source.downcast_ref::<h2::Error>())
        .is_some_and(|error| {
            error.is_remote() && error.reason() == Some(h2::Reason::REFUSED_STREAM)
        })
}
