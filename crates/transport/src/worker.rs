//! The threads that serve connections: one per processor, each with a runtime of its own, and the
//! listeners that hand connections out to them in turn.
//!
//! Invariants:
//! - A connection stays on the worker that it was given to.
//! - Connections leave [`crate::RESERVED_DESCRIPTORS`] to the rest of the process.

use crate::account::{Pool, Relief};
use crate::call::Peer;
use crate::connection::{self, Serving};
use crate::http1;
use crate::inbox::{Inbox, Message, Post};
use crate::io::{Duplex, read_preface};
use crate::limits::{HELD_BYTES_MAX, Limit, Limits};
use crate::service::Service;
use crate::socket::{Accepted, Acceptor, Listener, Secure};
use std::convert::Infallible;
use std::future::{Future, poll_fn};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::task::Poll;
use std::thread;
use std::time::Duration;
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::{LocalSet, spawn_local};
use tokio::time::error::Elapsed;
use tokio::time::{sleep, timeout};

/// How long connections that were told to end at once may take for it.
const ABORT_TIMEOUT: Duration = Duration::from_secs(1);

/// How often connections are closed while the pool of held bytes is overdrawn.
const RELIEF_INTERVAL: Duration = Duration::from_millis(50);

/// Connections that may wait for a worker to take them.
const HANDOVER_QUEUE: usize = 1024;

/// Interval of TCP's own probes of a silent client, which etcd's listeners set too.
const TCP_KEEPALIVE: Duration = Duration::from_secs(30);

/// What a listener serves, and how.
#[derive(Clone)]
pub struct Endpoint {
    /// The services.
    pub service: Arc<dyn Service>,
    /// What clients may ask for.
    pub limits: Arc<Limits>,
    /// How sockets are secured; not at all if `None`.
    pub secure: Option<Arc<dyn Secure>>,
}

type Task = Box<dyn FnOnce() + Send>;

struct Worker {
    /// Run on the worker's thread, where they may spawn local tasks.
    tasks: mpsc::Sender<Task>,
    /// End: connections first gracefully, those that are left after this time at once.
    stop: watch::Sender<Option<Duration>>,
    about: Arc<WorkerState>,
    thread: Option<thread::JoinHandle<()>>,
}

struct WorkerState {
    post: Arc<Post>,
    pool: Arc<Pool>,
    /// A connection has ended.
    ended: Notify,
}

/// The workers and their listeners.
pub struct Transport {
    workers: Vec<Worker>,
    next: AtomicUsize,
    stop_listening: watch::Sender<bool>,
}

static NEXT_CONNECTION: AtomicU64 = AtomicU64::new(1);

impl Transport {
    /// Starts so many workers. All connections together may hold `held_bytes_max` for their clients;
    /// see [`crate::HELD_BYTES_MAX`].
    pub fn start(workers: usize, held_bytes_max: usize) -> io::Result<Transport> {
        assert!(workers > 0);
        let pool = Pool::new(held_bytes_max);
        let workers = (0..workers)
            .map(|number| Worker::start(number, pool.clone()))
            .collect::<io::Result<Vec<_>>>()?;
        let (stop_listening, _) = watch::channel(false);
        Ok(Transport {
            workers,
            next: AtomicUsize::new(0),
            stop_listening,
        })
    }

    /// Accepts connections until [`Transport::stop_listening`].
    pub fn listen(&self, listener: Listener, endpoint: Endpoint) -> io::Result<()> {
        listener.set_nonblocking()?;
        let stopped = self.stop_listening.subscribe();
        let workers: Vec<_> = self
            .workers
            .iter()
            .map(|worker| (worker.tasks.clone(), worker.about.clone()))
            .collect();
        let first = self.next.fetch_add(1, Ordering::Relaxed);
        let accept: Task = Box::new(move || {
            spawn_local(accept_all(listener, endpoint, workers, first, stopped));
        });
        let tasks = &self.workers[first % self.workers.len()].tasks;
        tasks
            .try_send(accept)
            .map_err(|_| io::ErrorKind::WouldBlock.into())
    }

    /// Closes the listeners.
    pub fn stop_listening(&self) {
        self.stop_listening.send_replace(true);
    }

    /// Connections that are open.
    pub fn connections(&self) -> usize {
        self.workers
            .iter()
            .map(|worker| worker.about.post.connections())
            .sum()
    }

    /// Ends: listeners close, connections take no new calls and finish those they have, and what is
    /// not finished after `grace` is cut off. Not to be called from a worker.
    pub fn shutdown(mut self, grace: Duration) {
        self.end(grace);
    }

    fn end(&mut self, grace: Duration) {
        self.stop_listening();
        for worker in &self.workers {
            worker.stop.send_replace(Some(grace));
        }
        for worker in &mut self.workers {
            if let Some(thread) = worker.thread.take()
                && let Err(panic) = thread.join()
                && !thread::panicking()
            {
                std::panic::resume_unwind(panic);
            }
        }
    }
}

impl Drop for Transport {
    fn drop(&mut self) {
        if self.workers.iter().any(|worker| worker.thread.is_some()) {
            self.end(Duration::ZERO);
        }
    }
}

impl Worker {
    fn start(number: usize, pool: Arc<Pool>) -> io::Result<Worker> {
        let (tasks, receiver) = mpsc::channel(HANDOVER_QUEUE);
        let (stop, stopped) = watch::channel(None);
        let about = Arc::new(WorkerState {
            post: Arc::default(),
            pool,
            ended: Notify::new(),
        });
        let state = about.clone();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let thread = thread::Builder::new()
            .name(format!("transport-{number}"))
            .spawn(move || {
                runtime.block_on(LocalSet::new().run_until(work(receiver, stopped, state)));
            })?;
        Ok(Worker {
            tasks,
            stop,
            about,
            thread: Some(thread),
        })
    }
}

