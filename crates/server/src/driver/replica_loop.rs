//! Runs the rounds of the replica, on a thread of its own.

use super::peer_host::Database;
use super::{AnswersToEncode, Question, Shared, Waiter, applied, notes};
use crate::metrics::METRICS;
use crate::peers::Transport;
use crate::transport::WakeBatch;
use quorate_node::replica::{Input, Output, Replies};
use quorate_node::{
    BackendResult, CommitJob, Error, Host, Machine, Note, Replica, WorkerJob, consensus,
};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Sender, SyncSender};
use std::time::{Duration, Instant};

/// How long a removed member goes on, so that it can answer the request that removed it.
const REMOVED_PAUSE_MS: u64 = 1_000;

pub enum Mail {
    Input(Input<Waiter>),
    Ask(Question),
    /// Ends the member after this round.
    Stop,
}

pub struct ReplicaHost {
    pub shared: Arc<Shared>,
    pub commit: SyncSender<CommitJob>,
    pub worker: Sender<WorkerJob>,
    pub peers: Transport,
    /// `--warning-apply-duration`.
    pub slow_apply: Duration,
    /// The connections' threads that have got answers to questions in this round.
    pub wakes: WakeBatch,
    pub stops: bool,
}

impl ReplicaHost {
    /// The body of the replica's thread. The member's other threads end with it.
    pub fn run(mut self, mut replica: Replica<Waiter>) {
        if let Err(error) = self.run_rounds(&mut replica) {
            self.shared.fail(error);
        }
        self.shared.replica.close();
        self.shared.consensus.stop();
        self.shared.report(super::Event::Stopped);
    }

    fn run_rounds(&mut self, replica: &mut Replica<Waiter>) -> Result<(), Error> {
        let shared = self.shared.clone();
        let mut ends_ms = None;
        loop {
            let round_began_ms = &shared.status.round_began_ms;
            round_began_ms.store(shared.now_ms(), Ordering::Relaxed);
            replica.round(self)?;
            round_began_ms.store(u64::MAX, Ordering::Relaxed);
            let now_ms = replica.now_ms();
            if self.stops {
                return Ok(());
            } else if replica.view().membership.is_removed(shared.member_id)
                && *ends_ms.get_or_insert(now_ms + REMOVED_PAUSE_MS) <= now_ms
            {
                return Err(Error::Removed);
            }
            let due_ms = replica.due_ms().into_iter().chain(ends_ms).min();
            shared.replica.wait(shared.time_until(due_ms));
        }
    }

    fn reply(
        &self,
        Replies {
            replies,
            answers,
            applied,
        }: Replies<Waiter>,
    ) {
        applied::count(&applied, self.slow_apply, &replies);
        let answers = answers.map(|held| {
            let shared = self.shared.clone();
            Arc::new(AnswersToEncode { held, shared })
        });
        let mut wakes = WakeBatch::new();
        for (waiter, reply) in replies {
            self.shared
                .reply(waiter, reply, answers.as_ref(), &mut wakes);
        }
    }

    fn note(&self, note: &Note) {
        match note {
            Note::Ready => self.shared.report(super::Event::Ready),
            Note::ClusterVersion { .. } => self.shared.status.events.version_changed.notify_one(),
            _ => {}
        }
        notes::write(note, &self.shared);
    }
}

impl Host<Replica<Waiter>> for ReplicaHost {
    fn now(&self) -> Duration {
        self.shared.started.elapsed()
    }

    fn deliver(&mut self, replica: &mut Replica<Waiter>) -> Result<bool, Error> {
        match self.shared.replica.pop() {
            Some(Mail::Input(
                input @ Input::Backend {
                    result: BackendResult::Planned(_),
                    ..
                },
            )) => {
                let began = Instant::now();
                replica.take(input)?;
                METRICS.compaction_pause.observe(began.elapsed());
            }
            Some(Mail::Input(input)) => replica.take(input)?,
            Some(Mail::Ask(question)) => question(replica, &mut self.wakes),
            Some(Mail::Stop) => self.stops = true,
            None => return Ok(false),
        }
        Ok(true)
    }

    fn inputs_taken(&mut self) {
        self.wakes = WakeBatch::new();
    }

    fn carry_out(&mut self, output: Output<Waiter>) {
        match output {
            Output::View(view) => self.shared.view.store(view),
            Output::Status(status) => self.shared.status.publish_replica(status),
            Output::ToConsensus(batch) => self
                .shared
                .consensus
                .take(consensus::Input::FromReplica(batch)),
            Output::Replies(replies) => self.reply(*replies),
            // A thread that has ended has reported its error.
            Output::Commit(jobs) => jobs.into_iter().for_each(|job| drop(self.commit.send(job))),
            Output::Work(jobs) => jobs.into_iter().for_each(|job| drop(self.worker.send(job))),
            Output::Snapshots(snapshots) => {
                for snapshot in snapshots {
                    let database = Database::new(snapshot.file, self.shared.clone());
                    self.peers
                        .send_snapshot(snapshot.message, Box::new(database));
                }
            }
            Output::Notes(all) => all.iter().for_each(|note| self.note(note)),
        }
    }
}
