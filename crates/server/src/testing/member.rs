//! A member for tests: the only one of its cluster, on a disk in memory.

use crate::config::Config;
use crate::driver::{Event, Handle, Settings, Started, start};
use crate::peer_api::peer_client::{Answered, PeerClient};
use crate::peer_api::{Peers, Timings};
use crate::peers::{self, Transport};
use crate::server::boot_settings::boot_settings;
use crate::transport::{HttpReply, HttpRequest, HttpResponse};
use bytes::Bytes;
use http::{Method, Request, StatusCode};
use quorate_node::boot::{Boot, boot};
use quorate_node::disk::Disk;
use quorate_node::disk::faulty::FaultyDisk;
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::runtime::Runtime;

pub struct TestMember {
    pub started: Started,
    pub events: Receiver<Event>,
    /// The member has no peers, but its services ask for them.
    pub peers: Peers,
    /// Runs tasks only while a test waits for something.
    pub runtime: Runtime,
    /// Members share the process's metrics, so tests run one member at a time.
    pub turn: MutexGuard<'static, ()>,
}

static TURN: Mutex<()> = Mutex::new(());

/// Refuses all requests to the peer port.
struct Closed;

impl peers::PeerEndpoints for Closed {
    fn admit(&self, _: &Method, _: &str) -> Result<usize, Box<HttpResponse>> {
        Ok(0)
    }

    fn http(&self, _: HttpRequest) -> HttpReply {
        Box::pin(async { crate::http_response::error(StatusCode::NOT_FOUND, "404 page not found") })
    }
}

/// Fails all requests to other members.
struct Nobody;

impl PeerClient for Nobody {
    fn send<'a>(&'a self, _: &'a str, _: Request<Bytes>, _: Duration) -> Answered<'a> {
        Box::pin(async { Err("there are no peers".to_owned()) })
    }
}

/// Waits until the member has published its name and the cluster's version.
async fn settled(member: &Handle) {
    loop {
        member.linearized().await.unwrap();
        let view = member.view();
        let published = view.membership.iter().all(|member| !member.name.is_empty());
        if published && view.membership.cluster_version.is_some() {
            return;
        }
        tokio::task::yield_now().await;
    }
}

impl TestMember {
    /// `slow_apply` is `--warning-apply-duration`.
    pub fn start(config: &Config, slow_apply: Duration) -> TestMember {
        TestMember::boot(boot_settings(config, 1), slow_apply)
    }

    pub fn boot(boot_settings: Boot, slow_apply: Duration) -> TestMember {
        let turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
        let disk: Arc<dyn Disk> = Arc::new(FaultyDisk::new(1));
        let (sender, events) = channel();
        let settings = Settings {
            read_threads: 1,
            start_ms: 1,
            events: sender,
            slow_apply,
            directories: boot_settings.directories.clone(),
            disk: disk.clone(),
            store: boot_settings.store,
        };
        let snapshot_dir = boot_settings.directories.snap();
        let booted = boot(disk.clone(), boot_settings).unwrap();
        let started = start(booted, settings, |member, host| {
            let settings = peers::Settings {
                member_id: member.member_id(),
                cluster_id: member.cluster_id(),
                advertise_peer_urls: Vec::new(),
                snapshot_dir,
                disk,
                heartbeat_interval: Duration::from_millis(100),
                connector: peers::Connector::default(),
                dial_timeout: Duration::from_secs(1),
                read_timeout: Duration::from_secs(5),
                write_timeout: Duration::from_secs(5),
            };
            Transport::start(settings, host, Arc::new(Closed), Vec::new())
        })
        .unwrap();
        assert!(matches!(events.recv(), Ok(Event::Ready)));
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        let hour = Duration::from_secs(3600);
        let timings = Timings {
            request: hour,
            tick: hour,
        };
        runtime.block_on(settled(&started.handle));
        let member = started.handle.clone();
        let peers = Peers::new(member, Arc::new(Nobody), runtime.handle().clone(), timings);
        TestMember {
            started,
            events,
            peers,
            runtime,
            turn,
        }
    }
}
