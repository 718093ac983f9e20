//! Hosts both machines of a member in the test's thread, and collects their outputs.

use quorate_disk::Disk;
use quorate_node::boot::{Boot, boot};
use quorate_node::raft::Message;
use quorate_node::replica::HeldAnswers;
use quorate_node::{
    CommitJob, CommitStage, Consensus, Error, Host, LogDone, LogJob, LogStage, Machine, PeerChange,
    Replica, Reply, SnapshotToSend, WorkerJob, consensus, replica,
};
use std::collections::VecDeque;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

/// Dereferences to its replica, which clients talk to.
pub struct Member<T> {
    pub consensus: Consensus<T>,
    pub replica: Replica<T>,
    pub log: LogStage,
    pub commit: CommitStage,
    /// Whether the replica gets no round, as during a long apply.
    pub replica_is_busy: bool,
    pub host: TestHost<T>,
}

#[derive(Default)]
pub struct TestHost<T> {
    now_ms: u64,
    to_consensus: VecDeque<consensus::Input>,
    to_replica: VecDeque<replica::Input<T>>,
    outputs: Outputs<T>,
    /// Those of consensus.
    pub notes: Vec<quorate_node::Note>,
    /// The revision that readers see.
    pub readable: Arc<AtomicI64>,
}

#[derive(Default)]
pub struct Outputs<T> {
    pub log: Vec<LogJob>,
    pub commit: Vec<CommitJob>,
    pub work: Vec<WorkerJob>,
    pub peers: Vec<PeerChange>,
    pub messages: Vec<Message>,
    pub snapshots: Vec<SnapshotToSend>,
    pub replies: Vec<(T, Result<(), String>)>,
    pub answers: Vec<HeldAnswers>,
    /// Reads that entries have made, those of previous values among them.
    pub ranges: u64,
}

impl<T> Outputs<T> {
    fn add_replies(&mut self, replies: Vec<(T, Reply)>) {
        self.replies
            .extend(replies.into_iter().map(|(token, reply)| match reply {
                Reply::Outcome(Ok(_)) | Reply::Ready => (token, Ok(())),
                Reply::Outcome(Err(error)) | Reply::Failed(error) => {
                    (token, Err(error.to_string()))
                }
            }));
    }
}

impl<T: Default> Member<T> {
    pub fn boot(disk: Arc<dyn Disk>, settings: Boot) -> Result<Member<T>, Error> {
        let booted = boot(disk, settings)?;
        Ok(Member {
            consensus: booted.consensus,
            replica: booted.replica,
            log: booted.log,
            commit: booted.commit,
            replica_is_busy: false,
            host: TestHost::default(),
        })
    }

    pub fn now_ms(&self) -> u64 {
        self.host.now_ms
    }

    /// Lets time pass, without a round.
    pub fn pass(&mut self, ms: u64) {
        self.host.now_ms += ms;
        self.replica.set_now(self.host.now_ms);
    }

    pub fn tell_consensus(&mut self, input: consensus::Input) {
        self.host.to_consensus.push_back(input);
    }

    pub fn tell_replica(&mut self, input: replica::Input<T>) {
        self.host.to_replica.push_back(input);
    }

    pub fn receive(&mut self, message: Message) {
        self.tell_consensus(consensus::Input::Messages(vec![message]));
    }

    /// Runs rounds until the two machines have nothing more to tell each other.
    pub fn advance(&mut self) -> Result<Outputs<T>, Error> {
        self.consensus.round(&mut self.host)?;
        while !self.replica_is_busy {
            self.replica.round(&mut self.host)?;
            self.consensus.round(&mut self.host)?;
            if self.host.to_replica.is_empty() {
                break;
            }
        }
        Ok(std::mem::take(&mut self.host.outputs))
    }

    /// Lets the log do its jobs. Returns whether it had space for any.
    pub fn write_log(&mut self) -> Result<bool, Error> {
        let done = self.log.step()?;
        let has_written = done.iter().any(|done| !matches!(done, LogDone::Full(_)));
        self.tell_consensus(consensus::Input::LogDone(done));
        Ok(has_written)
    }

    pub fn run_commit_job(&mut self, job: CommitJob) -> Result<(), Error> {
        self.host.to_replica.extend(self.commit.run(job)?);
        Ok(())
    }
}

impl<T> Deref for Member<T> {
    type Target = Replica<T>;

    fn deref(&self) -> &Replica<T> {
        &self.replica
    }
}

impl<T> DerefMut for Member<T> {
    fn deref_mut(&mut self) -> &mut Replica<T> {
        &mut self.replica
    }
}

fn deliver<M: Machine>(inputs: &mut VecDeque<M::Input>, machine: &mut M) -> Result<bool, Error> {
    inputs
        .pop_front()
        .map_or(Ok(false), |input| machine.take(input).map(|()| true))
}

impl<T> Host<Consensus<T>> for TestHost<T> {
    fn now(&self) -> Duration {
        Duration::from_millis(self.now_ms)
    }

    fn deliver(&mut self, consensus: &mut Consensus<T>) -> Result<bool, Error> {
        deliver(&mut self.to_consensus, consensus)
    }

    fn carry_out(&mut self, output: consensus::Output<T>) {
        use consensus::Output;
        match output {
            Output::Log(jobs) => self.outputs.log.extend(jobs),
            Output::ToReplica(batch) => self
                .to_replica
                .push_back(replica::Input::FromConsensus(batch)),
            Output::Peers(changes) => self.outputs.peers.extend(changes),
            Output::Messages(messages) => self.outputs.messages.extend(messages),
            Output::Replies(replies) => self.outputs.add_replies(replies),
            Output::Notes(notes) => self.notes.extend(notes),
            Output::Status(_) | Output::Ticked(_) => {}
        }
    }
}

impl<T> Host<Replica<T>> for TestHost<T> {
    fn now(&self) -> Duration {
        Duration::from_millis(self.now_ms)
    }

    fn deliver(&mut self, replica: &mut Replica<T>) -> Result<bool, Error> {
        deliver(&mut self.to_replica, replica)
    }

    fn carry_out(&mut self, output: replica::Output<T>) {
        use replica::Output;
        match output {
            Output::View(view) => self.readable.store(view.revision, Ordering::Relaxed),
            Output::ToConsensus(batch) => self
                .to_consensus
                .push_back(consensus::Input::FromReplica(batch)),
            Output::Replies(round) => {
                self.outputs.add_replies(round.replies);
                self.outputs.answers.extend(round.answers);
                self.outputs.ranges += round.applied.tally.operations.ranges;
            }
            Output::Commit(jobs) => self.outputs.commit.extend(jobs),
            Output::Work(jobs) => self.outputs.work.extend(jobs),
            Output::Snapshots(snapshots) => self.outputs.snapshots.extend(snapshots),
            Output::Status(_) | Output::Notes(_) => {}
        }
    }
}
