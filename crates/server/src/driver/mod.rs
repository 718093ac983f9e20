//! Runs a member with threads, sockets and files.
//!
//! The [`replica_loop`] has a thread, and the [`consensus_loop`] runs on whichever thread has an input for
//! it. Others write and sync the log, commit to the database, serve long reads, let watchers catch up and
//! plan compactions. The transport's threads call the member through a [`Handle`]: they read immutable
//! views, and put their requests into a bounded [`mailbox`].

mod applied;
mod awaiting;
mod consensus_loop;
mod mailbox;
mod measured_disk;
mod notes;
mod pace;
mod pages;
mod peer_host;
mod read_pool;
mod replica_loop;
mod stages;
mod start;
mod status;
#[cfg(test)]
mod tests;

pub(crate) use awaiting::outcome;
pub use measured_disk::{MeasuredDisk, oldest_write};
pub use pace::Pace;
pub(crate) use pages::PAGE;
pub use read_pool::{Client, ReadPool};
pub use start::{Settings, Started, start};

use crate::metrics::METRICS;
use crate::transport::{Body, Responder, Status as GrpcStatus, WakeBatch};
use arc_swap::{ArcSwap, Guard};
use consensus_loop::ConsensusLoop;
use mailbox::{Mailbox, Origin};
use quorate_api as api;
use quorate_api::entry::{self, Carried};
use quorate_api::etcdserverpb::CompactionRequest;
use quorate_node::ids::RequestIds;
use quorate_node::replica::{HeldAnswers, Input};
use quorate_node::store::watch::Inbox;
use quorate_node::store::{Answer, View};
use quorate_node::{Proposal, ProposalKind, Replica, Reply};
use replica_loop::Mail;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Sender;
use std::time::{Duration, Instant};

/// Called with the member's reply on its loop, so it must be brief.
pub type Callback = Box<dyn FnOnce(Reply, &mut WakeBatch) + Send>;

/// Waits for a reply of the member.
pub enum Waiter {
    /// A client's call, which is answered with the result of its entry.
    Answer(Responder),
    Callback(Callback),
}

/// Called with the member on its loop, so it must be brief.
pub type Question = Box<dyn FnOnce(&mut Replica<Waiter>, &mut WakeBatch) + Send>;

/// News for the thread that starts and stops the server.
#[derive(Debug)]
pub enum Event {
    /// The signal with this name asks the process to end.
    Signal(&'static str),
    /// A step of the start that runs on another thread has ended.
    StepEnded,
    /// The member can serve requests.
    Ready,
    Failed(quorate_node::Error),
    /// Consensus and replica have ended, after [`Handle::stop`] or after a failure.
    Stopped,
}

/// The state that all threads of the member share.
pub struct Shared {
    consensus: ConsensusLoop,
    replica: Mailbox<Mail>,
    view: ArcSwap<View>,
    status: status::Statuses,
    events: Sender<Event>,
    watchers: Arc<Inbox>,
    stopping: AtomicBool,
    /// The ids of the other members that run Quorate, not etcd.
    quorate_peers: ArcSwap<BTreeSet<u64>>,
    ids: RequestIds,
    member_id: u64,
    cluster_id: u64,
    data_dir: String,
    started: Instant,
    /// Encodes large answers to writes. Long reads are not before them: the member waits with further entries
    /// while too many answers are not encoded.
    large_answers: Arc<ReadPool>,
}

/// Gives any thread access to the member.
#[derive(Clone)]
pub struct Handle {
    shared: Arc<Shared>,
    /// For long reads.
    pub reads: Arc<ReadPool>,
    /// For hashes of the whole database.
    pub hashes: Arc<ReadPool>,
    /// For snapshots, which must not wait for hashes.
    pub snapshots: Arc<ReadPool>,
}

/// Requests of one connection's thread that go to the member together.
struct Round {
    proposals: Vec<Proposal<Waiter>>,
    reads: Vec<Waiter>,
}

thread_local! {
    /// Requests of this thread that wait for [`Handle::flush`].
    static ROUND: RefCell<Round> = const {
        RefCell::new(Round { proposals: Vec::new(), reads: Vec::new() })
    };
}

impl Handle {
    /// The newest view.
    pub fn view(&self) -> Arc<View> {
        self.shared.view.load_full()
    }

    /// The newest view, for a short time. This does not count a reference, so threads do not share
    /// a cache line for it.
    pub fn borrow_view(&self) -> Guard<Arc<View>> {
        self.shared.view.load()
    }

    pub fn member_id(&self) -> u64 {
        self.shared.member_id
    }

    pub fn cluster_id(&self) -> u64 {
        self.shared.cluster_id
    }

    /// Milliseconds since the start.
    pub fn now_ms(&self) -> u64 {
        self.shared.now_ms()
    }

