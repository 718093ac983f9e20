//! Starts a member: from a configuration to threads that take part in the cluster.

use super::boot_settings::boot_settings;
use super::bootstrap::{check_data, first_start};
use super::data_dir;
use super::error::{ServerError, system};
use super::listeners::{Bound, bind_each, bind_shared};
use super::process::{processors, raise_descriptor_limit};
use super::settings_log::log_settings;
use crate::config::{Config, Gate};
use crate::driver::{self, Event, MeasuredDisk, Started};
use crate::logging::list;
use crate::metrics::METRICS;
use crate::peer_api::peer_client::{ANSWER_BYTES_MAX, REQUESTS_MAX};
use crate::peer_api::{PeerApi, PeerClient, Peers, Timings};
use crate::peers;
use crate::peers::client::{self, Client};
use crate::tls::{Handshakes, Tls};
use quorate_go::peer_urls::texts;
use quorate_node::boot::{Boot, Booted, boot, is_initialized};
use quorate_node::disk::Disk;
use quorate_node::disk::real::RealDisk;
use std::fmt::Display;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::runtime::Runtime;

/// A member that takes part in its cluster and serves no client yet.
pub struct Running {
    pub started: Started,
    pub peers: Peers,
    pub listeners: Listeners,
    pub client_tls: Option<Arc<Handshakes>>,
    /// Runs the tasks that wait for other members, until it is dropped.
    pub background: Runtime,
}

/// How to ask other members, before and after this one starts.
struct Others<'a> {
    client: Arc<dyn PeerClient>,
    connector: peers::Connector,
    limits: client::Limits,
    /// Runs the tasks that wait for other members.
    runtime: &'a Runtime,
}

/// Sockets that clients connect to, by what is served there.
pub struct Listeners {
    pub clients: Vec<Bound>,
    pub http_clients: Vec<Bound>,
    pub metrics: Vec<Bound>,
}

pub fn start_member(config: &Config, events: Sender<Event>) -> Result<Running, ServerError> {
    let start_ms = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_millis() as u64);
    data_dir::log_content(&config.data_dir)?;
    if !raise_descriptor_limit() {
        return Err(ServerError::NotReady(
            "file descriptor limit of etcd process is too low; please set higher",
        ));
    }
    let (peer_listeners, listeners) = listen(config)?;
    data_dir::prepare(&config.data_dir).map_err(logged("bootstrap failed"))?;
    let tls = Tls::start(config, processors())?;
    let peer_ports = peer_listeners.into_iter().map(|bound| peers::Port {
        secure: bound.secure(
            tls.peers.as_ref(),
            !config.peer_skip_client_san_verification,
        ),
        listener: bound.listener,
    });
    let peer_ports = peer_ports.collect();
    let background = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("background")
        .enable_all()
        .build()
        .map_err(system("start the background runtime"))?;

    let client_limits = client::Limits {
        dial_timeout: Duration::from_secs(1) + Duration::from(config.election_timeout),
        write_timeout: peers::io_timeout("raft-write-timeout", config.raft_write_timeout),
        answer_bytes_max: ANSWER_BYTES_MAX,
        requests_max: REQUESTS_MAX,
    };
    let connector = peers::Connector {
        tls: tls.peer_credentials,
        local_address: local_address(config),
    };
    let client = Client::new(
        background.handle().clone(),
        connector.clone(),
        client_limits,
    );
    let others = Others {
        client: Arc::new(client),
        connector,
        limits: client_limits,
        runtime: &background,
    };

    let disk: Arc<dyn Disk> = Arc::new(MeasuredDisk(RealDisk));
    let boot_settings = boot_settings(config, start_ms);
    let driver_settings = driver::Settings {
        read_threads: processors(),
        start_ms,
        events,
        slow_apply: config.warning_apply_duration,
        directories: boot_settings.directories.clone(),
        disk: disk.clone(),
        store: boot_settings.store,
    };
    let booted = boot_member(config, disk, boot_settings, &others)?;
    if config.metrics == "extensive" {
        METRICS.be_extensive();
    }
    let (started, peers) = connect(config, booted, driver_settings, peer_ports, others)?;
    Ok(Running {
        started,
        peers,
        listeners,
        client_tls: tls.clients,
        background,
    })
}

