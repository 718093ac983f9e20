//! Starts the threads of a member.

use super::consensus_loop::{ConsensusHost, ConsensusLoop};
use super::mailbox::Mailbox;
use super::peer_host::PeerHost;
use super::replica_loop::ReplicaHost;
use super::stages::{self, Segments};
use super::{Event, Handle, ReadPool, Shared, Waiter};
use crate::peers::{LocalMember, Transport};
use crate::transport::WakeBatch;
use arc_swap::ArcSwap;
use quorate_node::boot::{Booted, Directories};
use quorate_node::disk::Disk;
use quorate_node::ids::RequestIds;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel, sync_channel};
use std::thread::{Builder, JoinHandle};
use std::time::{Duration, Instant};

/// Most long reads that wait for a thread. Further ones are refused.
const READS_MAX: usize = 1024;
/// Most hashes that wait for a thread. Further ones are refused.
const HASHES_MAX: usize = 16;
/// Jobs that wait for the database's thread. The replica waits if there are more.
const COMMITS_MAX: usize = 16;

pub struct Settings {
    /// The number of threads for long reads.
    pub read_threads: usize,
    /// Wall-clock time in milliseconds, for request ids.
    pub start_ms: u64,
    pub events: Sender<Event>,
    /// `--warning-apply-duration`.
    pub slow_apply: Duration,
    pub directories: Directories,
    pub disk: Arc<dyn Disk>,
    /// The settings for a database that comes with a snapshot.
    pub store: quorate_node::store::Config,
}

/// A running member.
pub struct Started {
    pub handle: Handle,
    /// The connections to the other members.
    pub peers: Transport,
    /// The member's threads, which end after [`Handle::stop`].
    pub threads: Vec<JoinHandle<()>>,
}

/// `connect` starts the transport to the other members, which reports to the given [`LocalMember`].
pub fn start(
    mut booted: Booted<Waiter>,
    settings: Settings,
    connect: impl FnOnce(&Handle, Arc<dyn LocalMember>) -> io::Result<Transport>,
) -> io::Result<Started> {
    let handle = handle_of(&mut booted, &settings)?;
    let shared = || handle.shared.clone();
    let peers = connect(
        &handle,
        Arc::new(PeerHost {
            shared: shared(),
            disk: settings.disk,
            directories: settings.directories,
            store: settings.store,
            opening: Arc::default(),
        }),
    )?;
    let (log, log_jobs) = channel();
    let (commit, commit_jobs) = sync_channel(COMMITS_MAX);
    let (worker, worker_jobs) = channel();
    let ((orders, ordered), (prepared, outcomes)) = (channel(), channel());
    let segments = Segments::new(orders, outcomes);
    let host = ConsensusHost {
        shared: shared(),
        log,
        peers: peers.clone(),
    };
    handle.shared.consensus.start(booted.consensus, host);
    let host = ReplicaHost {
        shared: shared(),
        commit,
        worker,
        peers: peers.clone(),
        slow_apply: settings.slow_apply,
        wakes: WakeBatch::new(),
        stops: false,
    };
    let threads = vec![
        spawn("segments", shared(), move |_| {
            stages::run_segments(&ordered, &prepared);
            Ok(())
        })?,
        spawn("log", shared(), move |shared| {
            stages::run_log(booted.log, &log_jobs, segments, |done| {
                shared.consensus.take(done)
            })
        })?,
        spawn("commit", shared(), move |shared| {
            stages::run_commit(booted.commit, &commit_jobs, shared)
        })?,
        spawn("worker", shared(), move |shared| {
            stages::run_worker(&worker_jobs, shared)
        })?,
        spawn("consensus", shared(), |shared| {
            shared.consensus.run();
            Ok(())
        })?,
        spawn("replica", shared(), move |_| {
            host.run(booted.replica);
            Ok(())
        })?,
    ];
    Ok(Started {
        handle,
        peers,
        threads,
    })
}

/// Starts a thread whose error ends the member.
fn spawn(
    name: &str,
    shared: Arc<Shared>,
    body: impl FnOnce(&Shared) -> Result<(), quorate_node::Error> + Send + 'static,
) -> io::Result<JoinHandle<()>> {
    let run = move || body(&shared).unwrap_or_else(|error| shared.fail(error));
    Builder::new().name(name.to_owned()).spawn(run)
}

fn handle_of(booted: &mut Booted<Waiter>, settings: &Settings) -> io::Result<Handle> {
    let replica = &mut booted.replica;
    let (member_id, cluster_id) = (replica.config().member_id, replica.config().cluster_id);
    let shared = Arc::new(Shared {
        consensus: ConsensusLoop::new(),
        replica: Mailbox::new(),
        view: ArcSwap::from(replica.view().clone()),
        status: Default::default(),
        events: settings.events.clone(),
        watchers: replica.hub().inbox(),
        stopping: Default::default(),
        quorate_peers: Default::default(),
        ids: RequestIds::new(member_id, settings.start_ms),
        member_id,
        cluster_id,
        data_dir: settings.directories.data.display().to_string(),
        started: Instant::now(),
        large_answers: Arc::new(ReadPool::new("answer", 1, READS_MAX)?),
    });
    shared
        .status
        .publish_consensus(booted.consensus.status(), member_id);
    shared.status.publish_replica(replica.status());
    Ok(Handle {
        shared,
        reads: Arc::new(ReadPool::new("read", settings.read_threads, READS_MAX)?),
        hashes: Arc::new(ReadPool::new("hash", 1, HASHES_MAX)?),
        snapshots: Arc::new(ReadPool::new("snapshot", 1, READS_MAX)?),
    })
}
