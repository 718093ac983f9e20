//! A member, its stages, its disk and its clock: what runs on one machine.
//!
//! As in the server, consensus, the replica, the log stage, the commit stage and the workers run beside
//! each other. Here each round and each job is a step that the schedule decides the time of, so whatever
//! order threads could take is one that a seed can take.
//!
//! Connections have threads of their own: they read from the view that the loop has handed out last
//! ([`Process::view`]), which may be older than the member's.
//!
//! Invariants: what a step did is durable before its result reaches the loop; a process that died
//! leaves nothing behind but its disk.

use crate::clock::Clock;
use crate::crowd::Crowd;
use crate::history::OpId;
use crate::network::Slot;
use crate::oracle::lease::Reading;
use crate::random::Random;
use crate::rounds::{Part, Thread};
use crate::scenario::{REQUEST_TIMEOUT_MS, Scenario, TICK_MS};
use quorate_node::boot::{Boot, Booted, Directories, Join, boot};
use quorate_node::disk::faulty::FaultyDisk;
use quorate_node::ids::{cluster_id, member_id};
use quorate_node::raft::{ConfChangeV2, Message};
use quorate_node::store::watch::{self, catch_up};
use quorate_node::store::{View, lease};
use quorate_node::{
    CommitJob, CommitStage, Config, Consensus, Error, LogDone, LogJob, LogStage, MemberChange,
    Received, Replica, SnapshotToSend, WorkerJob, consensus, replica,
};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Names a process: its machine, and the number of the machine's start.
pub type ProcessId = (Slot, u64);

/// The receiver of a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Token {
    /// A client's operation.
    Operation(OpId),
    /// An operator.
    Operator,
    /// A keeper that wants its lease kept alive, and the number of its attempt.
    KeepAlive(usize, u64),
    /// The check that this lease lives while a member's disk has a fault.
    Renewal(i64),
}

/// Something for a watch hub.
#[derive(Clone, Debug)]
pub enum WatchCall {
    /// A watcher opens its stream and creates its watcher.
    Open {
        /// Which watcher.
        watcher: usize,
        /// The number of its stream.
        stream: u64,
    },
    /// Many watchers open their streams and create themselves.
    Crowd(Crowd),
    /// The stream is closed.
    Close(u64),
    /// The watcher wants to know how far it is.
    Progress(u64),
    /// The watcher has taken messages, so its stream has room.
    Room(u64),
}

/// An input or a call for one of the two machines.
pub enum Input {
    Consensus(consensus::Input),
    Replica(replica::Input<Token>),
    /// A snapshot from a peer, whose database was received and checked, and the sender's process.
    Snapshot(Box<(Message, Box<Received>)>, ProcessId),
    /// An operator wants the membership changed.
    Change(Box<MemberChange>),
    /// An operator wants another member to lead.
    Transfer(u64),
    /// An operator is about to stop the member.
    TransferBeforeStop,
    Watch(WatchCall),
}

impl Input {
    pub fn message(message: Message) -> Input {
        Input::Consensus(consensus::Input::Messages(vec![message]))
    }

    pub fn read(token: Token) -> Input {
        Input::Replica(replica::Input::Read(vec![token]))
    }

    /// The machine that it is for.
    pub fn part(&self) -> Part {
        match self {
            Input::Replica(_) | Input::Change(_) | Input::Watch(_) => Part::Replica,
            _ => Part::Consensus,
        }
    }

    /// As [`Work::sender`].
    pub fn sender(&self) -> Option<(ProcessId, u64)> {
        match self {
            Input::Snapshot(snapshot, from) => Some((*from, snapshot.0.to)),
            _ => None,
        }
    }
}

/// A step on a machine.
pub enum Work {
    Round(Part),
    /// The rest of a round's outputs take effect.
    HandOut(Part),
    /// A round may be due.
    Timer(Part),
    /// The log stage does what waits.
    Log,
    /// The log stage is done, unless its disk hangs.
    LogReturns(Vec<LogDone>),
    /// The commit stage commits, or tidies.
    Commit,
    /// The commit stage is done with a job.
    CommitReturns(Option<replica::Input<Token>>),
    Input(Input),
    Worker(Box<WorkerJob>),
    /// A database is read out to be sent to another member.
    SendSnapshot(Box<SnapshotToSend>),
    /// A database arrives with its message, from this member's process of this number.
    Receive {
        /// Where from.
        from: ProcessId,
        /// The message.
        message: Message,
        /// The database.
        database: Vec<u8>,
    },
    /// A received database is opened and checked; it came from this member's process of this number.
    OpenReceived {
        /// Where from.
        from: ProcessId,
        /// The message.
        message: Message,
    },
    /// A client's request is taken.
    Serve(OpId),
    /// A renewal is taken, and told to whoever this names.
    KeepAlive(Token),
}

