//! The TLS handshakes at the ports of one side.
//!
//! A handshake costs as much as dozens of requests, and anybody can ask for one. So handshakes have threads of their
//! own, and a flood of them delays neither the connections that are open nor the handshakes of the other side.
//!
//! Invariants:
//! - At most [`HANDSHAKES_MAX`] handshakes are under way, each for at most [`HANDSHAKE_TIME_MAX`].
//! - A connection that has sent nothing takes no place among them.
//! - Addresses have turns: a handshake waits behind those of its own address, and a few of each other address.

use super::paced::Paced;
use super::{Credentials, HANDSHAKE_TIME_MAX, address_check, metrics};
use crate::logging::{LogLimiter, list};
use crate::strangers::Strangers;
use crate::task::Task;
use crate::transport::{Peer, PeerAddress, Secure, Secured, Socket, TlsIdentity};
use quorate_tls::rustls::server::Acceptor;
use quorate_tls::{Certificate, error_text};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use tokio::io::AsyncReadExt;
use tokio::runtime::Runtime;
use tokio::sync::{Semaphore, oneshot};
use tokio::task::yield_now;
use tokio::time::timeout;
use tokio_rustls::LazyConfigAcceptor;

/// Handshakes under way on one side. rustls keeps up to 64 KiB of an unfinished message for each.
pub(super) const HANDSHAKES_MAX: usize = 8192;

/// Rejected connections that are logged in a second.
const LINES_MAX: u32 = 20;

/// Names of a rejected certificate that are logged, and the characters of each.
const LOGGED_NAMES_MAX: usize = 16;
const LOGGED_NAME_CHARS_MAX: usize = 253;

/// The first byte of TLS: the type of a record with messages of the handshake.
const HANDSHAKE_RECORD: u8 = 22;

pub struct Handshakes {
    credentials: Arc<Credentials>,
    /// `None` only while this is dropped.
    threads: Option<Runtime>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The handshakes under way, by their numbers.
    tasks: BTreeMap<u64, Task>,
    strangers: Strangers,
    /// For each address among `strangers`, a permit for each thread.
    turns: BTreeMap<Option<IpAddr>, Arc<Semaphore>>,
    next_number: u64,
    rejections: LogLimiter<LINES_MAX>,
}

/// How the ports of a side differ.
#[derive(Clone, Copy, Debug, Default)]
pub struct PortRules {
    /// Clients without TLS are served too.
    pub allows_plain: bool,
    /// A client must connect from an address that its certificate names.
    pub checks_address: bool,
}

/// Why a connection is not served, and what is known of its client.
#[derive(Default)]
struct Rejection {
    error: String,
    server_name: String,
    certificate: Option<Box<Certificate>>,
}

impl Rejection {
    fn new(error: impl Into<String>) -> Rejection {
        Rejection {
            error: error.into(),
            ..Rejection::default()
        }
    }
}

impl Handshakes {
    pub(super) fn start(
        credentials: Arc<Credentials>,
        threads: usize,
    ) -> io::Result<Arc<Handshakes>> {
        let threads = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(threads)
            .thread_name(format!("tls-{}", credentials.side().name()))
            .enable_all()
            .build()?;
        Ok(Arc::new(Handshakes {
            credentials,
            threads: Some(threads),
            state: Mutex::default(),
        }))
    }

    /// What secures the connections of a port with these rules.
    pub fn for_port(self: &Arc<Self>, rules: PortRules) -> Arc<dyn Secure> {
        Arc::new(SecurePort {
            handshakes: self.clone(),
            rules,
        })
    }

    /// Runs a handshake on the threads. `None` if it had to make room for another one.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        from: Option<IpAddr>,
        handshake: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let (sender, outcome) = oneshot::channel();
        let _place = self.spawn(from, async move {
            // The receiver is gone if the handshake's time was up.
            let _unheard = sender.send(handshake.await);
        });
        outcome.await.ok()
    }

    fn spawn(
        &self,
        from: Option<IpAddr>,
        handshake: impl Future<Output = ()> + Send + 'static,
    ) -> Place<'_> {
        let threads = self.threads.as_ref().expect("it is not being dropped");
        let mut state = self.state();
        if state.tasks.len() >= HANDSHAKES_MAX
            && let Some(displaced) = state.strangers.pop()
        {
            state.tasks.remove(&displaced);
        }
        let number = state.next_number;
        state.next_number += 1;
        let turns = state
            .turns
            .entry(from)
            .or_insert_with(|| Arc::new(Semaphore::new(threads.metrics().num_workers())));
        let task = Task::spawn_on(threads.handle(), in_turns(turns.clone(), handshake));
        state.tasks.insert(number, task);
        state.strangers.insert(from, number);
        Place {
            handshakes: self,
            from,
            number,
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn log(&self, from: &PeerAddress, rejection: &Rejection) {
        let side = self.credentials.side().name();
        if rejection.error == "EOF" {
            // Probes of load balancers connect and hang up.
            return tracing::debug!("remote-addr" = %from, "error" = "EOF", "rejected connection on {side} endpoint");
        }
        metrics::count_rejected(self.credentials.side());
        let Some(connections) = self.state().rejections.count() else {
            return;
        };
        let certificate = rejection.certificate.as_ref();
        tracing::warn!(
            "remote-addr" = %from,
            "server-name" = rejection.server_name,
            "ip-addresses" = certificate.map(|shown| short_list(&shown.ip_addresses)),
            "dns-names" = certificate.map(|shown| short_list(&shown.dns_names)),
            "subject" = certificate.map(|shown| format!("CN={:.LOGGED_NAME_CHARS_MAX$}", shown.common_name)),
            "error" = rejection.error,
            "not-logged-before" = (connections > 1).then_some(connections - 1),
            "rejected connection on {side} endpoint"
        );
    }
}

