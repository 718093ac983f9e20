//! A server: starts a member, lets clients in, and stops it when a signal comes.

pub(crate) mod boot_settings;
mod bootstrap;
mod data_dir;
mod defragment;
mod error;
mod events;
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
use crate::driver::{Event, Started};
use crate::logging::list;
use crate::peer_api::Peers;
use crate::services::{Limits, Services};
use crate::transport::{HELD_BYTES_MAX, Transport};
use error::system;
use events::Events;
use ports::Ports;
use quorate_node::ETCD_VERSION;
use start::{Listeners, Running, start_member};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

/// Time between two checks for answers that have stalled.
const STALL_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long calls that are under way may take to end before a stop.
const CALLS_GRACE: Duration = Duration::from_secs(2);

/// Runs a server until a signal or a failure.
pub fn run(config: &Config) -> Result<(), ServerError> {
    settings_log::log_flags(config);
    let mut events = Events::new();
    process::listen_for_signals(events.sender()).map_err(system("handle signals"))?;
    let (config_of_start, sender) = (config.clone(), events.sender());
    let start = thread::Builder::new()
        .name("start".into())
        .spawn(move || {
            let running = start_member(&config_of_start, sender.clone());
            // The receiver is gone if a signal ended the server meanwhile.
            let _unheard = sender.send(Event::StepEnded);
            running
        })
        .map_err(system("start a thread"))?;
    // A signal ends the process in the middle of the start: the next start finds what a kill
    // leaves.
    if !events.wait_for_start() {
        return Ok(());
    }
    let running = start.join().expect("the thread has reported its end");
    let Running {
        started,
        peers,
        listeners,
        client_tls,
        background,
    } = running?;
    let outcome = serve(config, &started, &peers, listeners, client_tls, &mut events);
    let outcome = stop::stop(started, config, outcome, &mut events);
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
    events: &mut Events,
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
    if !events.wait(Duration::MAX)? {
        return Ok(());
    }
    if defragment::defragment_at_start(config, member, events.sender())
        && !events.wait(Duration::MAX)?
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
    let outcome = serve_until_end(events, &services, auto_compaction);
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

/// Does what is due every now and then, until a signal or a failure.
fn serve_until_end(
    events: &mut Events,
    services: &Services,
    mut compaction: Option<AutoCompaction>,
) -> Result<(), ServerError> {
    loop {
        services.look_at_clock(Instant::now());
        let pause = compaction.as_mut().map_or(Duration::MAX, |compaction| {
            compaction.step();
            compaction.pause()
        });
        if !events.wait(pause.min(STALL_CHECK_INTERVAL))? {
            return Ok(());
        }
    }
}
