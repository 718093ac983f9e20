//! Measures with a probe how clients are slowed down by something large that the server does.

use super::{LoadConfig, writers};
use crate::client::with_client;
use crate::closed_loop::{self, End, Load};
use crate::connection::OnMessage;
use crate::connection_pool::ConnectionPool;
use crate::figures::Run;
use crate::probe::probe_while;
use crate::process::Server;
use crate::requests;
use quorate_api::Method;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// The probe runs at least this long, so that it has enough requests for percentiles.
const PROBE_TIME_MIN: Duration = Duration::from_secs(3);
const IDLE: Duration = Duration::from_secs(6);
/// Allocators return freed memory to the kernel after some time.
const SETTLE: Duration = Duration::from_secs(15);
const MEMORY_SAMPLE: Duration = Duration::from_millis(10);

/// The probe without any load, for comparison.
pub fn idle(config: &LoadConfig<'_>) -> io::Result<Run> {
    let (subject, control) = (config.start()?, config.start()?);
    let (probe, ()) = probe_while(&subject, &control, IDLE, || Ok(()))?;
    Ok(Run::with_probe(probe))
}

pub fn defragment_small(config: &LoadConfig<'_>) -> io::Result<Run> {
    let ids = ["defrag.seconds", "defrag.size_before", "defrag.size_after"];
    defragment(config, config.size(500_000, 100_000), 1_000, ids)
}

/// With values of several pages each.
pub fn defragment_large(config: &LoadConfig<'_>) -> io::Result<Run> {
    let ids = [
        "bigdefrag.seconds",
        "bigdefrag.size_before",
        "bigdefrag.size_after",
    ];
    defragment(config, config.size(186_000, 40_000), 12_000, ids)
}

