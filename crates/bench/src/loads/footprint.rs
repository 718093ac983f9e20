//! The resources that idle clients cost a server, and those that a cluster uses without clients.

use super::LoadConfig;
use crate::connection::OnMessage;
use crate::connection_pool::ConnectionPool;
use crate::figures::Run;
use crate::process::Server;
use crate::requests;
use crate::watchers::Watchers;
use quorate_api::Method;
use quorate_api::etcdserverpb::WatchCreateRequest;
use std::time::{Duration, Instant};
use std::{io, thread};

const WATCHERS: usize = 100_000;
/// So many that the requests of each fit into a stream's first window.
const STREAMS: usize = 80;
/// Fewer than the usual limit of open files.
const CONNECTIONS: usize = 900;
/// Allocators return freed memory to the kernel after some time.
const SETTLE: Duration = Duration::from_secs(15);

/// The memory for a watcher with a key of its own, and for a connection that has made one call.
pub fn memory(config: &LoadConfig<'_>) -> io::Result<Run> {
    let (watched, connected) = (config.start()?, config.start()?);
    let before = (watched.anonymous_bytes()?, connected.anonymous_bytes()?);
    let created = std::cell::Cell::new(0);
    let create = |_| WatchCreateRequest {
        key: requests::key(created.replace(created.get() + 1), 32).into(),
        ..WatchCreateRequest::default()
    };
    let _watchers = Watchers::open(&watched, STREAMS, WATCHERS, u64::MAX, &create)?;
    let mut pool = ConnectionPool::open(connected.endpoint(), CONNECTIONS)?;
    let get = requests::get(requests::PREFIX.into(), true);
    for connection in &mut pool.connections {
        connection.start(Method::KVRange, &get, true, OnMessage::Count, 0);
    }
    pool.flush()?;
    while pool.open_calls() > 0 {
        pool.wait(Instant::now() + SETTLE, &mut Vec::new(), &mut |_, _, _| {})?;
    }
    thread::sleep(SETTLE);
    let growth = |server: &Server, before| {
        server
            .anonymous_bytes()
            .map(|now| now.saturating_sub(before) as f64)
    };
    let mut run = Run::default();
    run.set(
        "memory.watcher",
        growth(&watched, before.0)? / WATCHERS as f64,
    );
    run.set(
        "memory.connection",
        growth(&connected, before.1)? / CONNECTIONS as f64 / 1e3,
    );
    Ok(run)
}

pub fn idle_cluster(config: &LoadConfig<'_>) -> io::Result<Run> {
    let cluster = config.start_cluster()?;
    let cpu = || {
        cluster
            .as_ref()
            .iter()
            .map(Server::cpu)
            .sum::<io::Result<Duration>>()
    };
    let (before, seconds) = (cpu()?, config.size(30, 10));
    thread::sleep(Duration::from_secs(seconds));
    let mut run = Run::default();
    run.set(
        "idle3.cpu",
        (cpu()? - before).as_secs_f64() * 1e3 / seconds as f64,
    );
    Ok(run)
}
