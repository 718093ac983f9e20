//! Between the HTTP/2 library and the socket: writes are gathered until the connection's round is
//! over, pings are counted on the way in.
//!
//! Invariants:
//! - Nothing reaches the socket before [`Link::send`], unless more than [`GATHER_BYTES`] wait.
//! - Whatever the library says is flushed is whole frames, so a frame of ours may follow.
//! - In one round no more than [`READ_ROUND_BYTES`] are read, so that what was read is handed over
//!   before more comes.
//! - The library sees nothing of what was read with a frame that costs too much.

use crate::frames::{Costly, FrameScanner, StreamVisits};
use crate::keepalive::{PingPolicy, Verdict};
use bytes::BytesMut;
use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Instant;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

/// Bytes that are gathered before a write is tried in the middle of a round.
const GATHER_BYTES: usize = 64 << 10;

/// A payload of this size is not copied if it can be written at once.
const DIRECT_BYTES: usize = 16 << 10;

/// Bytes that are read in one round.
const READ_ROUND_BYTES: usize = 256 << 10;

/// What every HTTP/2 connection begins with.
pub(crate) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// A transport: a socket, or what TLS makes of one.
pub trait Duplex: AsyncRead + AsyncWrite + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Unpin + 'static> Duplex for T {}

/// The socket and its buffers, shared by the library's end ([`Io`]) and the connection's.
pub(crate) struct Link<T> {
    socket: T,
    /// What was read before it was known that this is HTTP/2.
    early: BytesMut,
    /// What waits to be written, from `written` on. Empty, and the worker's, between rounds.
    gathered: Vec<u8>,
    written: usize,
    /// Whether the library has handed over whole frames only.
    at_boundary: bool,
    /// Whether the last write did not go through.
    blocked: bool,
    read_this_round: usize,
    /// Reading stopped at the round's limit.
    has_more: bool,
    frames: FrameScanner,
    pings: PingPolicy,
    visits: StreamVisits,
    /// When something was last read.
    pub last_read: Instant,
    /// Streams that the connection has.
    pub active_streams: usize,
    /// HEADERS frames that opened a stream which the connection has or had, and all from before it was last
    /// idle.
    pub headers_known: u64,
    pub too_many_pings: bool,
    /// The client has too often had us look at all of its streams.
    pub too_many_settings: bool,
}

