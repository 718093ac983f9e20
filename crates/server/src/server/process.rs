//! The process among others: signals that end it, open files, processors, and systemd.

use crate::driver::Event;
use crate::transport;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::io;
use std::sync::mpsc::Sender;
use std::thread;
use tokio::signal::unix::{SignalKind, signal};

/// Handles SIGTERM and SIGINT from now on, and sends the name of each that comes.
pub fn listen_for_signals(events: Sender<Event>) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let (mut terminate, mut interrupt) = {
        let _inside = runtime.enter();
        (
            signal(SignalKind::terminate())?,
            signal(SignalKind::interrupt())?,
        )
    };
    thread::Builder::new()
        .name("signals".into())
        .spawn(move || {
            runtime.block_on(async move {
                loop {
                    let name = tokio::select! {
                        _ = terminate.recv() => "terminated",
                        _ = interrupt.recv() => "interrupt",
                    };
                    if events.send(Event::Signal(name)).is_err() {
                        return;
                    }
                }
            });
        })?;
    Ok(())
}

/// Raises the limit of open files to the highest that the system allows, as every program in Go
/// does. Returns whether the member can work with it.
pub fn raise_descriptor_limit() -> bool {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: limit.maximum,
        maximum: limit.maximum,
    };
    // If the system refuses, the limit stays as it was.
    let _raised = setrlimit(Resource::Nofile, raised);
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    limit > transport::RESERVED_DESCRIPTORS
}

pub fn processors() -> usize {
    thread::available_parallelism().map_or(2, usize::from)
}

/// Tells systemd that the server is ready: `READY=1`, see sd_notify(3).
pub fn notify_systemd() {
    let Some(path) = std::env::var_os("NOTIFY_SOCKET") else {
        return;
    };
    let sent = std::os::unix::net::UnixDatagram::unbound()
        .and_then(|socket| socket.send_to(b"READY=1\n", &path));
    match sent {
        Ok(_) => tracing::info!("successfully notified init daemon"),
        Err(error) => tracing::error!("error" = %error, "failed to notify systemd for readiness"),
    }
}
