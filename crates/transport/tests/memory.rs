//! What a client sends keeps no more memory than is charged to it. A program of its own, since the memory is
//! the process's.

use quorate_transport::*;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

/// Answers calls at once, and fills the streams that it opens.
struct Eager;

struct Deaf;

impl Service for Eager {
    fn method(&self, path: &str) -> Lookup {
        let kind = match path {
            "/call" => MethodKind::Unary,
            _ => MethodKind::Bidi,
        };
        Lookup::Method(MethodId(0), kind)
    }
    fn call(&self, _: &Call) -> Reply {
        Reply::Now(vec![0; 1000].into())
    }
    fn open_stream(&self, _: &Call, sink: StreamSink) -> Result<Box<dyn StreamHandler>, Status> {
        sink.send(vec![0; SINK_LIMIT_BYTES].into());
        Ok(Box::new(Deaf))
    }
    fn flush(&self) {}
    fn http(&self, _: HttpRequest) -> HttpReply {
        Box::pin(std::future::pending())
    }
}

impl StreamHandler for Deaf {
    fn on_message(&mut self, _: bytes::Bytes) -> Result<(), Status> {
        Ok(())
    }
    fn on_half_close(&mut self) {}
    fn on_cancel(&mut self) {}
    fn on_writable(&mut self) {}
}

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const UNKNOWN: u8 = 0xbb;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;

fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    let mut frame = (payload.len() as u32).to_be_bytes()[1..].to_vec();
    frame.extend([kind, flags, 0, 0, 0, stream]);
    frame.extend(payload);
    frame
}

fn head(path: &str) -> Vec<u8> {
    let fields = [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", path),
        (":authority", "test"),
        ("content-type", "application/grpc"),
    ];
    let mut head = Vec::new();
    for (name, value) in fields {
        head.push(0);
        for text in [name, value] {
            head.push(text.len() as u8);
            head.extend(text.as_bytes());
        }
    }
    head
}

/// Waits until the server has read all that was sent before.
fn ping(socket: &mut TcpStream) {
    socket.write_all(&frame(PING, 0, 0, &[0; 8])).unwrap();
    loop {
        let mut head = [0; 9];
        socket.read_exact(&mut head).unwrap();
        let len = u32::from_be_bytes([0, head[0], head[1], head[2]]);
        socket.read_exact(&mut vec![0; len as usize]).unwrap();
        if head[3..5] == [PING, ACK] {
            return;
        }
    }
}

fn resident_mib() -> usize {
    let pages = std::fs::read_to_string("/proc/self/statm").unwrap();
    let pages: usize = pages.split(' ').nth(1).unwrap().parse().unwrap();
    (pages * rustix::param::page_size()) >> 20
}

/// HTTP/2's library reads into buffers of some kilobytes, and a payload of a byte keeps the whole buffer.
#[test]
fn a_byte_that_nobody_reads_keeps_nothing_of_what_came_around_it() {
    let transport = Transport::start(1, HELD_BYTES_MAX).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let limits = Limits {
        unsent_bytes_max: 10_000,
        keepalive: Keepalive {
            min_time: Duration::ZERO,
            ..Keepalive::default()
        },
        ..Limits::default()
    };
    let endpoint = Endpoint {
        service: Arc::new(Eager),
        limits: Arc::new(limits),
        secure: None,
    };
    transport.listen(Listener::Tcp(listener), endpoint).unwrap();
    let no_window = [0, 4, 0, 0, 0, 0];
    let opening = [
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
        frame(SETTINGS, 0, 0, &no_window),
        frame(HEADERS, END_HEADERS, 1, &head("/call")),
        frame(DATA, 0, 1, &[0; 5]),
        frame(HEADERS, END_HEADERS, 3, &head("/stream")),
    ];
    socket.write_all(&opening.concat()).unwrap();
    ping(&mut socket);
    // The client takes no answers, so this one has to wait.
    let postponed = frame(HEADERS, END_HEADERS, 5, &head("/call"));
    socket.write_all(&postponed).unwrap();
    let streams = [
        (1, "a call that is answered"),
        (3, "a stream that is full"),
        (5, "a call that waits"),
    ];
    for (stream, name) in streams {
        ping(&mut socket);
        let before = resident_mib();
        let byte = frame(DATA, 0, stream, &[0]);
        let junk = frame(UNKNOWN, 0, 0, &[0; 8170]);
        for _ in 0..100 {
            let some = [&byte[..], &junk].concat().repeat(80);
            socket.write_all(&some).unwrap();
        }
        ping(&mut socket);
        let grown = resident_mib().saturating_sub(before);
        assert!(grown < 20, "{name}: 8,000 bytes keep {grown} MiB");
    }
}