    /// Whether all members of the view run Quorate, not etcd.
    /// A member that was added has no name before it runs for the first time, and does not count.
    pub fn all_members_are_quorate(&self, view: &View) -> bool {
        let quorate = self.shared.quorate_peers.load();
        let mut others = (view.membership.iter())
            .filter(|member| member.id != self.member_id() && !member.name.is_empty());
        others.all(|member| quorate.contains(&member.id))
    }

    /// Limits the rate at which a database is sent, from now on.
    pub fn pace(&self) -> Pace {
        Pace::new(self.shared.clone())
    }

    /// Whether the server is stopping.
    pub fn is_stopping(&self) -> bool {
        self.shared.stopping.load(Ordering::Acquire)
    }

    pub fn draw_id(&self) -> u64 {
        self.shared.ids.draw()
    }

    /// Proposes with the next [`Handle::flush`] of this thread.
    pub fn propose(&self, proposal: Proposal<Waiter>) {
        ROUND.with_borrow_mut(|round| round.proposals.push(proposal));
    }

    /// Takes the entries that this thread has proposed, so that they never leave.
    #[cfg(test)]
    pub fn take_proposed(&self) -> Vec<bytes::Bytes> {
        let proposals = ROUND.with_borrow_mut(|round| std::mem::take(&mut round.proposals));
        proposals
            .into_iter()
            .map(|proposal| proposal.data)
            .collect()
    }

    /// Sends the proposals and reads of this thread to the member.
    pub fn flush(&self) {
        let (proposals, reads) = ROUND.with_borrow_mut(|round| {
            let Round { proposals, reads } = round;
            (std::mem::take(proposals), std::mem::take(reads))
        });
        if !proposals.is_empty() {
            self.send(Input::Propose(proposals));
        }
        if !reads.is_empty() {
            self.send(Input::Read(reads));
        }
    }

    /// Runs `then` when the newest view has every write that was acknowledged before this call. The
    /// request is sent with the next [`Handle::flush`] of this thread.
    pub fn linearizable(&self, then: Callback) {
        let waiter = Waiter::Callback(Box::new(move |reply, batch| {
            if matches!(reply, Reply::Failed(_)) {
                METRICS.read_indexes_failed.inc();
            }
            then(reply, batch);
        }));
        ROUND.with_borrow_mut(|round| round.reads.push(waiter));
    }

    /// Runs `then` when all entries that are applied now are durable in the database.
    pub fn commit_then(&self, then: Callback) {
        self.send(Input::Commit(Waiter::Callback(then)));
    }

    /// Proposes a compaction. Its outcome and the time that it took are sent to `finished`.
    pub fn compact(&self, revision: i64, finished: Sender<(Result<(), api::Error>, Duration)>) {
        let began = Instant::now();
        let request = CompactionRequest {
            revision,
            physical: false,
        };
        let then = move |reply, _: &mut WakeBatch| {
            // The receiver is gone if the server is stopping.
            let outcome = match reply {
                Reply::Outcome(Ok(_)) | Reply::Ready => Ok(()),
                Reply::Outcome(Err(error)) | Reply::Failed(error) => Err(error),
            };
            let _gone = finished.send((outcome, began.elapsed()));
        };
        self.propose_own(&request, Some(Waiter::Callback(Box::new(then))));
        self.flush();
    }

    /// Proposes a request of the server itself with the next [`Handle::flush`].
    fn propose_own(&self, request: &impl Carried, token: Option<Waiter>) {
        let id = self.draw_id();
        self.propose(Proposal {
            id,
            data: entry::encode(id, request).into(),
            token,
            kind: ProposalKind::Ordinary,
        });
    }

    /// Calls `question` on the replica's loop, unless too many inputs wait.
    pub fn ask(&self, question: Question) -> Result<(), api::Error> {
        let asked = self
            .shared
            .replica
            .send(Origin::Client, Mail::Ask(question), 0);
        asked.map_err(|(_, error)| error)
    }

    /// Puts a message into the inbox of the watchers' hub, and wakes the loop if `what` says so.
    pub fn tell_watchers(&self, what: impl FnOnce(&Inbox) -> bool) {
        if what(&self.shared.watchers) {
            // A full mailbox keeps the loop awake, and each round reads the inbox.
            let _awake = self
                .shared
                .replica
                .send(Origin::Client, Mail::Input(Input::Wake), 0);
        }
    }

    /// Defragments the database, and runs `then` at the end. Reads of older views delay it.
    pub fn defragment(&self, then: Callback) {
        let began = Instant::now();
        METRICS.defragmentations.add(1);
        self.send(Input::Defragment(Waiter::Callback(Box::new(
            move |reply, batch| {
                METRICS.defragmentations.add(-1);
                METRICS.defragmentation.observe(began.elapsed());
                then(reply, batch);
            },
        ))));
    }

    /// Transfers leadership to another voter, if this member leads and another is connected, and runs `then`.
    pub fn transfer_before_stop(&self, then: Callback) {
        self.shared
            .consensus
            .mailbox
            .tell(consensus_loop::Mail::Call(Box::new(|consensus| {
                consensus.transfer_before_stop(Waiter::Callback(then));
                Ok(())
            })));
    }