impl Work {
    /// For the trace.
    pub fn name(&self) -> &'static str {
        match self {
            Work::Round(Part::Consensus) => "consensus",
            Work::Round(Part::Replica) => "replica",
            Work::HandOut(_) => "hand out",
            Work::Timer(_) => "timer",
            Work::Log => "log",
            Work::LogReturns(_) => "log returns",
            Work::Commit => "commit",
            Work::CommitReturns(_) => "commit returns",
            Work::Input(_) => "input",
            Work::Worker(_) => "worker",
            Work::SendSnapshot(_) => "send snapshot",
            Work::Receive { .. } => "receive snapshot",
            Work::OpenReceived { .. } => "open received database",
            Work::Serve(_) => "serve",
            Work::KeepAlive(_) => "keep alive",
        }
    }

    /// The process whose database this work deals with, and whom that was sent to: it must hear what
    /// became of it.
    pub fn sender(&self) -> Option<(ProcessId, u64)> {
        match self {
            Work::Receive { from, message, .. } | Work::OpenReceived { from, message } => {
                Some((*from, message.to))
            }
            Work::Input(input) => input.sender(),
            _ => None,
        }
    }
}

/// A running process.
pub struct Process {
    pub consensus: Consensus<Token>,
    pub replica: Replica<Token>,
    /// By [`Part`].
    pub threads: [Thread; 2],
    /// The view that connections read from.
    pub view: Arc<View>,
    /// Whether connections may answer linearizable reads from it.
    pub reads_are_local: bool,
    /// The log stage.
    pub log: LogStage,
    /// The commit stage.
    pub commit: CommitStage,
    /// The chance, of a thousand, that the power goes after this round: it has voted, or adopted a database.
    pub risk: u64,
    /// A verdict that is held back, for a planted bug.
    pub late_verdict: Option<ConfChangeV2>,
    /// Jobs on their way to the log stage.
    pub log_jobs: Vec<LogJob>,
    /// Whether the log stage is at work.
    pub log_busy: bool,
    /// Jobs on their way to the commit stage.
    pub commit_jobs: VecDeque<CommitJob>,
    /// Whether the commit stage is at work.
    pub commit_busy: bool,
    /// Consistent index of the last commit, for a planted bug.
    pub committed_index: u64,
    /// Whether this member led, and in which term, when it was looked at last.
    pub led: Option<u64>,
}

/// How a process ends in the middle of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The machine loses its power.
    PowerCut,
    /// The process alone dies.
    Kill,
}

/// A machine.
pub struct Machine {
    /// Its place.
    pub slot: Slot,
    /// The member's id.
    pub id: u64,
    /// The number of its address. Where a machine is replaced, the new one has the old one's.
    pub address: Slot,
    /// Whether it is lost for good.
    pub is_lost: bool,
    /// Its disk.
    pub disk: Arc<FaultyDisk>,
    /// Its clock.
    pub clock: Clock,
    /// Speed of its clock, in parts per million.
    pub rate_ppm: u64,
    /// Counts its starts.
    pub life: u64,
    /// Whether it joins a cluster that is there already.
    pub joins: bool,
    /// Whether it is, or was, a member: one that was never added does not start.
    pub added: bool,
    /// The process, while it runs.
    pub process: Option<Process>,
    /// Whether the process is stopped for a while.
    pub paused: bool,
    /// What happened to it meanwhile.
    pub deferred: Vec<Work>,
    /// How many times as long as usual its disk takes.
    pub disk_factor: u64,
    /// The last heartbeats that it sent, by receiver, for a planted bug.
    pub heartbeats: BTreeMap<u64, Message>,
    /// Until when its log's disk hangs, in the simulation's time.
    pub log_hangs_until_us: u64,
    /// Until when its replica is in one round, as with an entry that takes long.
    pub applies_until_us: u64,
    /// Whether its disk is full.
    pub full: bool,
    /// Whether its disk will fail to sync, or has.
    pub sync_fails: bool,
    /// What happens in the middle of the next step of a stage.
    pub ends_in_call: Option<End>,
}

/// Where a member's files are.
pub fn directories() -> Directories {
    Directories {
        data: "/data".into(),
        wal: None,
    }
}

/// The name of the member at a place.
pub fn name_of(slot: Slot) -> String {
    format!("m{slot}")
}

/// The peer URL of the member at a place.
pub fn url_of(slot: Slot) -> String {
    format!("http://10.0.0.{slot}:2380")
}

/// The token of the cluster.
const TOKEN: &str = "sim";

/// The id of the member at a place.
pub fn id_of(slot: Slot) -> u64 {
    member_id(&[url_of(slot)], TOKEN)
}

impl Machine {
    /// A machine with an empty disk, switched off.
    pub fn new(slot: Slot, random: &mut Random) -> Machine {
        Machine {
            slot,
            id: id_of(slot),
            address: slot,
            is_lost: false,
            disk: Arc::new(FaultyDisk::new(random.next())),
            clock: Clock::new(0, 1_000_000),
            rate_ppm: 1_000_000,
            life: 0,
            joins: false,
            added: true,
            process: None,
            paused: false,
            deferred: Vec::new(),
            disk_factor: 1,
            heartbeats: BTreeMap::new(),
            log_hangs_until_us: 0,
            applies_until_us: 0,
            full: false,
            sync_fails: false,
            ends_in_call: None,
        }
    }

