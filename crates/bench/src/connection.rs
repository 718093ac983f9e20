//! A gRPC client connection for the load generator: HTTP/2 over one socket, without tasks and
//! without decoding.
//!
//! The generator runs on the same machine as the server that it measures, so a request must cost
//! only a few hundred nanoseconds. From the second request on, its headers are six indexed bytes,
//! as for real clients (RFC 7541, 2.3.2). Messages are copied from their encoded form. Response
//! messages are counted, and passed on only if the caller asks for them.
//!
//! Invariants:
//! - Response headers are not decoded. A unary call has succeeded if, and only if, a message came
//!   before the end of its stream: a server that refuses a request sends none.
//! - The server's connection window is never exceeded: messages that do not fit wait in their
//!   order. All requests of a stream together must fit into the stream's initial window; this is
//!   checked.
//! - The server's frames have at most 16,384 bytes, the default; a longer one is an error.

use crate::socket::{Endpoint, Socket};
use quorate_api::Method;
use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::BorrowedFd;

const FRAME_BYTES_MAX: usize = 16_384;
const FRAME_HEAD_BYTES: usize = 9;
/// The flow-control window that the server gets for the connection and for each stream.
const WINDOW_BYTES: u32 = 16 << 20;
const WINDOW_BYTES_DEFAULT: u32 = 65_535;
const INPUT_BYTES: usize = 256 << 10;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;
const PADDED: u8 = 8;

#[derive(Clone, Copy, Debug)]
pub struct Finished {
    /// The tag that was passed to [`Connection::start`].
    pub tag: u64,
    /// The number of response messages. A unary call without any was refused.
    pub messages: u64,
    pub bytes: u64,
}

/// What to do with the messages of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnMessage {
    Count,
    /// Count them, and pass each complete message to the caller.
    Deliver,
}

/// An open stream, with the state of the message that is being received.
struct Stream {
    id: u32,
    tag: u64,
    on_message: OnMessage,
    /// The five-byte prefix of the message that is being received.
    prefix: [u8; 5],
    prefix_bytes: usize,
    /// The bytes of the message that have not come yet.
    missing: usize,
    /// The bytes that have come of a message for [`OnMessage::Deliver`].
    partial: Vec<u8>,
    messages: u64,
    bytes: u64,
    /// Received bytes for which no WINDOW_UPDATE was sent yet.
    unacknowledged: u32,
    sent_bytes: usize,
}

/// A connection. Its functions do not block.
pub struct Connection {
    socket: Socket,
    input: Vec<u8>,
    input_end: usize,
    output: Vec<u8>,
    output_start: usize,
    next_id: u32,
    streams: Vec<Stream>,
    /// The values that this side has put into the header table, in their order.
    indexed: Vec<Vec<u8>>,
    authority: String,
    /// What the server allows to be sent on the connection.
    window: i64,
    stream_window: i64,
    /// Frames that do not fit into the window, with their message bytes.
    blocked: VecDeque<(Vec<u8>, usize)>,
    /// Received bytes for which no WINDOW_UPDATE was sent yet.
    unacknowledged: u32,
}

impl Connection {
    /// Connects and sends the connection preface. From then on, the socket does not block.
    pub fn open(endpoint: Endpoint<'_>) -> io::Result<Connection> {
        let socket = Socket::connect(endpoint)?;
        let mut output = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
        frame_head(&mut output, 12, SETTINGS, 0, 0);
        output.extend([0, 2, 0, 0, 0, 0]); // SETTINGS_ENABLE_PUSH: 0
        output.extend([0, 4]); // SETTINGS_INITIAL_WINDOW_SIZE
        output.extend(WINDOW_BYTES.to_be_bytes());
        window_update(&mut output, 0, WINDOW_BYTES - WINDOW_BYTES_DEFAULT);
        let mut connection = Connection {
            socket,
            input: vec![0; INPUT_BYTES],
            input_end: 0,
            output,
            output_start: 0,
            next_id: 1,
            streams: Vec::new(),
            indexed: Vec::new(),
            authority: endpoint.address.to_string(),
            window: i64::from(WINDOW_BYTES_DEFAULT),
            stream_window: i64::from(WINDOW_BYTES_DEFAULT),
            blocked: VecDeque::new(),
            unacknowledged: 0,
        };
        connection.flush()?;
        Ok(connection)
    }