    /// Transfers leadership to the voter `to`, unless too many such requests wait.
    pub fn transfer_leader(&self, to: u64, waiter: Waiter) -> Result<(), api::Error> {
        let call = consensus_loop::Mail::Call(Box::new(move |consensus| {
            consensus.transfer_leader(to, waiter);
            Ok(())
        }));
        let asked = self.shared.consensus.mailbox.send(Origin::Client, call, 0);
        asked.map_err(|(_, error)| error)
    }

    fn send(&self, input: Input<Waiter>) {
        let bytes = match &input {
            Input::Propose(proposals) => proposals.iter().map(|p| p.data.len()).sum(),
            _ => 0,
        };
        let sent = self
            .shared
            .replica
            .send(Origin::Client, Mail::Input(input), bytes);
        let Err((Mail::Input(refused), error)) = sent else {
            return;
        };
        let waiters = match refused {
            Input::Propose(proposals) => {
                let tokens = proposals.into_iter().filter_map(|proposal| proposal.token);
                tokens.collect()
            }
            Input::Read(waiters) => waiters,
            Input::Commit(waiter) | Input::Defragment(waiter) => vec![waiter],
            _ => unreachable!("nothing else is sent this way"),
        };
        let mut batch = WakeBatch::new();
        for waiter in waiters {
            self.shared
                .reply(waiter, Reply::Failed(error), None, &mut batch);
        }
    }

    /// Stops the member when the entries that are applied now are durable in the database. Newer ones are not
    /// waited for: on a busy cluster there are always some. [`Event::Stopped`] follows.
    pub fn stop(&self) {
        self.shared.stopping.store(true, Ordering::Release);
        let shared = self.shared.clone();
        let stop = Waiter::Callback(Box::new(move |_, _| shared.replica.tell(Mail::Stop)));
        self.shared.replica.tell(Mail::Input(Input::Commit(stop)));
    }
}

impl Shared {
    fn now_ms(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }

    /// The time until `due_ms`; endless if nothing is due.
    fn time_until(&self, due_ms: Option<u64>) -> Duration {
        let until = |ms| Duration::from_millis(ms).saturating_sub(self.started.elapsed());
        due_ms.map_or(Duration::MAX, until)
    }

    fn report(&self, event: Event) {
        // The receiver is gone if the server is ending.
        let _unheard = self.events.send(event);
    }

    /// Ends the member with an error.
    fn fail(&self, error: quorate_node::Error) {
        self.report(Event::Failed(error));
        self.replica.tell(Mail::Stop);
    }

    /// Passes a reply to the one that waits for it. `answers` holds the memory of all answers of
    /// this round.
    fn reply(
        &self,
        waiter: Waiter,
        reply: Reply,
        answers: Option<&Arc<AnswersToEncode>>,
        batch: &mut WakeBatch,
    ) {
        match waiter {
            Waiter::Answer(responder) => {
                let answer = match reply {
                    // An answer that may be large is encoded by the connection's thread, or by one for such answers.
                    Reply::Outcome(Ok(
                        answer @ (Answer::Txn(_) | Answer::DeleteRange(_) | Answer::Range(_)),
                    )) => {
                        let (encode, held) = (self.encoder(), answers.cloned());
                        let large_answers = self.large_answers.clone();
                        let then = move |responder: Responder| {
                            let is_large = crate::services::answer::is_large(&answer);
                            let encode = move |responder: Responder| {
                                let body = encode(answer);
                                drop(held);
                                responder.respond(Ok(body));
                            };
                            match is_large {
                                true => large_answers.go_on(responder, encode),
                                false => encode(responder),
                            }
                        };
                        return responder.continue_with(then, batch);
                    }
                    Reply::Outcome(Ok(answer)) => Ok(self.encoder()(answer)),
                    Reply::Outcome(Err(error)) | Reply::Failed(error) => {
                        Err(GrpcStatus::from(error))
                    }
                    Reply::Ready => unreachable!("only Callback waits for readiness"),
                };
                responder.respond_in(answer, batch);
            }
            Waiter::Callback(then) => then(reply, batch),
        }
    }

    /// Encodes an answer with the term and revision of now in its header.
    fn encoder(&self) -> impl FnOnce(Answer) -> Body + Send + use<> {
        let header = crate::services::header(
            self.cluster_id,
            self.member_id,
            self.status.term.load(Ordering::Relaxed),
        );
        let revision = self.view.load().revision;
        move |answer| crate::services::answer::encode(answer, header, revision)
    }
}

/// The memory of a round's answers, until all of them are encoded. Wakes the loop if it waits for that.
struct AnswersToEncode {
    held: HeldAnswers,
    shared: Arc<Shared>,
}

impl Drop for AnswersToEncode {
    fn drop(&mut self) {
        if self.held.give_back() {
            self.shared.replica.tell(Mail::Input(Input::Wake));
        }
    }
}
