//! Connections that this member opens.
//!
//! Invariants:
//! - Dropping a [`Connection`] closes it, whatever it is doing.
//! - A connection to which nothing could be written for the write timeout is closed, in both directions: a
//!   peer that does not read is treated as unreachable.

use super::client::ClientError;
use crate::names;
use crate::task::Task;
use crate::tls::Credentials;
use crate::transport::Socket;
use http::header::{HOST, HeaderValue};
use hyper::body::{Body, Incoming};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use quorate_go::system;
use quorate_go::url::{Address, Url};
use std::io::{self, IoSlice};
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpSocket, TcpStream, UnixStream};
use tokio::runtime::Handle;
use tokio::time::{Instant, Sleep, sleep, timeout};

/// How long a TCP connection may be silent before it is probed, and between probes.
pub(super) const TCP_KEEPALIVE: Duration = Duration::from_secs(15);

/// A connection could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    /// The system refused.
    #[error("dial {at}: {}", system::text(source))]
    Connect {
        /// Network and address.
        at: String,
        /// The system's answer.
        source: io::Error,
    },
    /// It took too long.
    #[error("dial {at}: i/o timeout")]
    Timeout {
        /// Network and address.
        at: String,
    },
    /// The TLS handshake has failed.
    #[error("{0}")]
    Tls(String),
    /// The connection cannot carry HTTP.
    #[error("dial {at}: {source}")]
    Http {
        /// Network and address.
        at: String,
        /// What is wrong.
        source: hyper::Error,
    },
}

/// Opens every connection of this member to another one.
#[derive(Clone, Default)]
pub struct Connector {
    pub tls: Arc<Credentials>,
    /// The address that connections come from, if the system is not to choose it.
    pub local_address: Option<IpAddr>,
}

impl Connector {
    /// Connects, if that takes no longer than `within`. A TLS handshake has its own time after that.
    async fn connect(&self, url: &Url, within: Duration) -> Result<Socket, DialError> {
        let socket = match timeout(within, self.connect_plain(url)).await {
            Ok(Ok(socket)) => socket,
            Ok(Err(source)) => {
                return Err(DialError::Connect {
                    at: network_address(url),
                    source,
                });
            }
            Err(_) => {
                return Err(DialError::Timeout {
                    at: network_address(url),
                });
            }
        };
        if !url.is_secure() {
            return Ok(socket);
        }
        // The path of a unix socket names no host.
        let host = url.host_and_port().map_or("localhost", |(host, _)| host);
        self.tls.connect(socket, host).await.map_err(DialError::Tls)
    }

    async fn connect_plain(&self, url: &Url) -> io::Result<Socket> {
        match url.address() {
            None => Err(io::Error::other("the URL has no host and port")),
            Some(Address::Tcp(host, port)) => {
                let addresses = names::resolve(&host, port).await?;
                let connect = |to| connect_from(self.local_address, to);
                Socket::tcp(
                    names::connect_first(addresses, connect).await?,
                    TCP_KEEPALIVE,
                )
            }
            Some(Address::Unix(path)) => Ok(Socket::Unix(UnixStream::connect(path).await?)),
        }
    }
}

async fn connect_from(from: Option<IpAddr>, to: SocketAddr) -> io::Result<TcpStream> {
    let Some(from) = from else {
        return TcpStream::connect(to).await;
    };
    let socket = match from {
        IpAddr::V4(_) => TcpSocket::new_v4()?,
        IpAddr::V6(_) => TcpSocket::new_v6()?,
    };
    socket.bind((from, 0).into())?;
    socket.connect(to).await
}

/// Network and address as Go's errors name them.
fn network_address(url: &Url) -> String {
    match url.is_unix() {
        true => format!("unix {}{}", url.host(), url.path()),
        false => format!("tcp {}", url.host()),
    }
}