/// Defragments a database of which half the keys were deleted.
fn defragment(
    config: &LoadConfig<'_>,
    keys: u64,
    value_bytes: usize,
    [seconds, size_before, size_after]: [&'static str; 3],
) -> io::Result<Run> {
    const PER_TXN: u64 = 100;
    let (subject, control) = (config.start()?, config.start()?);
    super::fill(&subject, keys, 32, value_bytes)?;
    super::send_all(
        &subject,
        Method::KVTxn,
        keys / 2 / PER_TXN,
        &mut |number, output| {
            let first = number * PER_TXN;
            let odd = (first..first + PER_TXN).map(|key| requests::key(2 * key + 1, 32));
            *output = requests::delete_many(odd);
        },
    )?;
    let before = with_client(&subject, async |client| {
        let revision = revision(&client).await?;
        client.compact(revision, true).await?;
        client.status().await
    })?;
    let (probe, elapsed) = probe_while(&subject, &control, PROBE_TIME_MIN, || {
        let begin = Instant::now();
        with_client(&subject, async |client| client.defragment().await)?;
        Ok(begin.elapsed())
    })?;
    let after = with_client(&subject, async |client| client.status().await)?;
    let mut run = Run::with_probe(probe);
    run.set(seconds, elapsed.as_secs_f64());
    run.set(size_before, before.db_size as f64 / 1e6);
    run.set(size_after, after.db_size as f64 / 1e6);
    Ok(run)
}

/// Compacts a long history.
pub fn compact(config: &LoadConfig<'_>) -> io::Result<Run> {
    let (subject, control) = (config.start()?, config.start()?);
    let rounds = config.size(120, 20);
    for _ in 0..rounds {
        super::fill(&subject, 10_000, 32, 128)?;
    }
    let (probe, elapsed) = probe_while(&subject, &control, PROBE_TIME_MIN, || {
        let begin = Instant::now();
        with_client(&subject, async |client| {
            let revision = revision(&client).await?;
            client.compact(revision, true).await
        })?;
        Ok(begin.elapsed())
    })?;
    let mut run = Run::with_probe(probe);
    run.set("compact.seconds", elapsed.as_secs_f64());
    Ok(run)
}

async fn revision(client: &quorate_client::Client) -> quorate_client::Result<i64> {
    let header = client.get(requests::PREFIX).await?.header;
    Ok(header.map_or(0, |header| header.revision))
}

/// Reads all keys in one response, three times.
pub fn big_range(config: &LoadConfig<'_>) -> io::Result<Run> {
    const TIMES: u64 = 3;
    let (subject, control) = (config.start()?, config.start()?);
    super::fill(&subject, config.size(500_000, 100_000), 32, 236)?;
    // Memory that the fill has used must be returned first, or it hides the growth.
    thread::sleep(SETTLE);
    let request = requests::page(requests::PREFIX.into(), 0);
    let before = subject.anonymous_bytes()?;
    let (probe, (outcome, peak)) = probe_while(&subject, &control, PROBE_TIME_MIN, || {
        let load = Load {
            connections: 1,
            clients: 1,
            method: Method::KVRange,
            request: &mut |_, output| {
                output.clear();
                output.extend_from_slice(&request);
            },
        };
        peak_memory(&subject, || {
            closed_loop::run(&subject, load, End::AfterResponses(TIMES))
        })
    })?;
    let response = outcome.bytes as f64 / TIMES as f64;
    let mut run = Run::with_probe(probe);
    run.set("bigrange.seconds", outcome.elapsed.as_secs_f64());
    run.set("bigrange.answer", response / 1e6);
    run.set(
        "bigrange.growth",
        peak.saturating_sub(before) as f64 / response,
    );
    Ok(run)
}

/// Runs an action, and measures the server's largest anonymous memory during it, in bytes.
fn peak_memory<R>(server: &Server, action: impl FnOnce() -> io::Result<R>) -> io::Result<(R, u64)> {
    let over = AtomicBool::new(false);
    let peak = AtomicU64::new(0);
    let (result, sampled) = thread::scope(|scope| {
        let sampler = scope.spawn(|| {
            while !over.load(Ordering::Relaxed) {
                peak.fetch_max(server.anonymous_bytes()?, Ordering::Relaxed);
                thread::sleep(MEMORY_SAMPLE);
            }
            Ok::<(), io::Error>(())
        });
        let result = action();
        over.store(true, Ordering::Relaxed);
        (result, sampler.join().expect("the sampler does not panic"))
    });
    sampled?;
    Ok((result?, peak.load(Ordering::Relaxed)))
}

/// Takes snapshots while writers put at full speed.
pub fn snapshot(config: &LoadConfig<'_>) -> io::Result<Run> {
    const TIMES: u64 = 3;
    let server = config.start()?;
    super::fill(&server, config.size(530_000, 100_000), 32, 1_000)?;
    let measured = writers::during(&server, || {
        let mut bytes = 0;
        for _ in 0..TIMES {
            bytes += take_snapshot(&server)?;
        }
        Ok(bytes / TIMES)
    })?;
    let mut run = Run::default();
    run.set("snapshot.seconds", measured.elapsed.as_secs_f64());
    run.set("snapshot.size", measured.result as f64 / 1e6);
    run.set("snapshot.kept", measured.throughput_kept);
    Ok(run)
}

/// Receives a whole snapshot, and returns its size in bytes.
fn take_snapshot(server: &Server) -> io::Result<u64> {
    let mut pool = ConnectionPool::open(server.endpoint(), 1)?;
    pool.connections[0].start(Method::MaintenanceSnapshot, &[], true, OnMessage::Count, 0);
    pool.flush()?;
    let mut finished = Vec::new();
    while finished.is_empty() {
        let wake = Instant::now() + Duration::from_secs(1);
        pool.wait(wake, &mut finished, &mut |_, _, _| {})?;
    }
    let (_, call) = finished[0];
    if call.bytes == 0 {
        return Err(closed_loop::refused(Method::MaintenanceSnapshot));
    }
    Ok(call.bytes)
}
