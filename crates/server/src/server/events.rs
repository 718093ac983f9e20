//! The one queue at which the main thread waits: for signals, for steps of the start, and for the member.

use super::error::ServerError;
use crate::driver::Event;
use std::collections::VecDeque;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

pub struct Events {
    sender: Sender<Event>,
    receiver: Receiver<Event>,
    /// Events of the member that came before its start had ended.
    early: VecDeque<Event>,
}

impl Events {
    pub fn new() -> Events {
        let (sender, receiver) = channel();
        let early = VecDeque::new();
        Events {
            sender,
            receiver,
            early,
        }
    }

    pub fn sender(&self) -> Sender<Event> {
        self.sender.clone()
    }

    /// Waits for the thread that starts the member. Returns `false` after a signal.
    pub fn wait_for_start(&mut self) -> bool {
        for event in &self.receiver {
            match event {
                Event::StepEnded => return true,
                Event::Signal(signal) => {
                    log_signal(signal);
                    break;
                }
                other => self.early.push_back(other),
            }
        }
        false
    }

    /// Waits for the next event, at most for `timeout`. Returns `false` after a signal.
    pub fn wait(&mut self, timeout: Duration) -> Result<bool, ServerError> {
        let Some(Event::Signal(signal)) = self.next(timeout)? else {
            return Ok(true);
        };
        log_signal(signal);
        Ok(false)
    }

    /// Waits until the member has stopped; `false` if that takes longer than `timeout`. It may have failed
    /// before it was asked to stop.
    pub fn wait_for_stop(&mut self, timeout: Duration) -> Result<bool, ServerError> {
        let began = Instant::now();
        while let Some(event) = self.next(timeout.saturating_sub(began.elapsed()))? {
            if matches!(event, Event::Stopped) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn next(&mut self, timeout: Duration) -> Result<Option<Event>, ServerError> {
        match self
            .early
            .pop_front()
            .or_else(|| self.receiver.recv_timeout(timeout).ok())
        {
            Some(Event::Failed(error)) => Err(error.into()),
            other => Ok(other),
        }
    }
}

fn log_signal(signal: &str) {
    tracing::info!("signal" = signal, "received signal; shutting down");
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_node::Error;

    fn after(all: impl IntoIterator<Item = Event>) -> Events {
        let events = Events::new();
        all.into_iter()
            .for_each(|event| events.sender.send(event).unwrap());
        events
    }

    #[test]
    fn a_member_that_failed_early_ends_the_server_with_its_error() {
        let mut events = after([
            Event::Failed(Error::Removed),
            Event::StepEnded,
            Event::Stopped,
        ]);
        assert!(events.wait_for_start());
        let outcome = events.wait_for_stop(Duration::ZERO);
        assert!(matches!(outcome, Err(ServerError::Member(Error::Removed))));
    }

    #[test]
    fn a_stop_that_takes_too_long_is_no_failure() {
        assert!(matches!(after([]).wait_for_stop(Duration::ZERO), Ok(false)));
        let mut events = after([Event::Signal("interrupt"), Event::Stopped]);
        assert!(matches!(events.wait_for_stop(Duration::ZERO), Ok(true)));
    }
}