/// Runs `work`, which computes only while it has a permit, and has none while it waits for its client.
async fn in_turns(turns: Arc<Semaphore>, work: impl Future<Output = ()>) {
    let mut work = pin!(work);
    loop {
        let mut permit = Some(turns.acquire().await);
        // Meanwhile the other tasks of this address leave the runtime's queue, to wait for the permit.
        yield_now().await;
        let is_done = poll_fn(|cx| match permit.take() {
            Some(_held) => work.as_mut().poll(cx).map(|()| true),
            // The work has woken this task.
            None => Poll::Ready(false),
        });
        if is_done.await {
            return;
        }
    }
}

fn short_list(names: &[impl std::fmt::Display]) -> String {
    let short = names
        .iter()
        .take(LOGGED_NAMES_MAX)
        .map(|name| format!("{name:.LOGGED_NAME_CHARS_MAX$}"));
    list(&short.collect::<Vec<_>>())
}

impl Drop for Handshakes {
    fn drop(&mut self) {
        // Without waiting: the last owner may be a task of another runtime.
        if let Some(threads) = self.threads.take() {
            threads.shutdown_background();
        }
    }
}

/// A handshake's place among those under way. Dropping it ends the handshake.
struct Place<'a> {
    handshakes: &'a Handshakes,
    from: Option<IpAddr>,
    number: u64,
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut state = self.handshakes.state();
        state.tasks.remove(&self.number);
        state.strangers.remove(self.from, self.number);
        if !state.strangers.has(self.from) {
            state.turns.remove(&self.from);
        }
    }
}

#[derive(Clone)]
struct SecurePort {
    handshakes: Arc<Handshakes>,
    rules: PortRules,
}

impl Secure for SecurePort {
    fn secure(&self, mut socket: Socket, mut peer: Peer) -> Secured {
        let port = self.clone();
        Box::pin(async move {
            if port.rules.allows_plain && socket.peek().await? != HANDSHAKE_RECORD {
                return Ok((socket, peer));
            }
            let accepted =
                timeout(HANDSHAKE_TIME_MAX, port.accept(socket, peer.address.ip())).await;
            match accepted.unwrap_or_else(|_| Err(Rejection::new("i/o timeout"))) {
                Ok((socket, identity)) => {
                    peer.tls = Some(identity);
                    Ok((socket, peer))
                }
                Err(rejection) => {
                    port.handshakes.log(&peer.address, &rejection);
                    Err(io::Error::other(rejection.error))
                }
            }
        })
    }
}

impl SecurePort {
    async fn accept(
        &self,
        mut socket: Socket,
        from: Option<IpAddr>,
    ) -> Result<(Socket, TlsIdentity), Rejection> {
        let first_byte = socket
            .peek()
            .await
            .map_err(|error| Rejection::new(error_text(&error)))?;
        if first_byte != HANDSHAKE_RECORD {
            // If the request stayed unread, the client would see a reset instead of the end of the connection.
            let _discarded = socket.read_buf(&mut Vec::with_capacity(4096)).await;
            return Err(Rejection::new(
                "tls: first record does not look like a TLS handshake",
            ));
        }
        let checked_address = from.filter(|_| self.rules.checks_address);
        let handshake = Box::pin(shake_hands(
            self.handshakes.credentials.clone(),
            socket,
            checked_address,
        ));
        let outcome = self.handshakes.run(from, handshake).await;
        outcome.unwrap_or_else(|| Err(Rejection::new("too many TLS handshakes are under way")))
    }
}

async fn shake_hands(
    credentials: Arc<Credentials>,
    socket: Socket,
    checked_address: Option<IpAddr>,
) -> Result<(Socket, TlsIdentity), Rejection> {
    let hello = LazyConfigAcceptor::new(Acceptor::default(), Paced::new(socket)).await;
    let hello = hello.map_err(|error| Rejection::new(error_text(&error)))?;
    let server_name = hello
        .client_hello()
        .server_name()
        .unwrap_or_default()
        .to_owned();
    let (config, verifier) = credentials.for_accepting();
    let reject = |error| Rejection {
        error,
        server_name: server_name.clone(),
        certificate: verifier.shown().cloned().map(Box::new),
    };
    let stream = hello
        .into_stream(config)
        .await
        .map_err(|error| reject(verifier.explain(&error)))?;
    let socket = Socket::Tls(Box::new(stream));
    let certificate = verifier.shown();
    if let (Some(certificate), Some(address)) = (certificate, checked_address) {
        Box::pin(address_check::check(certificate, address))
            .await
            .map_err(reject)?;
    }
    let common_name = certificate
        .map(|shown| shown.common_name.clone())
        .unwrap_or_default();
    Ok((socket, TlsIdentity { common_name }))
}
