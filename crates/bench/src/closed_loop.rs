//! A load from clients that each send the next request when the response to the last has come (a
//! closed loop).

use crate::connection::{Connection, OnMessage};
use crate::connection_pool::ConnectionPool;
use crate::latencies::Latencies;
use crate::process::Server;
use quorate_api::Method;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// When a load ends.
#[derive(Clone, Copy)]
pub enum End<'a> {
    /// After a time, whose first part is not measured.
    AfterTime {
        warm_up: Duration,
        measured: Duration,
    },
    /// After this number of responses.
    AfterResponses(u64),
    /// When another thread sets `stop`. `responses` counts the responses for that thread.
    WhenStopped {
        stop: &'a AtomicBool,
        responses: &'a AtomicU64,
    },
}

/// The requests of a load.
pub struct Load<'a> {
    /// The number of connections, which are spread over the servers.
    pub connections: usize,
    /// The number of clients, which are spread over the connections.
    pub clients: usize,
    /// A unary RPC.
    pub method: Method,
    /// Writes the n-th request into the buffer, in place of its old contents.
    pub request: &'a mut dyn FnMut(u64, &mut Vec<u8>),
}

/// The measurements of a load.
#[derive(Debug, Default)]
pub struct Outcome {
    pub responses: u64,
    /// The bytes of all responses.
    pub bytes: u64,
    pub elapsed: Duration,
    /// The CPU time that all servers used.
    pub cpu: Duration,
    /// One latency for each response.
    pub latencies: Latencies,
}

impl Outcome {
    /// Responses per second.
    pub fn per_second(&self) -> f64 {
        self.responses as f64 / self.elapsed.as_secs_f64()
    }

    /// The servers' CPU time per response, in microseconds.
    pub fn cpu_micros(&self) -> f64 {
        self.cpu.as_secs_f64() * 1e6 / self.responses as f64
    }
}

/// The clients of a running load.
struct Clients<'a> {
    pool: ConnectionPool,
    load: Load<'a>,
    /// When each client sent its latest request.
    sent_at: Vec<Instant>,
    requests_sent: u64,
    requests_max: u64,
    buffer: Vec<u8>,
}

impl<'a> Clients<'a> {
    /// Connects the clients: the first connection leads to the first target, the next one to the
    /// next, and so on in turns, as in etcd's own benchmark.
    fn connect(targets: &[Server], load: Load<'a>, end: &End<'_>) -> io::Result<Clients<'a>> {
        let connections = targets
            .iter()
            .cycle()
            .take(load.connections)
            .map(|server| Connection::open(server.endpoint()))
            .collect::<io::Result<_>>()?;
        Ok(Clients {
            pool: ConnectionPool { connections },
            sent_at: vec![Instant::now(); load.clients],
            load,
            requests_sent: 0,
            requests_max: match end {
                End::AfterResponses(count) => *count,
                _ => u64::MAX,
            },
            buffer: Vec::new(),
        })
    }

    /// Sends a client's next request, unless all requests have been sent.
    fn send(&mut self, client: usize, now: Instant) {
        if self.requests_sent == self.requests_max {
            return;
        }
        (self.load.request)(self.requests_sent, &mut self.buffer);
        self.requests_sent += 1;
        self.sent_at[client] = now;
        let connection = &mut self.pool.connections[client % self.load.connections];
        connection.start(
            self.load.method,
            &self.buffer,
            true,
            OnMessage::Count,
            client as u64,
        );
    }

    /// Waits for the responses that are missing, so that no request runs into the next measurement.
    fn finish(mut self) -> io::Result<()> {
        let deadline = Instant::now() + Duration::from_secs(60);
        while self.pool.open_calls() > 0 {
            if Instant::now() > deadline {
                return Err(io::Error::other(
                    "the server did not respond to some requests within a minute",
                ));
            }
            self.pool
                .wait(deadline, &mut Vec::new(), &mut |_, _, _| {})?;
        }
        Ok(())
    }
}

/// The CPU time that all servers have used since they started.
fn cpu(servers: &[Server]) -> io::Result<Duration> {
    servers.iter().map(Server::cpu).sum()
}

/// Runs a load on all servers. If a server refuses a request, the load ends with an error.
pub fn run(servers: &impl AsRef<[Server]>, load: Load<'_>, end: End<'_>) -> io::Result<Outcome> {
    run_on(servers.as_ref(), servers.as_ref(), load, end)
}

/// Runs a load whose clients connect to `targets` only. The CPU time is that of all `servers`.
pub fn run_on(
    targets: &[Server],
    servers: &[Server],
    load: Load<'_>,
    end: End<'_>,
) -> io::Result<Outcome> {
    let mut clients = Clients::connect(targets, load, &end)?;
    let begin = Instant::now();
    // The time and the servers' CPU time at the beginning of the measurement.
    let mut measured_from = match end {
        End::AfterTime { .. } => None,
        _ => Some((begin, cpu(servers)?)),
    };
    let mut outcome = Outcome::default();
    for client in 0..clients.load.clients {
        clients.send(client, Instant::now());
    }
    clients.pool.flush()?;
    let mut finished = Vec::new();
    loop {
        finished.clear();
        let wake = Instant::now() + Duration::from_millis(100);
        clients.pool.wait(wake, &mut finished, &mut |_, _, _| {})?;
        let now = Instant::now();
        for (_, call) in &finished {
            if call.messages != 1 {
                return Err(refused(clients.load.method));
            }
            let client = call.tag as usize;
            if measured_from.is_some() {
                outcome.responses += 1;
                outcome.bytes += call.bytes;
                outcome.latencies.record(now - clients.sent_at[client]);
                if let End::WhenStopped { responses, .. } = end {
                    responses.fetch_add(1, Ordering::Relaxed);
                }
            }
            clients.send(client, now);
        }
        clients.pool.flush()?;
        let Some((from, cpu_before)) = measured_from else {
            if matches!(end, End::AfterTime { warm_up, .. } if now - begin >= warm_up) {
                measured_from = Some((now, cpu(servers)?));
            }
            continue;
        };
        let is_over = match end {
            End::AfterTime { measured, .. } => now - from >= measured,
            End::AfterResponses(count) => outcome.responses == count,
            End::WhenStopped { stop, .. } => stop.load(Ordering::Relaxed),
        };
        if is_over {
            outcome.elapsed = now - from;
            outcome.cpu = cpu(servers)? - cpu_before;
            break;
        }
    }
    clients.finish()?;
    Ok(outcome)
}

/// The error for a request that the server refused.
pub fn refused(method: Method) -> io::Error {
    io::Error::other(format!("the server refused a request of {}", method.path()))
}
