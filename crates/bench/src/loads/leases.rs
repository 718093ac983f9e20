//! Many leases that expire at the same time.

use super::{LoadConfig, send_all};
use crate::closed_loop::refused;
use crate::connection_pool::call_once;
use crate::figures::Run;
use crate::probe::probe_while;
use crate::requests;
use prost::Message;
use quorate_api::Method;
use quorate_api::etcdserverpb::{LeaseGrantRequest, RangeResponse};
use std::io;
use std::thread;
use std::time::{Duration, Instant};

const LEASES: u64 = 20_000;
const TTL: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(100);
const TIMEOUT: Duration = Duration::from_secs(120);
const PROBE_TIME_MIN: Duration = Duration::from_secs(3);

/// Grants 20,000 leases with one key each, and measures the time until the last key is deleted.
pub fn expire(config: &LoadConfig<'_>) -> io::Result<Run> {
    let (subject, control) = (config.start()?, config.start()?);
    send_all(
        &subject,
        Method::LeaseLeaseGrant,
        LEASES,
        &mut |number, output| {
            let grant = LeaseGrantRequest {
                ttl: TTL.as_secs() as i64,
                id: number as i64 + 1,
            };
            *output = grant.encode_to_vec();
        },
    )?;
    let expiry = Instant::now() + TTL;
    send_all(&subject, Method::KVPut, LEASES, &mut |number, output| {
        let key = requests::key(number, 32);
        *output = requests::put_leased(key, b"leased".to_vec(), number as i64 + 1);
    })?;
    let count = requests::count();
    let (probe, late) = probe_while(&subject, &control, PROBE_TIME_MIN, || {
        let deadline = expiry + TIMEOUT;
        loop {
            let timeout = Duration::from_secs(30);
            let response = call_once(subject.endpoint(), Method::KVRange, &count, timeout)?
                .ok_or_else(|| refused(Method::KVRange))?;
            let now = Instant::now();
            let left = RangeResponse::decode(response.as_slice())
                .map_err(io::Error::other)?
                .count;
            if left == 0 {
                return Ok(now.saturating_duration_since(expiry));
            }
            if now > deadline {
                return Err(io::Error::other(format!("{left} leases have not expired")));
            }
            thread::sleep(POLL);
        }
    })?;
    let mut run = Run::with_probe(probe);
    run.set("leases.gone", late.as_secs_f64());
    Ok(run)
}
