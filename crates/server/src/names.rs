//! Resolves names and addresses of members, and connects to the first of their addresses that answers.
//!
//! A name may have addresses that do not answer: in a network that is down, or of a pod that was deleted.
//! Source: RFC 8305 ("Happy Eyeballs"), as Go's dialer has it.

use hickory_resolver::TokioResolver;
use hickory_resolver::config::ResolverConfig;
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::rr::RData;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::sleep;

/// Names that are looked up at a time: a name server that answers late must not take all threads for
/// files.
const LOOKUPS_MAX: usize = 4;

/// How long an address may be silent before the next one is tried beside it.
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(300);

static LOOKUPS: Semaphore = Semaphore::const_new(LOOKUPS_MAX);

/// The addresses of a name, or of an address in letters.
pub async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return Ok(vec![(address, port).into()]);
    }
    let turn = LOOKUPS.acquire().await;
    let host = host.to_owned();
    let looked_up = spawn_blocking(move || {
        let addresses = (host.as_str(), port).to_socket_addrs();
        // Released only here: the look-up occupies its thread to the end, even if the caller has given up.
        drop(turn);
        addresses.map(Iterator::collect)
    });
    looked_up.await.map_err(io::Error::other)?
}

/// The names of an address, without the dot at their end. The C library would give only one of them, and a pod has
/// one for each of its services.
pub async fn reverse(address: IpAddr) -> io::Result<Vec<String>> {
    // Without /etc/resolv.conf, /etc/hosts is still asked.
    let builder = TokioResolver::builder_tokio().unwrap_or_else(|_| {
        let no_servers = ResolverConfig::from_parts(None, Vec::new(), Vec::new());
        TokioResolver::builder_with_config(no_servers, TokioRuntimeProvider::default())
    });
    let resolver = builder.build().map_err(io::Error::other)?;
    let found = match resolver.reverse_lookup(address).await {
        Err(error) if error.is_no_records_found() => return Ok(Vec::new()),
        found => found.map_err(io::Error::other)?,
    };
    let names = found
        .answers()
        .iter()
        .filter_map(|record| match &record.data {
            RData::PTR(name) => Some(name.to_ascii().trim_end_matches('.').to_owned()),
            _ => None,
        });
    Ok(names.collect())
}

/// Connects to the address that answers first. They are tried in order: the next one once the one
/// before has refused, or has been silent for a while.
pub async fn connect_first<T, F>(
    addresses: Vec<SocketAddr>,
    connect: impl Fn(SocketAddr) -> F,
) -> io::Result<T>
where
    T: Send + 'static,
    F: Future<Output = io::Result<T>> + Send + 'static,
{
    let mut left = addresses.into_iter();
    let mut attempts = JoinSet::new();
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "no addresses");
    loop {
        if let Some(address) = left.next() {
            attempts.spawn(connect(address));
        }
        tokio::select! {
            ended = attempts.join_next() => match ended {
                None => return Err(failure),
                Some(Ok(Ok(connected))) => return Ok(connected),
                Some(Ok(Err(error))) => failure = error,
                Some(Err(panicked)) => failure = io::Error::other(panicked),
            },
            () = sleep(NEXT_ADDRESS_DELAY), if left.len() > 0 => {}
        }
    }
}

#[cfg(test)]
mod tests;
