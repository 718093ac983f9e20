//! Many watchers: first of one key that changes, then of old revisions.

use super::{LoadConfig, writers};
use crate::closed_loop::refused;
use crate::connection::OnMessage;
use crate::connection_pool::ConnectionPool;
use crate::figures::Run;
use crate::process::Server;
use crate::requests;
use crate::watchers::Watchers;
use quorate_api::Method;
use quorate_api::etcdserverpb::WatchCreateRequest;
use std::io;
use std::time::{Duration, Instant};

const WATCHERS: usize = 1_000;
const STREAMS: usize = 10;
const VALUE_BYTES: usize = 256;
/// The number of puts that may be ahead of the watchers.
const UNDELIVERED_PUTS_MAX: u64 = 20;
const SMALL_VALUE_BYTES: usize = 16;
const KEY_BYTES: usize = 24;
/// The number of key ranges; each watcher of old revisions watches one of them.
const GROUPS: u64 = 10;
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(180);

/// 1,000 watchers of one key. It is written as fast as the watchers receive the events.
pub fn fan_out(config: &LoadConfig<'_>) -> io::Result<Run> {
    let server = config.start()?;
    let key = requests::key(1, KEY_BYTES);
    let create = WatchCreateRequest {
        key: key.clone().into(),
        ..WatchCreateRequest::default()
    };
    let mut watchers = Watchers::open(&server, STREAMS, WATCHERS, u64::MAX, &|_| create.clone())?;
    let mut put = Vec::new();
    requests::put(&mut put, &key, &requests::value(VALUE_BYTES, 1));
    let mut writer = ConnectionPool::open(server.endpoint(), 1)?;
    let warm_up = Duration::from_secs(1);
    let measured = Duration::from_secs(config.size(8, 4));
    let begin = Instant::now();
    let mut measured_from = None;
    let mut puts = 0_u64;
    let mut finished = Vec::new();
    loop {
        let now = Instant::now();
        let delivered = watchers.events / WATCHERS as u64;
        while puts < delivered + UNDELIVERED_PUTS_MAX {
            writer.connections[0].start(Method::KVPut, &put, true, OnMessage::Count, 0);
            puts += 1;
        }
        writer.flush()?;
        watchers.wait(now + Duration::from_millis(2))?;
        writer.wait(now, &mut finished, &mut |_, _, _| {})?;
        if finished.drain(..).any(|(_, call)| call.messages != 1) {
            return Err(refused(Method::KVPut));
        }
        match measured_from {
            None if now - begin >= warm_up => {
                measured_from = Some((now, watchers.events, server.cpu()?));
            }
            Some((from, events, cpu)) if now - from >= measured => {
                let events = (watchers.events - events) as f64;
                let cpu = (server.cpu()? - cpu).as_secs_f64();
                let mut run = Run::default();
                run.set("watch.cpu", cpu * 1e6 / events);
                run.set("watch.rate", events / (now - from).as_secs_f64());
                return Ok(run);
            }
            _ => {}
        }
    }
}

/// 1,000 watchers that start at an old revision, while writers put other keys.
pub fn catch_up(config: &LoadConfig<'_>) -> io::Result<Run> {
    let server = config.start()?;
    let revisions = config.size(100_000, 20_000);
    let value = requests::value(SMALL_VALUE_BYTES, 1);
    super::send_all(&server, Method::KVPut, revisions, &mut |number, output| {
        let group = number % GROUPS;
        let key = format!("/bench/{group}/{:08}", number % 1_000);
        requests::put(output, key.as_bytes(), &value);
    })?;
    let measured = writers::during(&server, || receive_all(&server, revisions))?;
    let mut run = Run::default();
    run.set("catchup.seconds", measured.elapsed.as_secs_f64());
    run.set("catchup.kept", measured.throughput_kept);
    run.set("catchup.p99", measured.p99_ms);
    Ok(run)
}

/// Creates 1,000 watchers from revision 1 on, and waits until each has received all its events.
fn receive_all(server: &Server, revisions: u64) -> io::Result<()> {
    let create = |number: usize| {
        let group = number as u64 % GROUPS;
        WatchCreateRequest {
            key: format!("/bench/{group}/").into(),
            range_end: format!("/bench/{group}0").into(),
            start_revision: 1,
            ..WatchCreateRequest::default()
        }
    };
    let events = revisions / GROUPS;
    let mut watchers = Watchers::open(server, STREAMS, WATCHERS, events, &create)?;
    let deadline = Instant::now() + CATCH_UP_TIMEOUT;
    while watchers.done < WATCHERS {
        if Instant::now() > deadline {
            return Err(io::Error::other(format!(
                "{} of {WATCHERS} watchers have not received all events after {CATCH_UP_TIMEOUT:?}",
                WATCHERS - watchers.done
            )));
        }
        watchers.wait(deadline)?;
    }
    Ok(())
}