    /// The socket, for `poll`.
    pub fn fd(&self) -> BorrowedFd<'_> {
        self.socket.fd()
    }

    /// Whether bytes are waiting to be written to the socket.
    pub fn wants_write(&self) -> bool {
        self.output_start < self.output.len() || self.socket.wants_flush()
    }

    /// The number of calls that have not ended.
    pub fn open_calls(&self) -> usize {
        self.streams.len()
    }

    /// Starts a call with its first message, which is also its last if `last` is set. The message
    /// is written by the next [`Connection::flush`]. Returns the stream's id.
    pub fn start(
        &mut self,
        method: Method,
        message: &[u8],
        last: bool,
        on_message: OnMessage,
        tag: u64,
    ) -> u32 {
        let id = self.next_id;
        assert!(id < 1 << 31, "the connection's stream ids are used up");
        self.next_id += 2;
        self.send_headers(id, method);
        self.streams.push(Stream::new(id, tag, on_message));
        self.send(id, message, last);
        id
    }

    /// Sends another message on an open stream.
    pub fn send(&mut self, id: u32, message: &[u8], last: bool) {
        let stream = self
            .streams
            .iter_mut()
            .find(|stream| stream.id == id)
            .expect("a message is sent only on a stream that is open");
        let bytes = message.len() + 5;
        stream.sent_bytes += bytes;
        assert!(
            stream.sent_bytes as i64 <= self.stream_window,
            "the requests of a stream exceed its initial window"
        );
        if self.blocked.is_empty() && bytes as i64 <= self.window {
            self.window -= bytes as i64;
            data_frames(&mut self.output, id, message, last);
        } else {
            let mut frames = Vec::with_capacity(bytes + FRAME_HEAD_BYTES);
            data_frames(&mut frames, id, message, last);
            self.blocked.push_back((frames, bytes));
        }
    }

    /// Writes as much as the socket accepts.
    pub fn flush(&mut self) -> io::Result<()> {
        while self.output_start < self.output.len() {
            match self.socket.write(&self.output[self.output_start..]) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(written) => self.output_start += written,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.output.clear();
        self.output_start = 0;
        match self.socket.flush() {
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(()),
            outcome => outcome,
        }
    }

    /// Reads from the socket once. Adds the calls that have ended to `finished`, and passes
    /// messages of calls with [`OnMessage::Deliver`] to `deliver`, with the call's tag.
    pub fn read(
        &mut self,
        finished: &mut Vec<Finished>,
        deliver: &mut dyn FnMut(u64, &[u8]),
    ) -> io::Result<()> {
        let count = match self.socket.read(&mut self.input[self.input_end..]) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(count) => count,
            Err(error)
                if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) =>
            {
                return Ok(());
            }
            Err(error) => return Err(error),
        };
        self.input_end += count;
        let input = std::mem::take(&mut self.input);
        let mut at = 0;
        let mut outcome = Ok(());
        while self.input_end - at >= FRAME_HEAD_BYTES {
            let head = &input[at..at + FRAME_HEAD_BYTES];
            let bytes =
                usize::from(head[0]) << 16 | usize::from(head[1]) << 8 | usize::from(head[2]);
            if bytes > FRAME_BYTES_MAX {
                outcome = Err(malformed("a frame longer than 16,384 bytes"));
                break;
            }
            if self.input_end - at - FRAME_HEAD_BYTES < bytes {
                break;
            }
            let id = u32::from_be_bytes([head[5] & 0x7f, head[6], head[7], head[8]]);
            let payload = &input[at + FRAME_HEAD_BYTES..at + FRAME_HEAD_BYTES + bytes];
            outcome = self.receive_frame(head[3], head[4], id, payload, finished, deliver);
            if outcome.is_err() {
                break;
            }
            at += FRAME_HEAD_BYTES + bytes;
        }
        self.input = input;
        self.input.copy_within(at..self.input_end, 0);
        self.input_end -= at;
        outcome
    }

    /// Handles a frame from the server.
    fn receive_frame(
        &mut self,
        kind: u8,
        flags: u8,
        id: u32,
        payload: &[u8],
        finished: &mut Vec<Finished>,
        deliver: &mut dyn FnMut(u64, &[u8]),
    ) -> io::Result<()> {
        match kind {
            DATA => {
                if flags & PADDED != 0 {
                    return Err(malformed("padded data"));
                }
                self.acknowledge_connection_bytes(payload.len() as u32);
                let Some(stream) = self.streams.iter_mut().find(|stream| stream.id == id) else {
                    return Err(malformed("data on a stream that is not open"));
                };
                stream.unacknowledged += payload.len() as u32;
                if stream.unacknowledged > WINDOW_BYTES / 4 {
                    window_update(&mut self.output, id, stream.unacknowledged);
                    stream.unacknowledged = 0;
                }
                stream.receive(payload, deliver);
                if flags & END_STREAM != 0 {
                    self.end_stream(id, finished)?;
                }
            }
            HEADERS if flags & END_STREAM != 0 => self.end_stream(id, finished)?,
            // grpc-go may reset a stream after its end, if it had not yet seen this side's end of
            // it.
            RST_STREAM if self.streams.iter().any(|stream| stream.id == id) => {
                self.end_stream(id, finished)?;
            }
            SETTINGS if flags & ACK == 0 => {
                for setting in payload.chunks_exact(6) {
                    let value =
                        u32::from_be_bytes([setting[2], setting[3], setting[4], setting[5]]);
                    match u16::from_be_bytes([setting[0], setting[1]]) {
                        1 if value < 4096 => return Err(malformed("a smaller header table")),
                        4 => self.stream_window = i64::from(value),
                        _ => {}
                    }
                }
                frame_head(&mut self.output, 0, SETTINGS, ACK, 0);
            }
            PING if flags & ACK == 0 => {
                frame_head(&mut self.output, payload.len(), PING, ACK, 0);
                self.output.extend_from_slice(payload);
            }
            WINDOW_UPDATE if id == 0 => {
                let Ok(bytes) = <[u8; 4]>::try_from(payload) else {
                    return Err(malformed("a window update that does not have four bytes"));
                };
                self.window += i64::from(u32::from_be_bytes(bytes) & 0x7fff_ffff);
                while let Some((frames, bytes)) = self.blocked.front()
                    && *bytes as i64 <= self.window
                {
                    self.window -= *bytes as i64;
                    self.output.extend_from_slice(frames);
                    self.blocked.pop_front();
                }
            }
            GOAWAY => {
                let code = payload.get(4..8).unwrap_or_default();
                let text = String::from_utf8_lossy(payload.get(8..).unwrap_or_default());
                return Err(io::Error::other(format!(
                    "the server closes the connection: {code:?} {text}"
                )));
            }
            _ => {}
        }
        Ok(())
    }

    /// Counts received bytes, and sends a WINDOW_UPDATE for the connection after a quarter of the
    /// window.
    fn acknowledge_connection_bytes(&mut self, bytes: u32) {
        self.unacknowledged += bytes;
        if self.unacknowledged > WINDOW_BYTES / 4 {
            window_update(&mut self.output, 0, self.unacknowledged);
            self.unacknowledged = 0;
        }
    }

    /// Removes a stream, and adds its call to `finished`.
    fn end_stream(&mut self, id: u32, finished: &mut Vec<Finished>) -> io::Result<()> {
        let Some(index) = self.streams.iter().position(|stream| stream.id == id) else {
            return Err(malformed("the end of a stream that is not open"));
        };
        let stream = self.streams.swap_remove(index);
        finished.push(Finished {
            tag: stream.tag,
            messages: stream.messages,
            bytes: stream.bytes,
        });
        Ok(())
    }

    /// Sends a request's headers. The server indexes each field the first time, and later each is
    /// one byte. Pseudo-headers come first (RFC 9113, 8.3).
    fn send_headers(&mut self, id: u32, method: Method) {
        let mut block = Vec::with_capacity(160);
        block.push(0x83); // :method POST
        block.push(if self.socket.has_tls() { 0x87 } else { 0x86 }); // :scheme https or http
        let authority = self.authority.clone();
        self.field(&mut block, 4, b"", method.path().as_bytes());
        self.field(&mut block, 1, b"", authority.as_bytes());
        self.field(&mut block, 31, b"", b"application/grpc");
        self.field(&mut block, 0, b"te", b"trailers");
        self.field(&mut block, 58, b"", b"grpc-bench/1");
        frame_head(&mut self.output, block.len(), HEADERS, END_HEADERS, id);
        self.output.extend_from_slice(&block);
    }

    /// Appends a header field. Its name is entry `static_name` of the static table, or `name` if
    /// `static_name` is 0. All fields must have different values, because only the value is looked
    /// up.
    fn field(&mut self, block: &mut Vec<u8>, static_name: u8, name: &[u8], value: &[u8]) {
        /// The index of the newest entry of the dynamic table.
        const NEWEST: usize = 62;
        if let Some(position) = self.indexed.iter().position(|known| known == value) {
            let index = NEWEST + self.indexed.len() - 1 - position;
            assert!(index < 127, "one byte cannot index so many fields");
            block.push(0x80 | index as u8);
            return;
        }
        assert!(static_name < 63 && name.len() < 127 && value.len() < 127);
        block.push(0x40 | static_name);
        if static_name == 0 {
            block.push(name.len() as u8);
            block.extend_from_slice(name);
        }
        block.push(value.len() as u8);
        block.extend_from_slice(value);
        self.indexed.push(value.to_vec());
    }
}

