//! An open-loop probe: it sends puts and gets at fixed times, without waiting for responses.
//!
//! One thread probes two instances of the same server on the same machine and disk: the subject,
//! which is under load, and the control, which is idle. The difference between the two is the
//! effect of the load on the server's clients; the machine's own noise is in both. A latency begins
//! when the request was due.

use crate::closed_loop::refused;
use crate::connection::{Connection, OnMessage};
use crate::connection_pool::ConnectionPool;
use crate::latencies::Latencies;
use crate::process::Server;
use crate::requests;
use quorate_api::Method;
use serde::Serialize;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// The time between two requests of the same kind: there are 200 per second.
const PERIOD: Duration = Duration::from_millis(5);
/// The probe runs for this time before the action begins.
const WARM_UP: Duration = Duration::from_millis(500);
/// The time limit for open requests after the end of the probe.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);
const KEY: &[u8] = b"/probe/key";
const VALUE_BYTES: usize = 256;
/// Puts and gets to the subject, and puts and gets to the control.
const KINDS: usize = 4;

/// Latencies in milliseconds.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct ProbeLatencies {
    pub put_p50: f64,
    pub put_p99: f64,
    pub put_max: f64,
    pub get_p50: f64,
    pub get_p99: f64,
    pub get_max: f64,
}

impl ProbeLatencies {
    fn of(puts: &Latencies, gets: &Latencies) -> ProbeLatencies {
        ProbeLatencies {
            put_p50: puts.quantile_ms(0.5),
            put_p99: puts.quantile_ms(0.99),
            put_max: puts.max_ms(),
            get_p50: gets.quantile_ms(0.5),
            get_p99: gets.quantile_ms(0.99),
            get_max: gets.max_ms(),
        }
    }
}

/// The results of the probe.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct ProbeResult {
    /// Latencies of the instance under load.
    pub subject: ProbeLatencies,
    /// Latencies of the idle instance.
    pub control: ProbeLatencies,
    /// The number of requests of each kind.
    pub probes: f64,
    /// The upper bound of the subject's slowest fdatasync, in milliseconds.
    pub slowest_sync_ms: f64,
}

impl ProbeResult {
    /// Whether p99 is at most twice that of the control, and the maximum at most 50 ms or three
    /// times that of the control.
    pub fn is_within_limits(&self) -> bool {
        let (subject, control) = (&self.subject, &self.control);
        subject.put_p99 <= 2.0 * control.put_p99
            && subject.get_p99 <= 2.0 * control.get_p99
            && subject.put_max <= f64::max(50.0, 3.0 * control.put_max)
            && subject.get_max <= f64::max(50.0, 3.0 * control.get_max)
    }
}

/// Probes both servers while `action` runs, and for at least `time_min`.
pub fn probe_while<R>(
    subject: &Server,
    control: &Server,
    time_min: Duration,
    action: impl FnOnce() -> io::Result<R>,
) -> io::Result<(ProbeResult, R)> {
    let counting = AtomicBool::new(false);
    let stop = AtomicBool::new(false);
    for server in [subject, control] {
        let mut request = Vec::new();
        requests::put(&mut request, KEY, &requests::value(VALUE_BYTES, 1));
        let timeout = Duration::from_secs(30);
        crate::connection_pool::call_once(server.endpoint(), Method::KVPut, &request, timeout)?
            .ok_or_else(|| refused(Method::KVPut))?;
    }
    let (result, latencies) = thread::scope(|scope| {
        let prober = scope.spawn(|| run(subject, control, &counting, &stop));
        thread::sleep(WARM_UP);
        counting.store(true, Ordering::Relaxed);
        let begin = Instant::now();
        let result = action();
        thread::sleep(time_min.saturating_sub(begin.elapsed()));
        stop.store(true, Ordering::Relaxed);
        let latencies = prober.join().expect("the prober does not panic");
        (result, latencies)
    });
    let result = result?;
    let [puts, gets, control_puts, control_gets] = latencies?;
    let probe = ProbeResult {
        subject: ProbeLatencies::of(&puts, &gets),
        control: ProbeLatencies::of(&control_puts, &control_gets),
        probes: puts.len() as f64,
        slowest_sync_ms: subject.slowest_sync_ms()?,
    };
    Ok((probe, result))
}

/// Sends requests until `stop` is set. Only those that were due after `counting` was set are
/// measured.
fn run(
    subject: &Server,
    control: &Server,
    counting: &AtomicBool,
    stop: &AtomicBool,
) -> io::Result<[Latencies; KINDS]> {
    let mut connections = Vec::with_capacity(KINDS);
    for server in [subject, subject, control, control] {
        connections.push(Connection::open(server.endpoint())?);
    }
    let mut pool = ConnectionPool { connections };
    let mut put = Vec::new();
    requests::put(&mut put, KEY, &requests::value(VALUE_BYTES, 2));
    let get = requests::get(KEY.to_vec(), false);
    let mut latencies: [Latencies; KINDS] = Default::default();
    let begin = Instant::now();
    let due = |number: u64| begin + (PERIOD / KINDS as u32) * number as u32;
    let mut next = 0_u64;
    let mut first_counted = None;
    let mut finished = Vec::new();
    let mut drain_until = None;
    loop {
        let now = Instant::now();
        if first_counted.is_none() && counting.load(Ordering::Relaxed) {
            first_counted = Some(next);
        }
        if drain_until.is_none() && stop.load(Ordering::Relaxed) {
            drain_until = Some(now + DRAIN_TIMEOUT);
        }
        while drain_until.is_none() && due(next) <= now {
            let kind = next as usize % KINDS;
            let (method, request) = match kind % 2 {
                0 => (Method::KVPut, &put),
                _ => (Method::KVRange, &get),
            };
            pool.connections[kind].start(method, request, true, OnMessage::Count, next);
            next += 1;
        }
        pool.flush()?;
        if let Some(deadline) = drain_until {
            if pool.open_calls() == 0 {
                return Ok(latencies);
            }
            if now > deadline {
                return Err(io::Error::other(
                    "the server did not respond to some probes within a minute",
                ));
            }
        }
        let wake = drain_until.unwrap_or_else(|| due(next));
        finished.clear();
        pool.wait(wake, &mut finished, &mut |_, _, _| {})?;
        let now = Instant::now();
        for (kind, call) in &finished {
            if call.messages != 1 {
                return Err(io::Error::other("the server refused a probe"));
            }
            if first_counted.is_some_and(|first| call.tag >= first) {
                latencies[*kind].record(now.saturating_duration_since(due(call.tag)));
            }
        }
    }
}
