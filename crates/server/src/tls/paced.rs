//! The socket below TLS, which lets the other tasks of its thread run now and then, and corrects one alert.
//!
//! The layers above TLS measure a connection's turn by what they are given. Records such as key updates cost much
//! and give them nothing.

use crate::transport::Socket;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::yield_now;

/// Bytes that are read without a pause.
const TURN_BYTES: usize = 32 << 10;

/// Records with a fatal alert, unencrypted as in a handshake of TLS 1.2. rustls sends the first to a client without a
/// certificate, although only TLS 1.3 knows it. RFC 5246 (7.4.6) and Go have the second.
const CERTIFICATE_REQUIRED: [u8; 7] = [21, 3, 3, 0, 2, 2, 116];
const HANDSHAKE_FAILURE: [u8; 7] = [21, 3, 3, 0, 2, 2, 40];

pub struct Paced {
    socket: Socket,
    read_this_turn: usize,
    has_paused: bool,
}

impl Paced {
    pub fn new(socket: Socket) -> Paced {
        Paced {
            socket,
            read_this_turn: 0,
            has_paused: false,
        }
    }
}

impl AsyncRead for Paced {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.read_this_turn >= TURN_BYTES {
            // Twice: tokio-rustls hides a pause from its caller if it has plaintext to return.
            self.has_paused = !self.has_paused;
            if !self.has_paused {
                self.read_this_turn = 0;
            }
            let _woken_after_others = pin!(yield_now()).poll(cx);
            return Poll::Pending;
        }
        let filled_before = into.filled().len();
        let read = Pin::new(&mut self.socket).poll_read(cx, into);
        match read {
            Poll::Ready(_) => self.read_this_turn += into.filled().len() - filled_before,
            Poll::Pending => self.read_this_turn = 0,
        }
        read
    }
}

impl AsyncWrite for Paced {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if matches!(slices, [record] if **record == CERTIFICATE_REQUIRED) {
            return self.poll_write(cx, &HANDSHAKE_FAILURE);
        }
        Pin::new(&mut self.socket).poll_write_vectored(cx, slices)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::Waker;
    use tokio::io::{join, repeat, sink};

    #[test]
    fn a_socket_that_never_runs_empty_pauses_after_each_turn() {
        let mut paced = Paced::new(Socket::Tls(Box::new(join(repeat(0), sink()))));
        let cx = &mut Context::from_waker(Waker::noop());
        let is_read = |len| {
            Pin::new(&mut paced)
                .poll_read(cx, &mut ReadBuf::new(&mut vec![0; len]))
                .is_ready()
        };
        assert_eq!(
            [TURN_BYTES - 1, 1, 1, 1, 1].map(is_read),
            [true, true, false, false, true]
        );
    }
}
