//! Kills the leader several times, and measures how long it takes until a put succeeds again.
//!
//! Puts are sent to each of the other members at fixed times, without waiting for responses: a put
//! that is sent before there is a new leader may be lost with the old one. The first put that
//! succeeds ends the measurement.

use super::LoadConfig;
use crate::cluster::Cluster;
use crate::connection::{Connection, OnMessage};
use crate::connection_pool::ConnectionPool;
use crate::figures::{Run, median};
use crate::requests;
use quorate_api::Method;
use rustix::process::Signal;
use std::io;
use std::time::{Duration, Instant};

/// The time between two puts to the same member.
const PERIOD: Duration = Duration::from_millis(5);
const TIMEOUT: Duration = Duration::from_secs(30);
const KEY: &[u8] = b"/failover/key";
const VALUE_BYTES: usize = 256;

/// The median of several failovers.
pub fn failover(config: &LoadConfig<'_>) -> io::Result<Run> {
    let mut cluster = config.start_cluster()?;
    let kills = config.size(15, 5);
    let times = (0..kills)
        .map(|_| kill_leader(&mut cluster))
        .collect::<io::Result<Vec<Duration>>>()?;
    let seconds: Vec<f64> = times.iter().map(Duration::as_secs_f64).collect();
    let mut run = Run::default();
    let longest = seconds.iter().copied().fold(0.0, f64::max);
    run.set("failover.max", longest);
    run.set("failover.seconds", median(seconds));
    Ok(run)
}

/// Kills the leader, and returns the time until a put succeeds. All members run afterwards.
fn kill_leader(cluster: &mut Cluster) -> io::Result<Duration> {
    let leader = cluster.leader()?;
    let connections = (0..cluster.as_ref().len())
        .filter(|index| *index != leader)
        .map(|index| Connection::open(cluster.as_ref()[index].endpoint()))
        .collect::<io::Result<Vec<Connection>>>()?;
    let mut pool = ConnectionPool { connections };
    cluster.server(leader).stop(Signal::KILL)?;
    let elapsed = until_put_succeeds(&mut pool)?;
    drop(pool);
    cluster.server(leader).start_again()?;
    cluster.wait_until_serving()?;
    Ok(elapsed)
}

/// Sends puts to all members of the pool until one succeeds, and returns the time that this took.
fn until_put_succeeds(pool: &mut ConnectionPool) -> io::Result<Duration> {
    let mut put = Vec::new();
    requests::put(&mut put, KEY, &requests::value(VALUE_BYTES, 1));
    let begin = Instant::now();
    let mut finished = Vec::new();
    for number in 0_u32.. {
        let due = begin + PERIOD * number;
        while Instant::now() < due {
            finished.clear();
            pool.wait(due, &mut finished, &mut |_, _, _| {})?;
            // The response to a refused put has no message.
            if finished.iter().any(|(_, call)| call.messages == 1) {
                return Ok(begin.elapsed());
            }
        }
        if begin.elapsed() > TIMEOUT {
            break;
        }
        for connection in &mut pool.connections {
            connection.start(Method::KVPut, &put, true, OnMessage::Count, 0);
        }
        pool.flush()?;
    }
    Err(io::Error::other(format!(
        "no put succeeded within {TIMEOUT:?} after the leader was killed"
    )))
}
