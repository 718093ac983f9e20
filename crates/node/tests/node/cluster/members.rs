//! Several members over a network without faults, in one thread.

use crate::machine;
use crate::member::Member;
use prost::Message as _;
use quorate_api::etcdserverpb::{InternalRaftRequest, PutRequest, RequestHeader};
use quorate_disk::Disk;
use quorate_disk::faulty::FaultyDisk;
use quorate_node::boot::Boot;
use quorate_node::consensus::Input;
use quorate_node::raft::{Message, MessageKind};
use quorate_node::store::hash;
use quorate_node::wal::snap;
use quorate_node::{
    BackendResult, CommitJob, LogDone, LogJob, MemberChange, PeerChange, Proposal, ProposalKind,
    Received, replica,
};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

pub const TICK_MS: u64 = 100;

pub fn settings(name: &str, initial: &[&str]) -> Boot {
    let urls = |name: &str| vec![format!("http://{name}:2380")];
    let initial = initial.iter().map(|name| ((*name).to_owned(), urls(name)));
    let mut boot = Boot {
        initial_cluster: initial.collect(),
        ..machine::settings()
    };
    let member = &mut boot.member;
    member.name = name.into();
    member.client_urls = vec![format!("http://{name}:2379")];
    member.commit_writes = 50;
    member.compaction_rows = 10;
    boot
}

/// How the disk of a log is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogDisk {
    Works,
    /// Each write takes so many milliseconds. What is given to the log meanwhile waits for the next.
    Takes(u64),
    Hangs,
    IsFull,
}

pub struct Node {
    pub boot: Boot,
    pub disk: Arc<dyn Disk>,
    pub member: Member<u64>,
    pub log_disk: LogDisk,
    /// What waits for the next write to the log.
    pub log_jobs: Vec<LogJob>,
    /// When the last write to the log began.
    pub write_began_ms: u64,
    /// Whether the database's disk is full.
    pub database_is_full: bool,
    /// How long a commit takes.
    pub commit_ms: u64,
    /// The jobs of the commit stage, and when each came.
    pub commit_jobs: VecDeque<(CommitJob, u64)>,
    pub replies: BTreeMap<u64, Result<(), String>>,
    pub peers: BTreeMap<u64, Vec<String>>,
    pub adopted: u64,
    /// Reads that entries have made, those of previous values among them.
    pub ranges: u64,
}

impl Node {
    pub fn start(settings: Boot, disk: Arc<dyn Disk>) -> Node {
        let member = Member::boot(disk.clone(), settings.clone()).unwrap();
        Node {
            boot: settings,
            disk,
            member,
            log_disk: LogDisk::Works,
            log_jobs: Vec::new(),
            write_began_ms: 0,
            database_is_full: false,
            commit_ms: 0,
            commit_jobs: VecDeque::new(),
            replies: BTreeMap::new(),
            peers: BTreeMap::new(),
            adopted: 0,
            ranges: 0,
        }
    }

    pub fn id(&self) -> u64 {
        self.member.config().member_id
    }

    /// Steps the member and its stages; what goes to others, with the database where it has one.
    pub fn step(&mut self) -> Vec<(Message, Option<Vec<u8>>)> {
        let outputs = self.member.advance().unwrap();
        self.ranges += outputs.ranges;
        self.replies.extend(outputs.replies);
        self.write_log(outputs.log);
        self.run_commit_jobs(outputs.commit);
        for job in outputs.work {
            self.member.tell_replica(job.run().unwrap());
        }
        for change in outputs.peers {
            match change {
                PeerChange::Set { id, peer_urls } => drop(self.peers.insert(id, peer_urls)),
                PeerChange::Remove { id } => drop(self.peers.remove(&id)),
            }
        }
        let mut sent: Vec<_> = outputs.messages.into_iter().map(|m| (m, None)).collect();
        for snapshot in outputs.snapshots {
            let mut bytes = Vec::new();
            snapshot
                .file
                .write_to(&mut |piece| {
                    bytes.extend_from_slice(piece);
                    Ok(())
                })
                .unwrap();
            sent.push((snapshot.message, Some(bytes)));
        }
        sent
    }