/// A worker's main task.
async fn work(
    mut tasks: mpsc::Receiver<Task>,
    mut stopped: watch::Receiver<Option<Duration>>,
    state: Arc<WorkerState>,
) {
    let post = state.post.clone();
    spawn_local(poll_fn(move |cx| -> Poll<()> {
        post.deliver(cx.waker());
        Poll::Pending
    }));
    let (mut relief, relieved) = (Relief::new(state.pool.clone()), state.post.clone());
    spawn_local(async move {
        loop {
            let threshold = relief.threshold().await;
            relieved.tell_all(|| Message::Relieve(threshold));
            sleep(RELIEF_INTERVAL).await;
        }
    });
    let grace = loop {
        tokio::select! {
            task = tasks.recv() => match task {
                Some(task) => task(),
                None => break Duration::ZERO,
            },
            // An error says that the transport is gone without a word.
            stop = stopped.wait_for(Option::is_some) => {
                break stop.ok().and_then(|grace| *grace).unwrap_or_default();
            }
        }
    };
    drop(tasks);
    state.post.tell_all(|| Message::Drain);
    let gone = async {
        while state.post.connections() > 0 {
            state.ended.notified().await;
        }
    };
    let mut gone = std::pin::pin!(gone);
    if timeout(grace, gone.as_mut()).await.is_err() {
        state.post.tell_all(|| Message::Abort);
        // What is still there then goes with the runtime.
        let _all_gone = timeout(ABORT_TIMEOUT, gone).await;
    }
}

async fn accept_all(
    listener: Listener,
    endpoint: Endpoint,
    workers: Vec<(mpsc::Sender<Task>, Arc<WorkerState>)>,
    first: usize,
    mut stopped: watch::Receiver<bool>,
) {
    let acceptor = Acceptor::new(listener);
    for turn in first.. {
        let accepted = tokio::select! {
            accepted = acceptor.accept() => accepted,
            _ = stopped.wait_for(|stopped| *stopped) => return,
        };
        if accepted.has_reserved_descriptor() {
            // The client finds another member sooner than it would by waiting.
            drop(accepted);
            Limit::Descriptors.count();
            continue;
        }
        let (tasks, state) = &workers[turn % workers.len()];
        let (endpoint, state) = (endpoint.clone(), state.clone());
        let task: Task = Box::new(move || {
            spawn_local(async move {
                // The client has hung up, or its handshake has failed and was logged.
                let _unserved = serve_accepted(accepted, endpoint, &state).await;
                state.ended.notify_one();
            });
        });
        if tasks.send(task).await.is_err() {
            return;
        }
    }
}

async fn serve_accepted(
    accepted: Accepted,
    mut endpoint: Endpoint,
    state: &WorkerState,
) -> io::Result<()> {
    let opening = accepted.open(TCP_KEEPALIVE, endpoint.secure.as_deref());
    let (socket, peer) = in_time(&endpoint.limits, opening).await??;
    if peer.tls.is_some() {
        endpoint.limits = Arc::new(endpoint.limits.with_tls());
    }
    serve_stream(socket, peer, endpoint, state).await
}

/// Serves one connection on the thread of its caller, as workers serve those that listeners accept.
pub async fn serve<T: Duplex>(socket: T, peer: Peer, endpoint: Endpoint) -> io::Result<()> {
    let state = WorkerState {
        post: Arc::default(),
        pool: Pool::new(HELD_BYTES_MAX),
        ended: Notify::new(),
    };
    let deliver = poll_fn(|cx| -> Poll<Infallible> {
        state.post.deliver(cx.waker());
        Poll::Pending
    });
    tokio::select! {
        outcome = serve_stream(socket, peer, endpoint, &state) => outcome,
        never = deliver => match never {},
    }
}

async fn in_time<F: Future>(limits: &Limits, handshake: F) -> Result<F::Output, Elapsed> {
    let outcome = timeout(limits.handshake_time_max, handshake).await;
    if outcome.is_err() {
        Limit::HandshakeTime.count();
    }
    outcome
}

/// Serves a transport in the protocol that its client speaks.
async fn serve_stream<T: Duplex>(
    mut socket: T,
    peer: Peer,
    endpoint: Endpoint,
    state: &WorkerState,
) -> io::Result<()> {
    let (is_http2, early) = in_time(&endpoint.limits, read_preface(&mut socket)).await??;
    let id = NEXT_CONNECTION.fetch_add(1, Ordering::Relaxed);
    let inbox = Inbox::new(id, state.post.clone());
    state.post.enter(&inbox);
    let serving = Serving {
        service: endpoint.service,
        limits: endpoint.limits,
        inbox: inbox.clone(),
        peer: Arc::new(peer),
        pool: state.pool.clone(),
    };
    let _left = LeftOnDrop(inbox);
    if is_http2 {
        connection::serve(socket, early, serving).await;
    } else {
        http1::serve(socket, early, serving).await;
    }
    Ok(())
}

/// Closes the inbox of a connection whose task is dropped with its runtime.
struct LeftOnDrop(Arc<Inbox>);

impl Drop for LeftOnDrop {
    fn drop(&mut self) {
        self.0.close();
    }
}