thread_local! {
    /// A write buffer that no connection of this worker is using: they need one only while they
    /// run, or while their peers do not read.
    static SPARE: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

fn take_buffer() -> Vec<u8> {
    SPARE.take()
}

fn give_back(mut buffer: Vec<u8>) {
    if (1..=4 * GATHER_BYTES).contains(&buffer.capacity()) {
        buffer.clear();
        SPARE.set(buffer);
    }
}

/// The library's end.
pub(crate) struct Io<T>(pub Rc<RefCell<Link<T>>>);

impl<T: Duplex> Link<T> {
    pub fn new(socket: T, early: BytesMut, pings: PingPolicy) -> Rc<RefCell<Link<T>>> {
        Rc::new(RefCell::new(Link {
            socket,
            early,
            gathered: Vec::new(),
            written: 0,
            at_boundary: true,
            blocked: false,
            read_this_round: 0,
            has_more: false,
            frames: FrameScanner::default(),
            pings,
            visits: StreamVisits::new(Instant::now()),
            last_read: Instant::now(),
            active_streams: 0,
            headers_known: 0,
            too_many_pings: false,
            too_many_settings: false,
        }))
    }

    /// A round begins, in which more may be read or not.
    pub fn begin_round(&mut self, reads: bool) {
        self.read_this_round = if reads { 0 } else { READ_ROUND_BYTES };
        self.has_more = !reads;
    }

    /// Whether there may be more to read than one round takes.
    pub fn has_more(&self) -> bool {
        self.has_more
    }

    /// HEADERS frames that opened no stream, or one that the connection has not taken yet.
    pub fn headers_unknown(&self) -> u64 {
        self.frames.headers.saturating_sub(self.headers_known)
    }

    /// Nothing is left of the streams that the client has opened.
    pub fn idle(&mut self) {
        self.headers_known = self.frames.headers;
    }

    /// RST_STREAM frames that the client has sent.
    pub fn resets_read(&self) -> u64 {
        self.frames.resets
    }

    /// An answer is on its way: pings are answered with good will again.
    pub fn answered(&mut self) {
        self.pings.answered();
    }

    /// Writes what was gathered. Ready when nothing is left.
    pub fn send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.written < self.gathered.len() {
            match Pin::new(&mut self.socket).poll_write(cx, &self.gathered[self.written..]) {
                Poll::Ready(Ok(0)) => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                Poll::Ready(Ok(count)) => self.written += count,
                Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                Poll::Pending => {
                    self.blocked = true;
                    return Poll::Pending;
                }
            }
        }
        self.written = 0;
        give_back(std::mem::take(&mut self.gathered));
        // TLS may have taken bytes that the socket below it has no room for.
        let flush = Pin::new(&mut self.socket).poll_flush(cx);
        self.blocked = flush.is_pending();
        flush
    }

    /// Whether the peer does not read what it is sent.
    pub fn is_blocked(&self) -> bool {
        self.blocked
    }

    /// Adds a frame of ours behind the library's, if that is possible.
    pub fn add_frame(&mut self, frame: &[u8]) {
        if self.at_boundary {
            self.put(frame);
        }
    }

    fn read(&mut self, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.too_many_settings {
            return Poll::Pending;
        }
        let before = into.filled().len();
        if !self.early.is_empty() {
            let part = self.early.split_to(self.early.len().min(into.remaining()));
            into.put_slice(&part);
            if self.early.is_empty() {
                self.early = BytesMut::new();
            }
        } else {
            if self.read_this_round >= READ_ROUND_BYTES {
                self.has_more = true;
                return Poll::Pending;
            }
            ready!(Pin::new(&mut self.socket).poll_read(cx, into))?;
        }
        let fresh = &into.filled()[before..];
        if fresh.is_empty() {
            return Poll::Ready(Ok(()));
        }
        self.read_this_round += fresh.len();
        self.last_read = Instant::now();
        let (now, streams, known) = (self.last_read, self.active_streams, self.headers_known);
        let (pings, too_many_pings) = (&mut self.pings, &mut self.too_many_pings);
        let (visits, too_many_settings) = (&mut self.visits, &mut self.too_many_settings);
        self.frames.scan(fresh, |frame, headers| match frame {
            Costly::Ping => *too_many_pings |= pings.ping(now, streams) == Verdict::TooMany,
            Costly::ForAllStreams => {
                let streams = streams as u64 + headers.saturating_sub(known);
                *too_many_settings |= !visits.allow(now, streams);
            }
        });
        if self.too_many_settings {
            into.set_filled(before);
            return Poll::Pending;
        }
        Poll::Ready(Ok(()))
    }

    fn gather(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.at_boundary = false;
        if self.gathered.len() - self.written >= GATHER_BYTES {
            ready!(self.send(cx))?;
        }
        if bytes.len() >= DIRECT_BYTES && self.send(cx).is_ready() {
            match Pin::new(&mut self.socket).poll_write(cx, bytes) {
                Poll::Ready(outcome) => return Poll::Ready(outcome),
                Poll::Pending => self.blocked = true,
            }
        }
        let room = bytes.len().min(GATHER_BYTES);
        self.put(&bytes[..room]);
        Poll::Ready(Ok(room))
    }

    fn put(&mut self, bytes: &[u8]) {
        if self.gathered.capacity() == 0 {
            self.gathered = take_buffer();
        }
        if self.written >= GATHER_BYTES {
            // A peer that reads slowly never lets the buffer run empty.
            self.gathered.drain(..self.written);
            self.written = 0;
        }
        self.gathered.extend_from_slice(bytes);
    }
}

impl<T: Duplex> AsyncRead for Io<T> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.0.borrow_mut().read(cx, into)
    }
}

impl<T: Duplex> AsyncWrite for Io<T> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.0.borrow_mut().gather(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut link = self.0.borrow_mut();
        let mut written = 0;
        for part in bytes {
            match link.gather(cx, part) {
                Poll::Ready(Ok(count)) => {
                    written += count;
                    if count < part.len() {
                        break;
                    }
                }
                // What was taken before has to be said first.
                _ if written > 0 => break,
                other => return other,
            }
        }
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.borrow_mut().at_boundary = true;
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut link = self.0.borrow_mut();
        ready!(link.send(cx))?;
        Pin::new(&mut link.socket).poll_shutdown(cx)
    }
}

