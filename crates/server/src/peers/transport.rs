//! The handle by which other threads use the transport, and the thread that runs it.
//!
//! Invariants:
//! - The thread runs the commands of one caller in their order.
//! - No call waits. Messages beyond [`WAITING_MESSAGES_MAX`] are dropped, and the thread then reports
//!   their receivers as unreachable.

use super::heartbeats::Heartbeats;
use super::hub::Hub;
use super::member::{LocalMember, PeerEndpoints, Settings, SnapshotSource};
use super::serve::Port;
use crate::metrics::METRICS;
use quorate_node::raft::Message;
use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use tokio::sync::Notify;
use tokio::task::LocalSet;

/// Messages that may wait for the thread.
const WAITING_MESSAGES_MAX: usize = 64 << 10;

/// Threads for files and for names; more work than that waits.
const BLOCKING_THREADS: usize = 8;

/// How long a stop waits for file operations that are under way.
const END_TIMEOUT: Duration = Duration::from_secs(1);

/// A command to the thread.
pub(super) enum Command {
    Send(Vec<Message>),
    Snapshot(Box<Message>, Box<dyn SnapshotSource>),
    SetPeer(u64, Vec<String>),
    RemovePeer(u64),
}

#[derive(Default)]
struct Inbox {
    /// Bounded: messages by number, snapshots by raft, which sends a peer one at a time,
    /// the rest by the entries that change the membership.
    commands: Vec<Command>,
    messages: usize,
    /// Receivers of messages that were dropped because too many waited.
    refused: BTreeSet<u64>,
    /// The transport has ended, or will now.
    stopped: bool,
}

/// What the handles and the thread share.
pub(super) struct Shared {
    inbox: Mutex<Inbox>,
    heartbeats: Mutex<Heartbeats>,
    arrived: Notify,
}

/// Commands that came since the last time.
pub(super) struct Taken {
    pub commands: Vec<Command>,
    pub refused: BTreeSet<u64>,
}

impl Shared {
    fn inbox(&self) -> MutexGuard<'_, Inbox> {
        self.inbox.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn heartbeats(&self) -> MutexGuard<'_, Heartbeats> {
        self.heartbeats
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Passes a command to the thread; false if the transport has ended, or will now.
    fn tell(&self, command: Command) -> bool {
        let mut inbox = self.inbox();
        if inbox.stopped {
            return false;
        }
        inbox.commands.push(command);
        drop(inbox);
        self.arrived.notify_one();
        true
    }

    fn stop(&self) {
        let mut inbox = self.inbox();
        inbox.stopped = true;
        inbox.commands = Vec::new();
        drop(inbox);
        self.arrived.notify_one();
    }

    /// Waits for commands; `None` once the transport is stopped.
    pub async fn take(&self) -> Option<Taken> {
        self.arrived.notified().await;
        let mut inbox = self.inbox();
        if inbox.stopped {
            return None;
        }
        inbox.messages = 0;
        Some(Taken {
            commands: std::mem::take(&mut inbox.commands),
            refused: std::mem::take(&mut inbox.refused),
        })
    }
}

/// The transport between this member and its peers. A handle, cheap to clone; the thread behind it
/// ends with [`Transport::stop`] or with the last handle.
#[derive(Clone)]
pub struct Transport {
    shared: Arc<Shared>,
    thread: Arc<Thread>,
}

struct Thread {
    shared: Arc<Shared>,
    handle: Mutex<Option<JoinHandle<()>>>,
}

impl Transport {
    /// Starts it, serving peers at `ports`. It knows no peer yet.
    pub fn start(
        settings: Settings,
        member: Arc<dyn LocalMember>,
        endpoints: Arc<dyn PeerEndpoints>,
        ports: Vec<Port>,
    ) -> io::Result<Transport> {
        for port in &ports {
            port.listener.set_nonblocking()?;
        }
        let shared = Arc::new(Shared {
            inbox: Mutex::default(),
            heartbeats: Mutex::new(Heartbeats::new(settings.heartbeat_interval)),
            arrived: Notify::new(),
        });
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .max_blocking_threads(BLOCKING_THREADS)
            .thread_name("peers-file")
            .build()?;
        let theirs = shared.clone();
        let handle = thread::Builder::new().name("peers".into()).spawn(move || {
            let work = async move {
                let hub = Hub::new(settings, member, endpoints);
                hub.run(&theirs, ports).await;
            };
            let tasks = LocalSet::new();
            tasks.block_on(&runtime, work);
            // Tasks that are cut off may have files to remove, on other threads.
            let context = runtime.enter();
            drop(tasks);
            drop(context);
            runtime.shutdown_timeout(END_TIMEOUT);
        })?;
        let thread = Thread {
            shared: shared.clone(),
            handle: Mutex::new(Some(handle)),
        };
        Ok(Transport {
            shared,
            thread: Arc::new(thread),
        })
    }

    /// Sends messages to the members that they name. Never waits: a message that cannot be sent is dropped,
    /// and its receiver reported as unreachable.
    pub fn send(&self, messages: Vec<Message>) {
        if messages.is_empty() {
            return;
        }
        let late = self.shared.heartbeats().late(&messages, Instant::now());
        METRICS.heartbeats_late.add(late);
        let mut inbox = self.shared.inbox();
        if inbox.stopped {
            return;
        }
        if inbox.messages + messages.len() > WAITING_MESSAGES_MAX {
            inbox
                .refused
                .extend(messages.iter().map(|message| message.to));
        } else {
            inbox.messages += messages.len();
            inbox.commands.push(Command::Send(messages));
        }
        drop(inbox);
        self.shared.arrived.notify_one();
    }

    /// Sends a snapshot message and its database. The outcome is reported once, by
    /// [`LocalMember::snapshot_sent`].
    pub fn send_snapshot(&self, message: Message, database: Box<dyn SnapshotSource>) {
        let command = Command::Snapshot(Box::new(message), database);
        let _unless_stopped = self.shared.tell(command);
    }

    /// Connects to a member, or reaches it at these URLs from now on if it is a peer already.
    pub fn set_peer(&self, id: u64, urls: Vec<String>) {
        let _unless_stopped = self.shared.tell(Command::SetPeer(id, urls));
    }

    /// Ends the connections with a peer.
    pub fn remove_peer(&self, id: u64) {
        self.shared.heartbeats().forget(id);
        let _unless_stopped = self.shared.tell(Command::RemovePeer(id));
    }

    /// Ends all connections. Waits for the thread, unless called on it.
    pub fn stop(&self) {
        self.thread.stop();
    }
}

impl Thread {
    fn stop(&self) {
        self.shared.stop();
        let handle = self.handle.lock();
        let handle = handle.unwrap_or_else(PoisonError::into_inner).take();
        if let Some(handle) = handle
            && handle.thread().id() != thread::current().id()
            && let Err(panic) = handle.join()
            && !thread::panicking()
        {
            std::panic::resume_unwind(panic);
        }
    }
}

impl Drop for Thread {
    fn drop(&mut self) {
        self.stop();
    }
}
