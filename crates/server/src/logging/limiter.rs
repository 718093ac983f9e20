//! Limits the log lines about events that can happen thousands of times a second.

use std::cell::Cell;
use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_secs(1);

/// Counts events of one kind, and lets `LINES` of them be logged in a second.
#[derive(Default)]
pub struct LogLimiter<const LINES: u32 = 1> {
    second_began: Cell<Option<Instant>>,
    /// Lines in this second.
    lines: Cell<u32>,
    /// Events since the last line.
    count: Cell<u64>,
}

impl<const LINES: u32> LogLimiter<LINES> {
    /// Counts an event. Returns how many there were since the last line if a line is to be logged now.
    pub fn count(&self) -> Option<u64> {
        self.count_at(Instant::now())
    }

    fn count_at(&self, now: Instant) -> Option<u64> {
        self.count.set(self.count.get() + 1);
        if self
            .second_began
            .get()
            .is_none_or(|at| now - at >= INTERVAL)
        {
            self.second_began.set(Some(now));
            self.lines.set(0);
        }
        (self.lines.get() < LINES).then(|| {
            self.lines.set(self.lines.get() + 1);
            self.count.take()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_line_counts_the_events_that_had_none() {
        let (limiter, now) = (LogLimiter::<2>::default(), Instant::now());
        let lines =
            [now, now, now, now + INTERVAL / 2, now + INTERVAL].map(|at| limiter.count_at(at));
        assert_eq!(lines, [Some(1), Some(1), None, None, Some(3)]);
    }
}
