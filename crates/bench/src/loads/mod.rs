//! The loads. Each starts new servers, and measures one kind of server once.

mod failover;
mod footprint;
mod keys;
mod large_delete;
mod leases;
mod pages;
mod stalls;
mod steady;
mod tls;
mod watch;
mod writers;

use crate::closed_loop::{self, End, Load};
use crate::cluster::Cluster;
use crate::figures::Run;
use crate::process::Server;
use crate::requests;
use quorate_api::Method;
use std::io;
use std::path::Path;
use std::time::Duration;

/// The number of members in the loads for clusters.
const MEMBERS: usize = 3;

/// The server and the size of a load.
pub struct LoadConfig<'a> {
    /// The server's executable.
    pub binary: &'a Path,
    /// `etcd` or `quorate`; data directories are named after it.
    pub name: &'a str,
    /// The directory in which data directories are created.
    pub parent: &'a Path,
    /// Whether to run shorter, with less data.
    pub quick: bool,
    /// Whether to keep the data directories.
    pub keep: bool,
    /// The number of keys for the loads `keys` and `delete3`.
    pub keys: u64,
}

impl LoadConfig<'_> {
    fn start(&self) -> io::Result<Server> {
        Server::start(self.binary, self.parent, self.name, self.keep)
    }

    fn start_cluster(&self) -> io::Result<Cluster> {
        Cluster::start(self.binary, self.parent, self.name, self.keep, MEMBERS)
    }

    /// The size for a full run or for a quick one.
    fn size(&self, full: u64, quick: u64) -> u64 {
        if self.quick { quick } else { full }
    }

    /// The duration of a load that runs at full speed.
    fn duration(&self) -> End<'static> {
        End::AfterTime {
            warm_up: Duration::from_secs(1),
            measured: Duration::from_secs(self.size(8, 4)),
        }
    }
}

/// Runs the load with this name, see [`crate::figures::LOADS`] and
/// [`crate::figures::LOADS_OF_THREE`].
pub fn run(load: &str, config: &LoadConfig<'_>) -> io::Result<Run> {
    match load {
        "put" => steady::put(config),
        "put1" => steady::put_alone(config),
        "get" => steady::get(config, false),
        "sget" => steady::get(config, true),
        "keys" => keys::keys(config),
        "watch" => watch::fan_out(config),
        "catchup" => watch::catch_up(config),
        "idle" => stalls::idle(config),
        "defrag" => stalls::defragment_small(config),
        "bigdefrag" => stalls::defragment_large(config),
        "pages" => pages::lists(config),
        "memory" => footprint::memory(config),
        "idle3" => footprint::idle_cluster(config),
        "delete3" => large_delete::delete_all(config),
        "compact" => stalls::compact(config),
        "bigrange" => stalls::big_range(config),
        "snapshot" => stalls::snapshot(config),
        "leases" => leases::expire(config),
        "tls" => tls::cost(config),
        "put3" => steady::put_through_members(config),
        "lput3" => steady::put_through_leader(config),
        "get3" => steady::get_at_members(config, false),
        "sget3" => steady::get_at_members(config, true),
        "failover" => failover::failover(config),
        other => Err(io::Error::other(format!("there is no load {other}"))),
    }
}

/// Sends `count` requests of one method, many at a time, and waits for all responses.
fn send_all(
    servers: &impl AsRef<[Server]>,
    method: Method,
    count: u64,
    request: &mut dyn FnMut(u64, &mut Vec<u8>),
) -> io::Result<()> {
    let load = Load {
        connections: 8,
        clients: 64,
        method,
        request,
    };
    closed_loop::run(servers, load, End::AfterResponses(count))?;
    Ok(())
}

/// Puts the keys with the numbers `0..count`, several in a transaction.
fn fill(
    servers: &impl AsRef<[Server]>,
    count: u64,
    key_bytes: usize,
    value_bytes: usize,
) -> io::Result<()> {
    let per_txn = (50_000 / (key_bytes + value_bytes + 16)).clamp(1, 100) as u64;
    let value = requests::value(value_bytes, 3);
    send_all(
        servers,
        Method::KVTxn,
        count.div_ceil(per_txn),
        &mut |number, output| {
            let range = number * per_txn..count.min((number + 1) * per_txn);
            let pairs = range.map(|key| (requests::key(key, key_bytes), value.clone()));
            *output = requests::put_many(pairs);
        },
    )
}
