//! Whatever a client sends, a connection ends when its client has gone, and each call that began has ended.
//!
//! The input is a list of steps: frames that mean something, bytes as they are, and what the service
//! does meanwhile. It begins with HTTP/2's preface unless its first byte is odd.

#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use quorate_transport::*;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::task::{LocalSet, spawn_local, yield_now};

const PATHS: [&str; 4] = ["/Echo", "/Later", "/Chat", "/None"];

#[derive(Default)]
struct Fuzzed {
    begun: AtomicUsize,
    ended: AtomicUsize,
    later: Mutex<Vec<Responder>>,
    sinks: Mutex<Vec<StreamSink>>,
}

struct Chat(StreamSink);

impl StreamHandler for Chat {
    fn on_message(&mut self, message: Bytes) -> Result<(), Status> {
        self.0.send(message.into());
        Ok(())
    }
    fn on_half_close(&mut self) {
        self.0.close(Status::ok());
    }
    fn on_cancel(&mut self) {}
    fn on_writable(&mut self) {}
}

impl Service for Fuzzed {
    fn method(&self, path: &str) -> Lookup {
        match PATHS.iter().position(|known| *known == path) {
            Some(2) => Lookup::Method(MethodId(2), MethodKind::Bidi),
            Some(id) if id < 2 => Lookup::Method(MethodId(id as u16), MethodKind::Unary),
            _ => Lookup::UnknownService,
        }
    }

    fn call(&self, call: &Call) -> Reply {
        self.begun.fetch_add(1, Ordering::Relaxed);
        if call.method() == MethodId(0) {
            return Reply::Now(call.message().clone().into());
        }
        self.later.lock().unwrap().push(call.responder());
        Reply::Later
    }

    fn open_stream(&self, _: &Call, sink: StreamSink) -> Result<Box<dyn StreamHandler>, Status> {
        self.begun.fetch_add(1, Ordering::Relaxed);
        self.sinks.lock().unwrap().push(sink.clone());
        Ok(Box::new(Chat(sink)))
    }

    fn flush(&self) {}

    fn ended(&self, _: &Ended<'_>) {
        self.ended.fetch_add(1, Ordering::Relaxed);
    }

    fn http(&self, _: HttpRequest) -> HttpReply {
        Box::pin(std::future::pending())
    }
}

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
        (":authority", "x"),
        ("content-type", "application/grpc"),
    ];
    let field = |(name, value): (&str, &str)| {
        let (name_len, value_len) = (name.len() as u8, value.len() as u8);
        [
            &[0, name_len],
            name.as_bytes(),
            &[value_len],
            value.as_bytes(),
        ]
        .concat()
    };
    fields.map(field).concat()
}

/// Writes while it reads what there is, or both sides would wait for each other.
async fn write(client: &mut DuplexStream, bytes: &[u8]) -> bool {
    let (mut reading, mut writing) = tokio::io::split(client);
    let mut scrap = [0; 4096];
    let written = writing.write_all(bytes);
    tokio::pin!(written);
    loop {
        tokio::select! {
            biased;
            outcome = &mut written => return outcome.is_ok(),
            count = reading.read(&mut scrap) => if !count.is_ok_and(|count| count > 0) {
                return false;
            },
        }
    }
}

async fn run(input: &[u8]) {
    let service = Arc::new(Fuzzed::default());
    let endpoint = Endpoint {
        service: service.clone(),
        limits: Arc::new(Limits {
            message_bytes_max: 200,
            assembling_bytes_max: 300,
            unsent_bytes_max: 2000,
            http_body_time_max: Duration::from_secs(1),
            ..Limits::default()
        }),
        secure: None,
    };
    let (mut client, server) = duplex(2000);
    let peer = Peer {
        address: PeerAddress::Unix,
        tls: None,
    };
    let serving = spawn_local(serve(server, peer, endpoint));
    let Some((first, mut rest)) = input.split_first() else {
        return;
    };
    if first % 2 == 0 {
        let settings = [
            frame(4, 0, 0, &[0, 4, 0, 0, 0, *first]),
            frame(4, 1, 0, &[]),
        ]
        .concat();
        let preface = [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", &settings[..]].concat();
        write(&mut client, &preface).await;
    }
    let mut next_stream = 1_u8;
    while let [step, argument, tail @ ..] = rest {
        let (step, argument) = (*step, *argument);
        let len = tail.len().min(usize::from(argument >> 1));
        let (content, behind) = tail.split_at(len);
        rest = tail;
        let bytes = match step % 8 {
            0 | 1 => {
                let stream = next_stream;
                next_stream = next_stream.saturating_add(2);
                let path = PATHS[usize::from(argument >> 1) % PATHS.len()];
                frame(1, 4 | argument & 1, stream, &head(path))
            }
            2 | 3 => {
                rest = behind;
                frame(0, argument & 1, step >> 3 | 1, content)
            }
            4 => frame(3, 0, argument, &[0, 0, 0, 8]),
            5 => frame(8, 0, step >> 3, &[0, 0, argument, 1]),
            6 => {
                rest = behind;
                content.to_vec()
            }
            _ => {
                let answer = vec![1; usize::from(argument) * 40].into();
                if let Some(responder) = service.later.lock().unwrap().pop() {
                    responder.respond(Ok(answer));
                } else if let Some(sink) = service.sinks.lock().unwrap().last() {
                    sink.send(answer);
                }
                Vec::new()
            }
        };
        if !write(&mut client, &bytes).await {
            break;
        }
        yield_now().await;
    }
    drop(client);
    // How it ended is the client's affair.
    let _ended = serving.await.expect("the connection's task does not panic");
    let (begun, ended) = (&service.begun, &service.ended);
    assert_eq!(begun.load(Ordering::Relaxed), ended.load(Ordering::Relaxed));
}

thread_local! {
    static RUNTIME: tokio::runtime::Runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        // Timeouts take no real time.
        .start_paused(true)
        .build()
        .expect("a runtime starts");
}

fuzz_target!(|input: &[u8]| {
    RUNTIME.with(|runtime| runtime.block_on(LocalSet::new().run_until(run(input))));
});
