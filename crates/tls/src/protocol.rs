//! Versions of TLS and cipher suites by Go's names, and rustls' configuration for a handshake.

use crate::{KeyPair, Verifier};
use rustls::client::Resumption;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::server::NoServerSessionStorage;
use rustls::sign::SingleCertAndKey;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion};
use std::sync::{Arc, LazyLock};

/// Suites that Go has and rustls does not: those with CBC or RC4, and those without forward secrecy.
const OUTDATED_SUITES: &[&str] = &[
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_RSA_WITH_RC4_128_SHA",
];

const HAS_SUITES: &str = "a protocol has a cipher suite for one of its versions";

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProtocolError {
    #[error("unexpected TLS version {0:?} (must be one of: TLS1.2, TLS1.3)")]
    UnknownVersion(String),
    #[error("min version (TLS1.3) is greater than max version (TLS1.2)")]
    NoVersion,
    #[error("cipher suites cannot be configured when only TLS1.3 is enabled")]
    SuitesWithTls13,
    #[error("unexpected TLS cipher suite {0:?}")]
    UnknownSuite(String),
    #[error(
        "none of the cipher suites is supported for TLS1.2; name one with ECDHE and GCM or CHACHA20"
    )]
    NoSuite,
}

/// The versions and cipher suites that are offered.
#[derive(Clone, Debug)]
pub struct Protocol {
    provider: Arc<CryptoProvider>,
    versions: Vec<&'static SupportedProtocolVersion>,
}

impl Default for Protocol {
    fn default() -> Protocol {
        Protocol {
            provider: Arc::new(default_provider()),
            versions: vec![&TLS13, &TLS12],
        }
    }
}

impl Protocol {
    /// Empty values restrict nothing. As in Go, `suites` do not restrict TLS 1.3.
    pub fn new(min: &str, max: &str, suites: &[String]) -> Result<Protocol, ProtocolError> {
        if let Some(unknown) = [min, max]
            .into_iter()
            .find(|name| !matches!(*name, "" | "TLS1.2" | "TLS1.3"))
        {
            return Err(ProtocolError::UnknownVersion(unknown.to_owned()));
        }
        let versions = match (min, max) {
            ("TLS1.3", "TLS1.2") => return Err(ProtocolError::NoVersion),
            ("TLS1.3", _) if !suites.is_empty() => return Err(ProtocolError::SuitesWithTls13),
            ("TLS1.3", _) => vec![&TLS13],
            (_, "TLS1.2") => vec![&TLS12],
            _ => vec![&TLS13, &TLS12],
        };
        let mut provider = default_provider();
        for name in suites {
            let is_supported = provider
                .cipher_suites
                .iter()
                .any(|suite| has_name(suite, name));
            if !is_supported && !Protocol::is_outdated_suite(name) {
                return Err(ProtocolError::UnknownSuite(name.clone()));
            }
        }
        provider.cipher_suites.retain(|suite| {
            let is_named = suites.is_empty() || suites.iter().any(|name| has_name(suite, name));
            versions.contains(&suite.version()) && (is_named || suite.tls13().is_some())
        });
        if provider.cipher_suites.is_empty() {
            return Err(ProtocolError::NoSuite);
        }
        Ok(Protocol {
            provider: Arc::new(provider),
            versions,
        })
    }

    /// Whether Go has a suite of this name that is never offered here.
    pub fn is_outdated_suite(name: &str) -> bool {
        OUTDATED_SUITES.contains(&name)
    }

    /// The configuration for accepting a connection. `protocols` are the names for ALPN.
    pub fn server(
        &self,
        own: &KeyPair,
        verifier: Arc<Verifier>,
        protocols: &[&[u8]],
    ) -> Arc<ServerConfig> {
        let mut config = ServerConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&self.versions)
            .expect(HAS_SUITES)
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(resolver(own));
        config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Arc::new(config)
    }

    /// The configuration for opening a connection.
    pub fn client(
        &self,
        own: Option<&KeyPair>,
        verifier: Arc<Verifier>,
        protocols: &[&[u8]],
    ) -> Arc<ClientConfig> {
        let builder = ClientConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&self.versions)
            .expect(HAS_SUITES)
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let mut config = match own {
            Some(own) => builder.with_client_cert_resolver(resolver(own)),
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
        config.resumption = Resumption::disabled();
        Arc::new(config)
    }
}

fn resolver(own: &KeyPair) -> Arc<SingleCertAndKey> {
    Arc::new(own.certified.clone().into())
}

/// Whether Go calls the suite so. The two suites of TLS 1.2 with ChaCha20 have an older name, too.
fn has_name(suite: &SupportedCipherSuite, name: &str) -> bool {
    let own = format!("{:?}", suite.suite()).replace("TLS13_", "TLS_");
    own == name
        || name.ends_with("_WITH_CHACHA20_POLY1305") && own.strip_suffix("_SHA256") == Some(name)
}

pub(crate) fn signature_algorithms() -> &'static WebPkiSupportedAlgorithms {
    static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> =
        LazyLock::new(|| default_provider().signature_verification_algorithms);
    &ALGORITHMS
}