/// Binds the sockets, first those for other members.
fn listen(config: &Config) -> Result<(Vec<Bound>, Listeners), ServerError> {
    tracing::info!(
        "listen-peer-urls" = list(&config.listen_peer_urls),
        "configuring peer listeners"
    );
    let peers =
        bind_each(&config.listen_peer_urls).map_err(logged("creating peer listener failed"))?;
    tracing::info!(
        "listen-client-urls" = list(&config.listen_client_urls),
        "configuring client listeners"
    );
    let listeners = Listeners {
        clients: bind_shared(&config.listen_client_urls)?,
        http_clients: bind_shared(&config.listen_client_http_urls)?,
        metrics: bind_each(&config.listen_metrics_urls)?,
    };
    Ok((peers, listeners))
}

/// The address that connections to other members come from, if the feature gate SetMemberLocalAddr is on.
fn local_address(config: &Config) -> Option<IpAddr> {
    if !config.feature_gates.is_on(Gate::SetMemberLocalAddr) {
        return None;
    }
    let urls = &config.initial_advertise_peer_urls;
    let mut addresses = urls
        .iter()
        .filter_map(|url| url.host_and_port()?.0.parse::<IpAddr>().ok());
    let found = addresses.find(|address| !address.is_loopback() && !address.is_unspecified());
    match found {
        Some(address) => tracing::info!("LocalAddr" = %address, "setting member local address"),
        None => tracing::warn!(
            "advertise-peer-urls" = list(urls),
            "unable to set a member local address due to lack of suitable local addresses"
        ),
    }
    found
}

/// Reads the data directory. A member without data asks the cluster first whether it may begin.
fn boot_member(
    config: &Config,
    disk: Arc<dyn Disk>,
    mut settings: Boot,
    others: &Others<'_>,
) -> Result<Booted<driver::Waiter>, ServerError> {
    let failed = |error| ServerError::Boot(logged("bootstrap failed")(error));
    let initialized = is_initialized(&*disk, &settings.directories).map_err(failed)?;
    log_settings(config, initialized, &settings.directories.member());
    if !initialized {
        settings.join = first_start(others.runtime, &others.client, config)
            .map_err(logged("bootstrap failed"))?;
    }
    let booted = boot(disk, settings).map_err(failed)?;
    if let Some(replaced) = booted.found.replaced_index {
        tracing::info!(
            "consistent-index" = replaced,
            "snapshot-index" = booted.found.consistent_index,
            "Recovering from snapshot backend"
        );
    }
    tracing::info!(
        "consistent-index" = booted.found.consistent_index,
        "commit-index" = booted.found.commit,
        "entries" = booted.found.entries as u64,
        "current-rev" = booted.found.revision,
        "kvstore restored"
    );
    if let Some(repair) = &booted.found.repaired {
        tracing::warn!(
            "path" = %repair.path.display(),
            "offset" = repair.offset,
            "broken-copy" = %repair.broken_copy.display(),
            "repaired the torn tail of the log"
        );
    }
    if initialized {
        check_data(others.runtime, &others.client, config, &booted.replica)?;
    }
    Ok(booted)
}

/// Starts the member's threads and its connections to the other members.
fn connect(
    config: &Config,
    booted: Booted<driver::Waiter>,
    settings: driver::Settings,
    ports: Vec<peers::Port>,
    others: Others<'_>,
) -> Result<(Started, Peers), ServerError> {
    let (disk, snapshot_dir) = (settings.disk.clone(), settings.directories.snap());
    let mut peers = None;
    let started = driver::start(booted, settings, |member, host| {
        let runtime = others.runtime.handle().clone();
        let to_peers = Peers::new(member.clone(), others.client, runtime, Timings::of(config));
        let api = PeerApi::new(to_peers.clone());
        peers = Some(to_peers);
        let settings = peers::Settings {
            member_id: member.member_id(),
            cluster_id: member.cluster_id(),
            advertise_peer_urls: texts(&config.initial_advertise_peer_urls),
            snapshot_dir,
            disk,
            heartbeat_interval: config.heartbeat_interval.into(),
            connector: others.connector,
            dial_timeout: others.limits.dial_timeout,
            read_timeout: peers::io_timeout("raft-read-timeout", config.raft_read_timeout),
            write_timeout: others.limits.write_timeout,
        };
        peers::Transport::start(settings, host, Arc::new(api), ports)
    })
    .map_err(system("start threads"))?;
    let peers = peers.expect("the closure ran, since the member has started");
    Ok((started, peers))
}

/// Logs an error of a part of the start and passes it on. The end of the process is logged
/// elsewhere.
fn logged<E: Display>(message: &'static str) -> impl FnOnce(E) -> E {
    move |error| {
        tracing::error!("error" = %error, "{message}");
        error
    }
}
