//! A server: starts a member, lets clients in, and stops it when a signal comes.

pub(crate) mod boot_settings;
mod bootstrap;
mod data_dir;
mod defragment;
mod error;
mod listeners;
mod ports;
mod process;
mod settings_log;
mod start;
mod stop;

pub use crate::tls::Handshakes;
use error::ServerError;

use crate::auto_compaction::AutoCompaction;
use crate::cluster_versions;
use crate::config::Config;
use crate::corruption;
use crate::driver::Started;
use crate::logging::list;
use crate::peer_api::Peers;
use crate::services::{Limits, Services};
use crate::transport::{HELD_BYTES_MAX, Transport};
use error::system;
use ports::Ports;
use quorate_node::ETCD_VERSION;
use start::{Listeners, Running, start_member};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant};

/// Time between two looks at what may end the server or its start.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// How long calls that are under way may take to end before a stop.
const CALLS_GRACE: Duration = Duration::from_secs(2);

/// The names of signals that ask the process to end.
type Signals = Receiver<&'static str>;

/// Runs a server until a signal or a failure.
pub fn run(config: &Config) -> Result<(), ServerError> {
    settings_log::log_flags(config);
    let signals = process::listen_for_signals().map_err(system("handle signals"))?;
    let (sender, outcome) = channel();
    let config_of_start = config.clone();
    thread::Builder::new()
        .name("start".into())
        .spawn(move || {
            // The receiver is gone if a signal ended the server meanwhile.
            let _unheard = sender.send(start_member(&config_of_start));
        })
        .map_err(system("start a thread"))?;
    // A signal ends the process in the middle of the start: the next start finds what a kill
    // leaves.
    let Some(running) = wait_for(&outcome, None, &signals)? else {
        return Ok(());
    };
    let Running {
        started,
        peers,
        listeners,
        client_tls,
        background,
    } = running?;
    let outcome = serve(config, &started, &peers, listeners, client_tls, &signals);
    let outcome = stop::stop(started, config, outcome);
    // Without waiting: a name server that does not answer may hold up a look-up for minutes.
    background.shutdown_background();
    outcome
}

fn serve(
    config: &Config,
    started: &Started,
    peers: &Peers,
    listeners: Listeners,
    tls: Option<Arc<Handshakes>>,
    signals: &Signals,
) -> Result<(), ServerError> {
    let member = &started.handle;
    tracing::info!(
        "local-member-id" = format!("{:x}", member.member_id()),
        "cluster-id" = format!("{:x}", member.cluster_id()),
        "local-server-version" = ETCD_VERSION,
        "starting etcd server"
    );
    let services = Arc::new(Services::new(peers.clone(), Limits::of(config)));
    let _leader = services.watch_for_leader(config.election_timeout.into());
    let _versions = cluster_versions::start(peers, config.downgrade_check_time);
    let _corruption = corruption::start(peers, corruption::Intervals::of(config));
    let transport =
        Transport::start(process::processors(), HELD_BYTES_MAX).map_err(system("start workers"))?;
    let ports = Ports {
        transport: &transport,
        services: &services,
        tls,
        config,
    };
    // Health is asked for while the member still waits for a quorum.
    ports.open_for_metrics(listeners.metrics)?;

    // No client is let in before a leader has applied its first entry.
    if wait_for(&started.ready, Some(started), signals)?.is_none() {
        return Ok(());
    }
    if let Some(done) = defragment::defragment_at_start(config, member)
        && wait_for(&done, Some(started), signals)?.is_none()
    {
        return Ok(());
    }
    ports.open_for_clients(listeners.clients, listeners.http_clients)?;
    tracing::info!(
        "advertise-client-urls" = list(&config.advertise_client_urls),
        "ready to serve client requests"
    );
    process::notify_systemd();

    let auto_compaction = AutoCompaction::of(config, member);
    let outcome = serve_until_end(started, signals, &services, auto_compaction);
    if outcome.is_ok() {
        stop::transfer_leadership(started, config);
    }
    tracing::info!(
        "name" = config.name.as_str(),
        "data-dir" = %config.data_dir.display(),
        "closing etcd server"
    );
    transport.shutdown(CALLS_GRACE);
    outcome
}

/// Waits for what another thread sends, or for a signal: then there is nothing.
fn wait_for<T>(
    receiver: &Receiver<T>,
    member: Option<&Started>,
    signals: &Signals,
) -> Result<Option<T>, ServerError> {
    loop {
        if let Some(error) = member.and_then(|member| member.failed.try_recv().ok()) {
            return Err(error.into());
        }
        if let Ok(signal) = signals.try_recv() {
            log_signal(signal);
            return Ok(None);
        }
        match receiver.recv_timeout(LOOK_INTERVAL) {
            Ok(received) => return Ok(Some(received)),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => {
                let failed = member.and_then(|member| member.failed.recv().ok());
                return Err(match failed {
                    Some(error) => error.into(),
                    None => ServerError::NotReady("the member ended while it started"),
                });
            }
        }
    }
}

/// Does what is due every now and then, until a signal or a failure.
fn serve_until_end(
    started: &Started,
    signals: &Signals,
    services: &Services,
    mut compaction: Option<AutoCompaction>,
) -> Result<(), ServerError> {
    loop {
        services.look_at_clock(Instant::now());
        if let Some(compaction) = &mut compaction {
            compaction.step();
        }
        match signals.recv_timeout(LOOK_INTERVAL) {
            Ok(signal) => {
                log_signal(signal);
                return Ok(());
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => {
                return Err(ServerError::NotReady("the signal thread ended"));
            }
        }
        if let Ok(error) = started.failed.try_recv() {
            return Err(error.into());
        }
    }
}

fn log_signal(signal: &str) {
    tracing::info!("signal" = signal, "received signal; shutting down");
}