    fn write_log(&mut self, jobs: Vec<LogJob>) {
        self.log_jobs.extend(jobs);
        let (now_ms, log) = (self.member.now_ms(), &mut self.member.log);
        if !log.has_waiting() {
            self.log_jobs.drain(..).for_each(|job| log.push(job));
            self.write_began_ms = now_ms;
        }
        let done = match self.log_disk {
            _ if !log.has_waiting() => return,
            LogDisk::Takes(ms) if now_ms < self.write_began_ms + ms => return,
            LogDisk::Hangs => return,
            LogDisk::Works | LogDisk::Takes(_) => log.step().unwrap(),
            LogDisk::IsFull => vec![LogDone::Full("no space".into())],
        };
        self.member.tell_consensus(Input::LogDone(done));
    }

    fn run_commit_jobs(&mut self, jobs: Vec<CommitJob>) {
        let now_ms = self.member.now_ms();
        self.commit_jobs
            .extend(jobs.into_iter().map(|job| (job, now_ms)));
        while let Some((job, _)) = self
            .commit_jobs
            .pop_front_if(|(_, at_ms)| now_ms >= *at_ms + self.commit_ms)
        {
            self.adopted += u64::from(matches!(job, CommitJob::Replace { .. }));
            match job {
                CommitJob::Commit(frozen) if self.database_is_full => {
                    let (epoch, result) = (self.adopted, BackendResult::NoSpace(Box::new(frozen)));
                    self.member
                        .tell_replica(replica::Input::Backend { epoch, result });
                }
                job => self.member.run_commit_job(job).unwrap(),
            }
        }
    }

    pub fn receive(&mut self, message: Message, database: Option<Vec<u8>>) {
        let Some(bytes) = database else {
            assert_ne!(message.kind, MessageKind::Snap);
            return self.member.receive(message);
        };
        let index = message.snapshot.as_ref().unwrap().metadata.index;
        let dir = self.boot.directories.snap();
        let file = self
            .disk
            .open(
                &snap::database_tmp_path(&dir, index),
                quorate_disk::Mode::CreateNew,
            )
            .unwrap();
        file.write_all_at(&bytes, 0).unwrap();
        file.sync_all().unwrap();
        snap::publish_database(&*self.disk, &dir, index).unwrap();
        let directories = &self.boot.directories;
        let received = Received::open(&self.disk, directories, index, self.boot.store).unwrap();
        self.member
            .consensus
            .step_snapshot(message, received)
            .unwrap();
    }
}

/// A request with its id, which is its token as well.
pub fn proposal(id: u64, request: InternalRaftRequest) -> Proposal<u64> {
    let header = Some(RequestHeader {
        id,
        ..Default::default()
    });
    let request = InternalRaftRequest { header, ..request };
    Proposal {
        id,
        data: request.encode_to_vec().into(),
        token: Some(id),
        kind: ProposalKind::Ordinary,
    }
}

#[derive(Default)]
pub struct Cluster {
    pub nodes: BTreeMap<u64, Node>,
    pub away: Vec<u64>,
    pub next_id: u64,
    /// Databases that are on their way, where they take long.
    pub on_their_way: Option<Vec<(Message, Vec<u8>)>>,
    /// Bytes of entries that went to members which are away.
    pub lost_bytes: usize,
}

impl Cluster {
    pub fn new(names: &[&str]) -> Cluster {
        Cluster::with(names, |_| {})
    }

    pub fn with(names: &[&str], adjust: impl Fn(&mut Boot)) -> Cluster {
        let mut cluster = Cluster::default();
        for (i, name) in names.iter().enumerate() {
            let disk = Arc::new(FaultyDisk::new(i as u64));
            let mut settings = settings(name, names);
            adjust(&mut settings);
            cluster.add(Node::start(settings, disk));
        }
        cluster.elect();
        cluster
    }

    pub fn node(&mut self, id: u64) -> &mut Node {
        self.nodes.get_mut(&id).expect("it is a member")
    }

    /// The members besides this one.
    pub fn others(&self, than: u64) -> Vec<u64> {
        self.nodes
            .keys()
            .copied()
            .filter(|id| *id != than)
            .collect()
    }

    pub fn add(&mut self, node: Node) {
        self.nodes.insert(node.id(), node);
    }