impl Stream {
    fn new(id: u32, tag: u64, on_message: OnMessage) -> Stream {
        Stream {
            id,
            tag,
            on_message,
            prefix: [0; 5],
            prefix_bytes: 0,
            missing: 0,
            partial: Vec::new(),
            messages: 0,
            bytes: 0,
            unacknowledged: 0,
            sent_bytes: 0,
        }
    }

    /// Takes the payload of a DATA frame, which may contain parts of several messages.
    fn receive(&mut self, mut payload: &[u8], deliver: &mut dyn FnMut(u64, &[u8])) {
        while !payload.is_empty() {
            if self.prefix_bytes < self.prefix.len() {
                let count = payload.len().min(self.prefix.len() - self.prefix_bytes);
                self.prefix[self.prefix_bytes..self.prefix_bytes + count]
                    .copy_from_slice(&payload[..count]);
                self.prefix_bytes += count;
                payload = &payload[count..];
                if self.prefix_bytes < self.prefix.len() {
                    return;
                }
                let [_, a, b, c, d] = self.prefix;
                self.missing = u32::from_be_bytes([a, b, c, d]) as usize;
            }
            let count = payload.len().min(self.missing);
            let (part, rest) = payload.split_at(count);
            payload = rest;
            self.missing -= count;
            self.bytes += count as u64;
            match (self.on_message, self.missing) {
                (OnMessage::Count, _) => {}
                (OnMessage::Deliver, 0) if self.partial.is_empty() => deliver(self.tag, part),
                (OnMessage::Deliver, missing) => {
                    self.partial.extend_from_slice(part);
                    if missing == 0 {
                        deliver(self.tag, &self.partial);
                        self.partial.clear();
                    }
                }
            }
            if self.missing == 0 {
                self.messages += 1;
                self.prefix_bytes = 0;
            }
        }
    }
}

