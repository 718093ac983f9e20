//! The inputs that wait for a machine, with a queue for each kind of sender.
//!
//! The member's own threads, other members and clients have separate queues, which are served in this
//! order. So a flood of requests cannot delay raft's messages or committed entries.
//!
//! Invariants:
//! - The queues of clients and of other members are bounded in number and in bytes. Inputs that do
//!   not fit are refused. The queue of the member's own threads needs no bound, since each of its
//!   inputs stands for a job or an entry.
//! - The inputs of one sender are taken in the order in which they came.

use quorate_api::Error;
use std::collections::VecDeque;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Most inputs in the queue of clients, and in that of other members.
const INPUTS_MAX: usize = 16 * 1024;
/// Most bytes of proposals or entries in these queues. An empty queue takes an input of any size.
const BYTES_MAX: usize = 128 * 1024 * 1024;

/// Where an input comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    Own,
    Member,
    Client,
}

pub struct Mailbox<I> {
    state: Mutex<State<I>>,
    wake: Condvar,
}

struct State<I> {
    /// By origin; each input with its bytes.
    queues: [VecDeque<(I, usize)>; 3],
    bytes: [usize; 3],
    /// Whether a thread waits for an input.
    sleeps: bool,
    is_closed: bool,
}

impl<I> State<I> {
    fn is_empty(&self) -> bool {
        self.queues.iter().all(VecDeque::is_empty)
    }
}

impl<I> Mailbox<I> {
    pub fn new() -> Mailbox<I> {
        Mailbox {
            state: Mutex::new(State {
                queues: Default::default(),
                bytes: [0; 3],
                sleeps: false,
                is_closed: false,
            }),
            wake: Condvar::new(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State<I>> {
        // No code that holds the lock leaves the queues in an invalid state.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds an input that holds `bytes`, and wakes no thread. A refused input comes back with its error.
    pub fn push(&self, origin: Origin, input: I, bytes: usize) -> Result<(), (I, Error)> {
        let (mut state, at) = (self.state(), origin as usize);
        let count = state.queues[at].len();
        let is_full = count >= INPUTS_MAX || (count > 0 && state.bytes[at] + bytes > BYTES_MAX);
        if state.is_closed {
            return Err((input, Error::Stopped));
        } else if is_full && origin != Origin::Own {
            return Err((input, Error::RequestTooManyRequests));
        }
        state.bytes[at] += bytes;
        state.queues[at].push_back((input, bytes));
        Ok(())
    }

    /// Wakes the thread that waits, if there is an input.
    pub fn wake(&self) {
        let mut state = self.state();
        let wakes = !state.is_empty() && std::mem::take(&mut state.sleeps);
        drop(state);
        if wakes {
            self.wake.notify_one();
        }
    }

    /// [`Mailbox::push`], and then [`Mailbox::wake`].
    pub fn send(&self, origin: Origin, input: I, bytes: usize) -> Result<(), (I, Error)> {
        self.push(origin, input, bytes).inspect(|()| self.wake())
    }

    /// Sends an input of one of the member's own threads. It is dropped if the member has ended.
    pub fn tell(&self, input: I) {
        let _ended = self.send(Origin::Own, input, 0);
    }

    pub fn is_empty(&self) -> bool {
        self.state().is_empty()
    }

    /// Waits for an input or for the closing, at most for `timeout`. It may return earlier.
    pub fn wait(&self, timeout: Duration) {
        let mut state = self.state();
        if state.is_empty() && !state.is_closed && !timeout.is_zero() {
            state.sleeps = true;
            let waited = self.wake.wait_timeout(state, timeout);
            waited.unwrap_or_else(PoisonError::into_inner).0.sleeps = false;
        }
    }

    pub fn pop(&self) -> Option<I> {
        let mut state = self.state();
        let at = state.queues.iter().position(|queue| !queue.is_empty())?;
        let (input, bytes) = state.queues[at].pop_front()?;
        state.bytes[at] -= bytes;
        Some(input)
    }

    /// To be called when the machine has ended. Drops all inputs, which ends the waiting for their answers.
    pub fn close(&self) {
        let mut state = self.state();
        state.is_closed = true;
        let waiting = std::mem::take(&mut state.queues);
        // Dropping an input may run any code, so the lock is released before.
        drop(state);
        drop(waiting);
        self.wake.notify_one();
    }
}

#[cfg(test)]
mod tests;
