//! Runs the rounds of consensus.
//!
//! A round is short and never waits, so the thread that brings an input runs it, if no other thread is
//! running one: the replica's with proposals, the log's with its results, the peers' with messages. That
//! saves a put two hand-overs between threads. Consensus also has a thread of its own, for ticks and for
//! inputs that the others leave; heartbeats depend on no other thread.
//!
//! Invariant: each thread looks into the mailbox after it has released the machine. So an input whose sender
//! found the machine in use is not left behind.

use super::mailbox::{Mailbox, Origin};
use super::{Shared, Waiter, notes, replica_loop};
use crate::peers::Transport;
use crate::transport::WakeBatch;
use quorate_node::consensus::{Input, Output};
use quorate_node::{Consensus, Error, Host, LogJob, Machine, PeerChange, replica};
use std::sync::atomic::Ordering;
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Most rounds that a thread runs before it goes back to its own work.
const ROUNDS_MAX: usize = 3;

/// Called with consensus in a round, so it must be brief. An error ends the member.
pub type Call = Box<dyn FnOnce(&mut Consensus<Waiter>) -> Result<(), Error> + Send>;

pub enum Mail {
    Input(Input),
    Call(Call),
}

pub struct ConsensusLoop {
    pub mailbox: Mailbox<Mail>,
    /// `None` before the start and after the end.
    running: Mutex<Option<Running>>,
}

type Running = (Consensus<Waiter>, ConsensusHost);

pub struct ConsensusHost {
    pub shared: Arc<Shared>,
    /// Needs no bound, since proposals and appends under way have one.
    pub log: Sender<Vec<LogJob>>,
    pub peers: Transport,
}

impl ConsensusLoop {
    pub fn new() -> ConsensusLoop {
        ConsensusLoop {
            mailbox: Mailbox::new(),
            running: Mutex::new(None),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<Running>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn start(&self, consensus: Consensus<Waiter>, host: ConsensusHost) {
        *self.lock() = Some((consensus, host));
    }

    /// The body of consensus's own thread.
    pub fn run(&self) {
        loop {
            let Some(timeout) = round(&mut self.lock()) else {
                return;
            };
            self.mailbox.wait(timeout);
        }
    }

    /// Gives consensus an input of one of the member's own threads, and runs its round if that is possible.
    pub fn take(&self, input: Input) {
        if self
            .mailbox
            .push(Origin::Own, Mail::Input(input), 0)
            .is_ok()
        {
            self.run_waiting();
        }
    }

    /// Runs rounds for the inputs in the mailbox, or leaves them to another thread.
    pub fn run_waiting(&self) {
        for _ in 0..ROUNDS_MAX {
            let Ok(mut running) = self.running.try_lock() else {
                return;
            };
            round(&mut running);
            drop(running);
            if self.mailbox.is_empty() {
                return;
            }
        }
        self.mailbox.wake();
    }

    /// Ends consensus, and with it the log's thread.
    pub fn stop(&self) {
        let mut running = self.lock().take();
        // The replica's last backend commit may have covered a snapshot, which the log is to record.
        round(&mut running);
        self.mailbox.close();
        drop(running);
    }
}

/// Runs a round. Returns the time until the next one is due, or `None` if consensus is not running.
fn round(running: &mut Option<Running>) -> Option<Duration> {
    let (consensus, host) = running.as_mut()?;
    if let Err(error) = consensus.round(host) {
        host.shared.fail(error);
        *running = None;
        return None;
    }
    Some(host.shared.time_until(consensus.due_ms()))
}

impl Host<Consensus<Waiter>> for ConsensusHost {
    fn now(&self) -> Duration {
        self.shared.started.elapsed()
    }

    fn deliver(&mut self, consensus: &mut Consensus<Waiter>) -> Result<bool, Error> {
        match self.shared.consensus.mailbox.pop() {
            Some(Mail::Input(input)) => consensus.take(input)?,
            Some(Mail::Call(call)) => call(consensus)?,
            None => return Ok(false),
        }
        Ok(true)
    }

    fn carry_out(&mut self, output: Output<Waiter>) {
        let shared = &self.shared;
        match output {
            // If the log's thread has ended, it has reported its error.
            Output::Log(jobs) => drop(self.log.send(jobs)),
            Output::Status(status) => shared.status.publish_consensus(status, shared.member_id),
            Output::ToReplica(batch) => {
                let input = replica::Input::FromConsensus(batch);
                shared.replica.tell(replica_loop::Mail::Input(input));
            }
            Output::Peers(changes) => {
                for change in changes {
                    match change {
                        PeerChange::Set { id, peer_urls } => self.peers.set_peer(id, peer_urls),
                        PeerChange::Remove { id } => self.peers.remove_peer(id),
                    }
                }
            }
            Output::Messages(messages) => self.peers.send(messages),
            Output::Replies(replies) => {
                for (waiter, reply) in replies {
                    shared.reply(waiter, reply, None, &mut WakeBatch::new());
                }
            }
            Output::Notes(all) => all.iter().for_each(|note| notes::write(note, shared)),
            Output::Ticked(now_ms) => shared.status.ticked_ms.store(now_ms, Ordering::Relaxed),
        }
    }
}
