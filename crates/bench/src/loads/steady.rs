//! Puts and gets of small values at full speed.

use super::LoadConfig;
use crate::closed_loop::{self, End, Load, Outcome};
use crate::figures::Run;
use crate::process::Server;
use crate::requests;
use quorate_api::Method;
use std::io;
use std::slice;

pub const CONNECTIONS: usize = 20;
pub const CLIENTS: usize = 200;
const KEY_BYTES: usize = 32;
const VALUE_BYTES: usize = 256;
/// The number of keys that puts overwrite.
const PUT_KEYS: u64 = 100_000;
pub const SMALL_VALUES: Dataset = Dataset {
    keys: 1_000,
    value_bytes: VALUE_BYTES,
};

/// The keys that gets read.
#[derive(Clone, Copy)]
pub struct Dataset {
    pub keys: u64,
    pub value_bytes: usize,
}

impl Dataset {
    pub fn fill(self, servers: &impl AsRef<[Server]>) -> io::Result<()> {
        super::fill(servers, self.keys, KEY_BYTES, self.value_bytes)
    }
}

/// Puts from 200 clients.
pub fn put(config: &LoadConfig<'_>) -> io::Result<Run> {
    let server = config.start()?;
    let all = server.as_ref();
    let outcome = puts(all, all, CONNECTIONS, CLIENTS, config.duration())?;
    Ok(run(["put.cpu", "put.rate", "put.p50", "put.p99"], &outcome))
}

/// Puts from one client.
pub fn put_alone(config: &LoadConfig<'_>) -> io::Result<Run> {
    let server = config.start()?;
    let all = server.as_ref();
    let outcome = puts(all, all, 1, 1, config.duration())?;
    let mut run = Run::default();
    run.set("put1.p50", outcome.latencies.quantile_ms(0.5));
    run.set("put1.cpu", outcome.cpu_micros());
    Ok(run)
}

/// Puts from 200 clients, which are connected to all members.
pub fn put_through_members(config: &LoadConfig<'_>) -> io::Result<Run> {
    let cluster = config.start_cluster()?;
    let all = cluster.as_ref();
    let outcome = puts(all, all, CONNECTIONS, CLIENTS, config.duration())?;
    let ids = ["put3.cpu", "put3.rate", "put3.p50", "put3.p99"];
    Ok(run(ids, &outcome))
}

/// Puts from 200 clients, which are connected to the leader only.
pub fn put_through_leader(config: &LoadConfig<'_>) -> io::Result<Run> {
    let cluster = config.start_cluster()?;
    let all = cluster.as_ref();
    let leader = slice::from_ref(&all[cluster.leader()?]);
    let outcome = puts(leader, all, CONNECTIONS, CLIENTS, config.duration())?;
    let ids = ["lput3.cpu", "lput3.rate", "lput3.p50", "lput3.p99"];
    Ok(run(ids, &outcome))
}

/// Gets from 200 clients.
pub fn get(config: &LoadConfig<'_>, serializable: bool) -> io::Result<Run> {
    let server = config.start()?;
    SMALL_VALUES.fill(&server)?;
    let outcome = gets(&server, SMALL_VALUES, serializable, config.duration())?;
    let ids = match serializable {
        false => ["get.cpu", "get.rate", "get.p50", "get.p99"],
        true => ["sget.cpu", "sget.rate", "sget.p50", "sget.p99"],
    };
    Ok(run(ids, &outcome))
}

/// Gets from 200 clients, which are connected to all members.
pub fn get_at_members(config: &LoadConfig<'_>, serializable: bool) -> io::Result<Run> {
    let mut cluster = config.start_cluster()?;
    SMALL_VALUES.fill(&cluster)?;
    // A member that has not applied all puts would return no key to a serializable get.
    cluster.wait_until_serving()?;
    let outcome = gets(&cluster, SMALL_VALUES, serializable, config.duration())?;
    let ids = match serializable {
        false => ["get3.cpu", "get3.rate", "get3.p50", "get3.p99"],
        true => ["sget3.cpu", "sget3.rate", "sget3.p50", "sget3.p99"],
    };
    Ok(run(ids, &outcome))
}

/// Sets the figures with these ids: CPU time, throughput, median latency and 99th percentile.
fn run(ids: [&'static str; 4], outcome: &Outcome) -> Run {
    let mut run = Run::default();
    run.set(ids[0], outcome.cpu_micros());
    run.set(ids[1], outcome.per_second());
    run.set(ids[2], outcome.latencies.quantile_ms(0.5));
    run.set(ids[3], outcome.latencies.quantile_ms(0.99));
    run
}

/// Puts to 100,000 keys from clients that are connected to `targets`.
pub fn puts(
    targets: &[Server],
    servers: &[Server],
    connections: usize,
    clients: usize,
    end: End<'_>,
) -> io::Result<Outcome> {
    let value = requests::value(VALUE_BYTES, 1);
    let load = Load {
        connections,
        clients,
        method: Method::KVPut,
        request: &mut |number, output| {
            let number = requests::shuffled(number, PUT_KEYS);
            requests::put(output, &requests::key(number, KEY_BYTES), &value);
        },
    };
    closed_loop::run_on(targets, servers, load, end)
}

/// Gets of existing keys.
pub fn gets(
    servers: &impl AsRef<[Server]>,
    dataset: Dataset,
    serializable: bool,
    end: End<'_>,
) -> io::Result<Outcome> {
    let requests: Vec<Vec<u8>> = (0..dataset.keys)
        .map(|number| requests::get(requests::key(number, KEY_BYTES), serializable))
        .collect();
    let load = Load {
        connections: CONNECTIONS,
        clients: CLIENTS,
        method: Method::KVRange,
        request: &mut |number, output| {
            output.clear();
            output.extend_from_slice(&requests[requests::shuffled(number, dataset.keys) as usize]);
        },
    };
    let outcome = closed_loop::run(servers, load, end)?;
    if outcome.bytes < outcome.responses * dataset.value_bytes as u64 {
        return Err(io::Error::other("some gets found no key"));
    }
    Ok(outcome)
}