/// The error for a frame that the server must not send.
fn malformed(what: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("the server sent {what}"))
}

/// Writes the nine bytes before a frame's payload.
fn frame_head(output: &mut Vec<u8>, bytes: usize, kind: u8, flags: u8, id: u32) {
    output.extend_from_slice(&(bytes as u32).to_be_bytes()[1..]);
    output.extend([kind, flags]);
    output.extend(id.to_be_bytes());
}

fn window_update(output: &mut Vec<u8>, id: u32, bytes: u32) {
    frame_head(output, 4, WINDOW_UPDATE, 0, id);
    output.extend(bytes.to_be_bytes());
}

/// Writes a message with its gRPC prefix, in as many DATA frames as it needs.
fn data_frames(output: &mut Vec<u8>, id: u32, message: &[u8], last: bool) {
    let first = message.len().min(FRAME_BYTES_MAX - 5);
    let (head, mut rest) = message.split_at(first);
    let flags = |rest: &[u8]| {
        if last && rest.is_empty() {
            END_STREAM
        } else {
            0
        }
    };
    frame_head(output, first + 5, DATA, flags(rest), id);
    output.push(0);
    output.extend((message.len() as u32).to_be_bytes());
    output.extend_from_slice(head);
    while !rest.is_empty() {
        let (part, later) = rest.split_at(rest.len().min(FRAME_BYTES_MAX));
        rest = later;
        frame_head(output, part.len(), DATA, flags(rest), id);
        output.extend_from_slice(part);
    }
}

#[cfg(test)]
mod tests;