    /// A machine that takes the place of a lost one, with an id of its own.
    pub fn replacing(slot: Slot, lost: &Machine, random: &mut Random) -> Machine {
        Machine {
            id: random.next() | 1,
            address: lost.address,
            joins: true,
            added: false,
            ..Machine::new(slot, random)
        }
    }

    /// What its clock has shown at the latest: members take no time for less than they had.
    pub fn reading(&self, now_us: u64) -> Reading {
        Reading {
            life: self.life,
            micros: self.clock.latest_micros(now_us),
        }
    }

    /// Starts the process.
    pub fn start(
        &mut self,
        now_us: u64,
        scenario: &Scenario,
        random: &mut Random,
    ) -> Result<(), Error> {
        let initial: Vec<Slot> = (0..scenario.members).collect();
        let initial = &initial[..];
        assert!(self.process.is_none(), "a machine runs one process");
        self.life += 1;
        self.clock = Clock::new(now_us, self.rate_ppm);
        // The wall clock: all that matters is that request ids are new.
        let start_ms = 1_700_000_000_000 + now_us / 1000 + self.life * 10_000;
        let seed = random.next();
        let join = self.joins.then(|| Join {
            member_id: self.id,
            cluster_id: cluster_id(&initial.iter().map(|slot| id_of(*slot)).collect::<Vec<_>>()),
        });
        let boot_with = settings(self.slot, scenario, initial, join, start_ms, seed);
        let Booted {
            consensus,
            replica,
            log,
            commit,
            found,
        } = boot(self.disk.clone(), boot_with)?;
        self.process = Some(Process {
            view: replica.view().clone(),
            reads_are_local: false,
            consensus,
            replica,
            log,
            commit,
            threads: Default::default(),
            risk: 0,
            late_verdict: None,
            log_jobs: Vec::new(),
            log_busy: false,
            commit_jobs: VecDeque::new(),
            commit_busy: false,
            committed_index: found.consistent_index,
            led: None,
        });
        Ok(())
    }

    /// Leaves this much space on its disk.
    pub fn fill_disk(&mut self, room_bytes: u64) {
        self.full = true;
        let used = self.disk.used_bytes();
        self.disk.set_space(Some(used + room_bytes));
    }

    /// The process, which runs.
    pub fn running(&mut self) -> &mut Process {
        self.process.as_mut().expect("the caller saw it run")
    }

    /// Whether the process runs and is not stopped.
    pub fn is_awake(&self) -> bool {
        self.process.is_some() && !self.paused
    }
}

fn settings(
    slot: Slot,
    scenario: &Scenario,
    initial: &[Slot],
    join: Option<Join>,
    start_ms: u64,
    seed: u64,
) -> Boot {
    let member_of = |slot: &Slot| (name_of(*slot), vec![url_of(*slot)]);
    Boot {
        directories: directories(),
        member: Config {
            member_id: 0,
            cluster_id: 0,
            name: name_of(slot),
            client_urls: vec![format!("http://10.0.0.{slot}:2379")],
            tick_ms: TICK_MS,
            election_ticks: scenario.election_ticks,
            strict_reconfiguration: scenario.strict_reconfiguration,
            max_learners: 1,
            advance_first_election: scenario.pre_vote,
            snapshot_count: scenario.snapshot_count,
            snapshot_catch_up: scenario.snapshot_catch_up,
            snapshot_catch_up_bytes: 16 << 10,
            max_apply_gap: 5000,
            max_apply_gap_of_revocations: 5000,
            max_proposals: 1000,
            max_proposal_bytes: 1 << 30,
            max_answer_bytes: 1 << 30,
            request_timeout_ms: REQUEST_TIMEOUT_MS,
            commit_interval_ms: scenario.commit_interval_ms,
            commit_writes: scenario.commit_writes,
            commit_bytes_cap: 1 << 20,
            compaction_rows: scenario.compaction_rows,
            compaction_pause_ms: 0,
        },
        heartbeat_ticks: 1,
        pre_vote: scenario.pre_vote,
        initial_cluster: initial.iter().map(member_of).collect(),
        token: TOKEN.into(),
        join,
        force_new_cluster: false,
        store: settings_of_store(),
        watch: watch::Config {
            progress_interval_ms: 600_000,
            bounds: catch_up::Bounds {
                rows: 40,
                events: 10,
                bytes: 1 << 20,
                message_bytes: 100,
                fragment_bytes: 1 << 20,
            },
        },
        max_wals: 2,
        max_snapshots: 2,
        log: quorate_node::wal::Options {
            segment_bytes: scenario.segment_bytes,
            unsafe_no_sync: false,
        },
        start_ms,
        seed,
    }
}

/// How stores are kept.
pub fn settings_of_store() -> quorate_node::store::Config {
    quorate_node::store::Config {
        quota_bytes: 0,
        lease: lease::Config {
            min_ttl_s: crate::model::MIN_TTL_S,
            checkpoint_interval_ms: None,
        },
    }
}
