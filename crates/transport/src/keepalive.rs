//! Keep-alive, in both directions: how often a client may ping, and when the server does.
//!
//! A client that pings more often than it may gets a strike for each such ping; what the server
//! sends on a stream wipes them out; with the third it is told to go away. Source: grpc-go's
//! server transport, with etcd's settings.

use std::time::{Duration, Instant};

/// Strikes that are forgiven.
const STRIKES_MAX: u32 = 2;

/// How often a client may ping that has no stream open.
const IDLE_PING_INTERVAL: Duration = Duration::from_secs(2 * 60 * 60);

/// When to ping, and when to take a silent peer for dead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keepalive {
    /// Least time between a client's pings while it has streams (`--grpc-keepalive-min-time`). Zero allows
    /// all pings, also without streams.
    pub min_time: Duration,
    /// Silence after which the server pings (`--grpc-keepalive-interval`).
    pub interval: Duration,
    /// Silence after such a ping that ends the connection (`--grpc-keepalive-timeout`).
    pub timeout: Duration,
}

impl Default for Keepalive {
    fn default() -> Keepalive {
        Keepalive {
            min_time: Duration::from_secs(5),
            interval: Duration::from_secs(2 * 60 * 60),
            timeout: Duration::from_secs(20),
        }
    }
}

impl Keepalive {
    /// As the flags say it. With a zero in its place, grpc-go's defaults hold; etcd passes on interval and
    /// timeout together or neither.
    pub fn of_flags(min_time: Duration, interval: Duration, timeout: Duration) -> Keepalive {
        let default = Keepalive::default();
        let (interval, timeout) = match interval.is_zero() || timeout.is_zero() {
            true => (default.interval, default.timeout),
            false => (interval, timeout),
        };
        let min_time = match min_time.is_zero() {
            true => GRPC_MIN_TIME,
            false => min_time,
        };
        Keepalive {
            min_time,
            interval,
            timeout,
        }
    }
}

/// Least time between a client's pings where grpc-go is told nothing.
const GRPC_MIN_TIME: Duration = Duration::from_secs(5 * 60);

/// What to make of a ping.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Fine,
    TooMany,
}

/// Counts a client's pings.
#[derive(Debug)]
pub(crate) struct PingPolicy {
    min_time: Duration,
    last: Option<Instant>,
    strikes: u32,
    /// Something was sent on a stream since the last ping.
    forgiven: bool,
}

impl PingPolicy {
    pub fn new(min_time: Duration) -> PingPolicy {
        PingPolicy {
            min_time,
            last: None,
            strikes: 0,
            forgiven: false,
        }
    }

    /// Something was sent on a stream.
    pub fn answered(&mut self) {
        self.forgiven = true;
    }

    /// A ping came.
    pub fn ping(&mut self, now: Instant, active_streams: usize) -> Verdict {
        let last = self.last.replace(now);
        if std::mem::take(&mut self.forgiven) || self.min_time.is_zero() {
            self.strikes = 0;
            return Verdict::Fine;
        }
        let least = if active_streams == 0 {
            IDLE_PING_INTERVAL
        } else {
            self.min_time
        };
        if last.is_some_and(|last| now < last + least) {
            self.strikes += 1;
        }
        if self.strikes > STRIKES_MAX {
            Verdict::TooMany
        } else {
            Verdict::Fine
        }
    }
}

/// What the silence of a peer asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Silence {
    /// Nothing until then.
    Until(Instant),
    /// A ping, and to look again then.
    Ping(Instant),
    /// The end.
    Dead,
}

/// Watches over a peer's silence.
#[derive(Debug)]
pub(crate) struct SilenceWatch {
    interval: Duration,
    timeout: Duration,
    pinged: Option<Instant>,
}

impl SilenceWatch {
    pub fn new(keepalive: &Keepalive) -> SilenceWatch {
        SilenceWatch {
            interval: keepalive.interval,
            timeout: keepalive.timeout,
            pinged: None,
        }
    }

    pub fn look(&mut self, now: Instant, last_read: Instant) -> Silence {
        match self.pinged {
            Some(pinged) if last_read <= pinged => {
                let dead = pinged + self.timeout;
                return if now >= dead {
                    Silence::Dead
                } else {
                    Silence::Until(dead)
                };
            }
            _ => self.pinged = None,
        }
        let due = last_read + self.interval;
        if now < due {
            return Silence::Until(due);
        }
        self.pinged = Some(now);
        Silence::Ping(now + self.timeout)
    }
}

#[cfg(test)]
mod tests;
