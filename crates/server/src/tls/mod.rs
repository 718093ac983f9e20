//! TLS at this member's ports, and on its connections to other members.
//!
//! There are two [`Side`]s, clients and peers. Each has its flags ([`settings`]), the [`Credentials`] that are read
//! from its files, and threads for the handshakes at its ports ([`handshakes`]).
//!
//! Invariants:
//! - Threads that serve connections read no file and compute no stranger's handshake.
//! - A change of the files ends no connection: it holds for the connections that follow.
//!
//! Source: `client/pkg/transport` and `server/embed` of etcd 3.7.3.

mod address_check;
mod credentials;
mod expiry;
mod handshakes;
pub mod metrics;
mod paced;
mod self_signed;
mod settings;
#[cfg(test)]
mod tests;

pub use credentials::Credentials;
pub use handshakes::{Handshakes, PortRules};

use crate::config::Config;
use quorate_go::url::Url;
use quorate_tls::{FileError, Protocol, generate};
use settings::Settings;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// Time for a handshake, as in etcd.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Side {
    /// The ports for clients and for metrics.
    Client,
    #[default]
    Peer,
}

impl Side {
    fn name(self) -> &'static str {
        match self {
            Side::Client => "client",
            Side::Peer => "peer",
        }
    }
}

/// Why TLS cannot be set up.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// Flags are missing or contradict each other.
    #[error("{0}")]
    Flags(String),
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Generate(#[from] generate::Error),
    #[error("start the threads for TLS: {0}")]
    Threads(#[from] io::Error),
}

/// The TLS of a member. A side has no handshakes if it has no certificate.
pub struct Tls {
    pub clients: Option<Arc<Handshakes>>,
    pub peers: Option<Arc<Handshakes>>,
    /// For connections to other members.
    pub peer_credentials: Arc<Credentials>,
}

impl Tls {
    /// Reads or generates the certificates. Afterwards every URL with TLS that is listened on has handshakes.
    pub fn start(config: &Config, processors: usize) -> Result<Tls, TlsError> {
        for suite in config
            .cipher_suites
            .iter()
            .filter(|name| Protocol::is_outdated_suite(name))
        {
            tracing::warn!(
                "cipher-suite" = suite.as_str(),
                "this cipher suite is outdated and will not be offered"
            );
        }
        let (peer, client) = (Settings::of_peers(config)?, Settings::of_clients(config)?);
        let peer_has_certificate = peer.pair.is_some();
        let peer_credentials = Credentials::start(peer)?;
        let peers = peer_has_certificate.then(|| Handshakes::start(peer_credentials.clone(), 1));
        let urls = [
            &config.listen_client_urls,
            &config.listen_client_http_urls,
            &config.listen_metrics_urls,
        ];
        // As in etcd, the files for clients are not read unless a URL needs them.
        let clients = match urls.into_iter().flatten().any(Url::is_secure) {
            // A flood of handshakes leaves half of the processors to the clients that are connected.
            true => Some(Handshakes::start(
                Credentials::start(client)?,
                processors.div_ceil(2),
            )?),
            false => None,
        };
        Ok(Tls {
            clients,
            peers: peers.transpose()?,
            peer_credentials,
        })
    }
}
