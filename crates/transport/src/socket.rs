//! Listening and connected sockets of all kinds. Every port accepts its connections here.
//!
//! Invariant: accepting never ends for an error that the next connection may not have.

use crate::call::{Peer, PeerAddress};
use crate::io::Duplex;
use crate::limits::is_reserved;
use rustix::net::{RecvFlags, recv, sockopt};
use std::io::{self, IoSlice};
use std::net;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::time::sleep;

/// A socket that listens.
pub enum Listener {
    /// TCP.
    Tcp(net::TcpListener),
    /// A unix socket.
    Unix(unix::net::UnixListener),
}

impl Listener {
    /// Prepares the listener for [`Acceptor::new`].
    pub fn set_nonblocking(&self) -> io::Result<()> {
        match self {
            Listener::Tcp(listener) => listener.set_nonblocking(true),
            Listener::Unix(listener) => listener.set_nonblocking(true),
        }
    }
}

/// A listener that belongs to a runtime.
pub enum Acceptor {
    /// TCP.
    Tcp(TcpListener),
    /// A unix socket.
    Unix(UnixListener),
}

impl Acceptor {
    /// Registers a nonblocking listener with the runtime of the calling thread.
    pub fn new(listener: Listener) -> Acceptor {
        let registered = match listener {
            Listener::Tcp(listener) => TcpListener::from_std(listener).map(Acceptor::Tcp),
            Listener::Unix(listener) => UnixListener::from_std(listener).map(Acceptor::Unix),
        };
        registered.expect("a nonblocking listener can be registered with the runtime")
    }

    /// Waits for the next connection.
    pub async fn accept(&self) -> Accepted {
        let mut pause = Duration::from_millis(5);
        loop {
            if let Ok(accepted) = self.try_accept().await {
                return accepted;
            }
            // Most likely there are no descriptors left, or the client has hung up. The pauses are net/http's.
            sleep(pause).await;
            pause = (pause * 2).min(Duration::from_secs(1));
        }
    }

    async fn try_accept(&self) -> io::Result<Accepted> {
        match self {
            Acceptor::Tcp(listener) => {
                let (socket, mut address) = listener.accept().await?;
                // A socket for IPv6 takes clients with IPv4 too.
                address.set_ip(address.ip().to_canonical());
                Ok(Accepted::Tcp(socket.into_std()?, address))
            }
            Acceptor::Unix(listener) => Ok(Accepted::Unix(listener.accept().await?.0.into_std()?)),
        }
    }
}

/// A new connection. It belongs to no runtime yet, so any thread can serve it.
pub enum Accepted {
    /// TCP, with the client's address.
    Tcp(net::TcpStream, net::SocketAddr),
    /// A unix socket.
    Unix(unix::net::UnixStream),
}

impl Accepted {
    /// Whether the connection has taken one of the [`crate::RESERVED_DESCRIPTORS`].
    pub fn has_reserved_descriptor(&self) -> bool {
        match self {
            Accepted::Tcp(socket, _) => is_reserved(socket),
            Accepted::Unix(socket) => is_reserved(socket),
        }
    }

    /// Where the client connects from.
    pub fn address(&self) -> PeerAddress {
        match self {
            Accepted::Tcp(_, address) => PeerAddress::Tcp(*address),
            Accepted::Unix(_) => PeerAddress::Unix,
        }
    }

    /// Registers the connection with the runtime of the calling thread, and makes the handshake if the port has one.
    /// `keepalive` is that of [`Socket::tcp`].
    pub async fn open(
        self,
        keepalive: Duration,
        secure: Option<&dyn Secure>,
    ) -> io::Result<(Socket, Peer)> {
        let peer = Peer {
            address: self.address(),
            tls: None,
        };
        let socket = match self {
            Accepted::Tcp(socket, _) => Socket::tcp(TcpStream::from_std(socket)?, keepalive)?,
            Accepted::Unix(socket) => Socket::Unix(UnixStream::from_std(socket)?),
        };
        match secure {
            Some(secure) => secure.secure(socket, peer).await,
            None => Ok((socket, peer)),
        }
    }
}

/// The outcome of a [`Secure`] handshake.
pub type Secured = Pin<Box<dyn Future<Output = io::Result<(Socket, Peer)>>>>;

/// Makes the TLS handshakes of a port.
pub trait Secure: Send + Sync + 'static {
    /// Returns the socket to go on with, and `peer` with what the client has proved. A port that serves clients
    /// without TLS too returns both unchanged for those.
    fn secure(&self, socket: Socket, peer: Peer) -> Secured;
}

/// A connected socket.
pub enum Socket {
    /// TCP.
    Tcp(TcpStream),
    /// A unix socket.
    Unix(UnixStream),
    /// TLS over one of the others. It holds back some of what was written until it is flushed.
    Tls(Box<dyn Duplex + Send>),
}

impl Socket {
    /// Sets the options of a TCP connection: no delay, and a probe after each silence of `keepalive`.
    pub fn tcp(socket: TcpStream, keepalive: Duration) -> io::Result<Socket> {
        socket.set_nodelay(true)?;
        sockopt::set_socket_keepalive(&socket, true)?;
        sockopt::set_tcp_keepidle(&socket, keepalive)?;
        sockopt::set_tcp_keepintvl(&socket, keepalive)?;
        Ok(Socket::Tcp(socket))
    }

    /// Waits for the next byte of a socket without TLS, and leaves it there to be read.
    pub async fn peek(&mut self) -> io::Result<u8> {
        let peek = |socket: BorrowedFd<'_>| {
            let mut byte = [0];
            match recv(socket, &mut byte, RecvFlags::PEEK)? {
                (0, _) => Err(io::ErrorKind::UnexpectedEof.into()),
                _ => Ok(byte[0]),
            }
        };
        match self {
            Socket::Tcp(tcp) => tcp.async_io(Interest::READABLE, || peek(tcp.as_fd())).await,
            Socket::Unix(unix) => {
                unix.async_io(Interest::READABLE, || peek(unix.as_fd()))
                    .await
            }
            Socket::Tls(_) => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    fn inner(self: Pin<&mut Self>) -> Pin<&mut dyn Duplex> {
        Pin::new(match self.get_mut() {
            Socket::Tcp(socket) => socket as &mut dyn Duplex,
            Socket::Unix(socket) => socket,
            Socket::Tls(socket) => &mut **socket,
        })
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.as_mut().inner().poll_read(cx, into) {
            // Many programs close a connection without saying so in TLS. HTTP notices a message that was cut.
            Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
                Poll::Ready(Ok(()))
            }
            Poll::Pending => {
                // TLS may have something to reply to what it has read, such as the refusal of a renegotiation.
                ready!(self.poll_flush(cx))?;
                Poll::Pending
            }
            read => read,
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        // rustls queues its replies to key updates at each write, however much is waiting already.
        ready!(self.as_mut().poll_flush(cx))?;
        self.inner().poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.as_mut().poll_flush(cx))?;
        self.inner().poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.inner().poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.inner().poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests;