/// A socket that fails when a write makes no progress for `timeout`.
pub(super) struct WriteTimed<T> {
    inner: T,
    timeout: Duration,
    /// The timeout of the write that waits, if one does.
    waits: Option<Pin<Box<Sleep>>>,
}

impl<T> WriteTimed<T> {
    pub fn new(inner: T, timeout: Duration) -> WriteTimed<T> {
        WriteTimed {
            inner,
            timeout,
            waits: None,
        }
    }

    fn judge<R>(
        &mut self,
        outcome: Poll<io::Result<R>>,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<R>> {
        if outcome.is_ready() {
            self.waits = None;
            return outcome;
        }
        let waits = self
            .waits
            .get_or_insert_with(|| Box::pin(sleep(self.timeout)));
        match waits.as_mut().poll(cx) {
            Poll::Ready(()) => Poll::Ready(Err(io::ErrorKind::TimedOut.into())),
            Poll::Pending => Poll::Pending,
        }
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for WriteTimed<T> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().inner).poll_read(cx, into)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for WriteTimed<T> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let outcome = Pin::new(&mut this.inner).poll_write(cx, bytes);
        this.judge(outcome, cx)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let outcome = Pin::new(&mut this.inner).poll_write_vectored(cx, slices);
        this.judge(outcome, cx)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let outcome = Pin::new(&mut this.inner).poll_flush(cx);
        this.judge(outcome, cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().inner).poll_shutdown(cx)
    }
}

/// A request without a response.
pub(super) struct Unanswered<B> {
    pub error: hyper::Error,
    /// The request, if no byte of it was written.
    pub unwritten: Option<http::Request<B>>,
}

/// An HTTP/1.1 connection to a peer, for one request at a time.
pub(super) struct Connection<B> {
    sender: http1::SendRequest<B>,
    pub url: Url,
    /// What the Host header says.
    host: HeaderValue,
    /// When it was last known to be alive.
    pub used: Instant,
    _driver: Task,
}

impl<B> Connection<B>
where
    B: Body + Send + 'static,
    B::Data: Send,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    /// Connects, if that takes no longer than `within`.
    pub async fn open(
        connector: &Connector,
        url: &Url,
        within: Duration,
        write_timeout: Duration,
    ) -> Result<Connection<B>, DialError> {
        let socket = connector.connect(url, within).await?;
        let (sender, connection) = http1::Builder::new()
            .title_case_headers(true)
            .handshake(TokioIo::new(WriteTimed::new(socket, write_timeout)))
            .await
            .map_err(|source| DialError::Http {
                at: network_address(url),
                source,
            })?;
        // If the connection ends with an error, the request that is under way returns it.
        let driver = Task::spawn_on(&Handle::current(), async move { drop(connection.await) });
        let host = HeaderValue::from_str(url.authority());
        Ok(Connection {
            sender,
            url: url.clone(),
            host: host.expect("a URL has visible characters alone"),
            used: Instant::now(),
            _driver: driver,
        })
    }

    /// Sends a request and returns the response's head. The connection must live while the body is read.
    pub async fn send(
        &mut self,
        request: http::Request<B>,
    ) -> Result<http::Response<Incoming>, ClientError> {
        let sent = self.try_send(request).await;
        sent.map_err(|unanswered| unanswered.error.into())
    }

    /// Like [`Connection::send`], but returns a request of which no byte was written.
    pub async fn try_send(
        &mut self,
        mut request: http::Request<B>,
    ) -> Result<http::Response<Incoming>, Unanswered<B>> {
        request.headers_mut().insert(HOST, self.host.clone());
        if let Err(error) = self.sender.ready().await {
            let unwritten = Some(request);
            return Err(Unanswered { error, unwritten });
        }
        let sent = self.sender.try_send_request(request).await;
        let response = sent.map_err(|mut failed| Unanswered {
            unwritten: failed.take_message(),
            error: failed.into_error(),
        })?;
        self.used = Instant::now();
        Ok(response)
    }
}