impl<T: Duplex> Io<T> {
    /// Reads what nobody will look at.
    pub fn poll_scrap(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.borrow_mut().socket).poll_read(cx, into)
    }
}

/// Reads until it is certain whether the peer speaks HTTP/2 by prior knowledge. Gives what was read.
pub(crate) async fn read_preface<T: Duplex>(socket: &mut T) -> io::Result<(bool, BytesMut)> {
    let mut early = BytesMut::with_capacity(1024);
    loop {
        let known = early.len().min(PREFACE.len());
        if early[..known] != PREFACE[..known] {
            return Ok((false, early));
        }
        if known == PREFACE.len() {
            return Ok((true, early));
        }
        if socket.read_buf(&mut early).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}

/// A socket that gives what was read from it before once more.
pub(crate) struct Rewound<T> {
    early: BytesMut,
    socket: T,
    /// Whoever has the socket waits for it to have something to read.
    is_awaited: bool,
    /// Bytes that the client has taken.
    pub written: u64,
    /// Whether the last write did not go through.
    pub is_blocked: bool,
}

/// Bytes that are read before anybody wants them.
const AHEAD_BYTES_MAX: usize = 64 << 10;

impl<T> Rewound<T> {
    pub fn new(early: BytesMut, socket: T) -> Rewound<T> {
        Rewound {
            early,
            socket,
            is_awaited: false,
            written: 0,
            is_blocked: false,
        }
    }

    fn note_write(&mut self, write: &Poll<io::Result<usize>>) {
        self.is_blocked = write.is_pending();
        if let Poll::Ready(Ok(count)) = write {
            self.written += *count as u64;
        }
    }
}

impl<T: Duplex> Rewound<T> {
    /// Reads on where nobody does, to see whether the client has gone. True if it has, or has sent more than
    /// is read ahead.
    pub fn look_ahead(&mut self, cx: &mut Context<'_>) -> bool {
        if std::mem::take(&mut self.is_awaited) {
            return false;
        }
        while self.early.len() < AHEAD_BYTES_MAX {
            let mut space = [0; 4096];
            let mut read = ReadBuf::new(&mut space);
            match Pin::new(&mut self.socket).poll_read(cx, &mut read) {
                Poll::Pending => return false,
                Poll::Ready(Ok(())) if !read.filled().is_empty() => {
                    self.early.extend_from_slice(read.filled());
                    // Somebody may want it after all.
                    cx.waker().wake_by_ref();
                }
                Poll::Ready(_) => return true,
            }
        }
        true
    }
}

impl<T: Duplex> AsyncRead for Rewound<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.early.is_empty() {
            let read = Pin::new(&mut self.socket).poll_read(cx, into);
            self.is_awaited = read.is_pending();
            return read;
        }
        let count = self.early.len().min(into.remaining());
        into.put_slice(&self.early.split_to(count));
        Poll::Ready(Ok(()))
    }
}

impl<T: Duplex> AsyncWrite for Rewound<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let write = Pin::new(&mut self.socket).poll_write(cx, bytes);
        self.note_write(&write);
        write
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let write = Pin::new(&mut self.socket).poll_write_vectored(cx, bytes);
        self.note_write(&write);
        write
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

/// A socket that its connection looks at while a library has it.
pub(crate) struct Lent<T>(pub Rc<RefCell<Rewound<T>>>);

impl<T: Duplex> AsyncRead for Lent<T> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.borrow_mut()).poll_read(cx, into)
    }
}

impl<T: Duplex> AsyncWrite for Lent<T> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.0.borrow_mut()).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.0.borrow_mut()).poll_write_vectored(cx, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.borrow().is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.borrow_mut()).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.borrow_mut()).poll_shutdown(cx)
    }
}

/// Sends what is left and closes the sending side.
pub(crate) async fn finish<T: Duplex>(link: &Rc<RefCell<Link<T>>>) -> io::Result<()> {
    poll_fn(|cx| link.borrow_mut().send(cx)).await?;
    poll_fn(|cx| Pin::new(&mut link.borrow_mut().socket).poll_shutdown(cx)).await
}

#[cfg(test)]
mod tests;