    /// Delivers everything until nothing is under way.
    pub fn settle(&mut self) {
        let mut quiet = 0;
        for _ in 0..1_000 {
            let mut sent = Vec::new();
            for node in self.nodes.values_mut() {
                sent.extend(node.step());
            }
            // What a stage has done leads to messages with the next step, or the one after it.
            quiet = if sent.is_empty() { quiet + 1 } else { 0 };
            if quiet == 4 {
                return;
            }
            for (message, database) in sent {
                if let Some(on_their_way) = &mut self.on_their_way
                    && let Some(database) = database
                {
                    on_their_way.push((message, database));
                    continue;
                }
                let cut = self.away.contains(&message.to) || self.away.contains(&message.from);
                let (from, to) = (message.from, message.to);
                let is_snapshot = database.is_some();
                if cut {
                    let entries = message.entries.iter();
                    self.lost_bytes += entries.map(|entry| entry.data.len()).sum::<usize>();
                }
                if !cut && let Some(node) = self.nodes.get_mut(&to) {
                    node.receive(message, database);
                }
                if is_snapshot && let Some(node) = self.nodes.get_mut(&from) {
                    node.member.tell_consensus(Input::SnapshotSent(to, !cut));
                }
            }
        }
        panic!("a cluster comes to rest");
    }

    pub fn ticks(&mut self, count: usize) {
        for _ in 0..count {
            let ids: Vec<u64> = self.nodes.keys().copied().collect();
            for node in self.nodes.values_mut() {
                node.member.pass(TICK_MS);
                for id in &ids {
                    if *id != node.id() {
                        node.member
                            .tell_consensus(Input::PeerActive(*id, !self.away.contains(id)));
                    }
                }
            }
            self.settle();
        }
    }

    pub fn leader(&self) -> Option<u64> {
        let mut leaders = self.nodes.values().filter(|node| {
            let leads = node.member.consensus.status().leader == node.id();
            leads && !self.away.contains(&node.id())
        });
        let leader = leaders.next()?.id();
        assert!(leaders.next().is_none(), "one leads");
        Some(leader)
    }

    pub fn elect(&mut self) -> u64 {
        for _ in 0..200 {
            self.ticks(1);
            if let Some(leader) = self.leader() {
                // Its first entry, and the names of all.
                self.ticks(60);
                return leader;
            }
        }
        panic!("somebody is elected");
    }

    pub fn put(&mut self, at: u64, key: &str, value: &str) -> u64 {
        let put = PutRequest {
            key: key.to_owned().into(),
            value: value.to_owned().into(),
            ..Default::default()
        };
        let request = InternalRaftRequest {
            put: Some(put),
            ..Default::default()
        };
        self.propose(at, request)
    }

    /// Proposes a request at a member and lets the cluster come to rest; the token of its reply.
    pub fn propose(&mut self, at: u64, request: InternalRaftRequest) -> u64 {
        self.next_id += 1;
        let id = 1 << 40 | self.next_id;
        let node = self.nodes.get_mut(&at).unwrap();
        node.member.propose(vec![proposal(id, request)]);
        self.settle();
        id
    }

    pub fn change(&mut self, at: u64, change: &MemberChange) -> Result<(), String> {
        self.next_id += 1;
        let token = self.next_id;
        let node = self.nodes.get_mut(&at).unwrap();
        node.member.change_membership(change, token);
        self.ticks(2);
        self.nodes[&at].replies[&token].clone()
    }

    /// All who are there hold the same.
    pub fn assert_equal(&mut self) {
        self.ticks(3);
        let mut seen: Option<(u64, i64, u32)> = None;
        for node in self.nodes.values().filter(|n| !self.away.contains(&n.id())) {
            let view = node.member.view();
            let hash = hash::hash_by_revision(view, &view.hashes, 0).unwrap().hash;
            let state = (view.applied_index, view.revision, hash);
            assert_eq!(*seen.get_or_insert(state), state);
        }
    }
}

pub fn members_of(cluster: &Cluster, at: u64) -> Vec<u64> {
    let members = &cluster.nodes[&at].member.view().membership;
    members.iter().map(|member| member.id).collect()
}
