//! What the flags say about the TLS of one side, with etcd's warnings and refusals.

use super::{Side, TlsError, self_signed};
use crate::config::Config;
use crate::logging::list;
use quorate_go::quote::quote_list;
use quorate_go::url::Url;
use quorate_tls::{AllowedNames, Protocol};
use std::path::PathBuf;
use std::sync::Arc;

/// The paths of a certificate and of its key.
pub type PairPaths = [PathBuf; 2];

#[derive(Default)]
pub struct Settings {
    pub side: Side,
    pub protocol: Protocol,
    pub pair: Option<PairPaths>,
    /// Shown in place of `pair` when this member dials.
    pub dialling_pair: Option<PairPaths>,
    pub ca_file: Option<PathBuf>,
    pub crl_file: Option<PathBuf>,
    pub client_cert_auth: bool,
    pub allowed: Arc<AllowedNames>,
    /// The certificate was generated. Those of the other members will be too, so they cannot be verified.
    pub is_self_signed: bool,
}

impl Settings {
    pub fn of_clients(config: &Config) -> Result<Settings, TlsError> {
        let urls = [
            &config.listen_client_urls[..],
            &config.listen_client_http_urls,
        ]
        .concat();
        dialling_pair(&config.client_cert_file, &config.client_key_file)?;
        let settings = Settings {
            side: Side::Client,
            pair: pair(&config.cert_file, &config.key_file)?,
            ca_file: config.trusted_ca_file.clone(),
            crl_file: config.client_crl_file.clone(),
            client_cert_auth: config.client_cert_auth,
            allowed: allowed(&[], &config.client_cert_allowed_hostname)?,
            ..Settings::default()
        };
        let settings = settings.complete(config, config.auto_tls, &urls)?;
        const MISSING: &str = "TLS key/cert (--cert-file, --key-file) must be provided for";
        if settings.pair.is_none() {
            if let Some(url) = urls.iter().find(|url| url.is_secure()) {
                return Err(TlsError::Flags(format!(
                    "{MISSING} client url {url} with HTTPS scheme"
                )));
            }
            if config.listen_metrics_urls.iter().any(Url::is_secure) {
                return Err(TlsError::Flags(format!(
                    "client {MISSING} metrics secure url"
                )));
            }
        }
        for url in urls.iter().filter(|url| !url.is_secure()) {
            for ignored in settings.ignored_without_tls("--client-cert-auth") {
                tracing::warn!(
                    "client-url" = url.as_str(),
                    "scheme is http or unix while {ignored}"
                );
            }
        }
        Ok(settings)
    }

    pub fn of_peers(config: &Config) -> Result<Settings, TlsError> {
        let urls = &config.listen_peer_urls;
        let settings = Settings {
            side: Side::Peer,
            pair: pair(&config.peer_cert_file, &config.peer_key_file)?,
            dialling_pair: dialling_pair(
                &config.peer_client_cert_file,
                &config.peer_client_key_file,
            )?,
            ca_file: config.peer_trusted_ca_file.clone(),
            crl_file: config.peer_crl_file.clone(),
            client_cert_auth: config.peer_client_cert_auth,
            allowed: allowed(
                &config.peer_cert_allowed_cn,
                &config.peer_cert_allowed_hostname,
            )?,
            ..Settings::default()
        };
        let settings = settings.complete(config, config.peer_auto_tls, urls)?;
        if settings.pair.is_none()
            && let Some(url) = urls.iter().find(|url| url.is_secure())
        {
            let at = url.host();
            return Err(TlsError::Flags(format!(
                "cannot listen on TLS for {at}: KeyFile and CertFile are not presented"
            )));
        }
        for url in urls.iter().filter(|url| !url.is_secure()) {
            for ignored in settings.ignored_without_tls("--peer-client-cert-auth") {
                tracing::warn!("peer-url" = url.as_str(), "scheme is HTTP while {ignored}");
            }
        }
        Ok(settings)
    }

    /// Whether the side's ports demand a certificate.
    pub fn verifies_clients(&self) -> bool {
        self.client_cert_auth || self.ca_file.is_some()
    }

    /// Adds what both sides have alike, generates a certificate for `urls` if that is asked for, and logs the result.
    fn complete(
        mut self,
        config: &Config,
        auto_tls: bool,
        urls: &[Url],
    ) -> Result<Settings, TlsError> {
        let side = self.side.name();
        let has_lists = self.crl_file.is_some() || !matches!(*self.allowed, AllowedNames::All);
        if auto_tls && self.pair.is_some() {
            tracing::warn!("ignoring {side} auto TLS since certs given");
        }
        if auto_tls && self.pair.is_none() {
            if has_lists || self.verifies_clients() {
                tracing::warn!(
                    "with {side} auto TLS no certificate is verified; ignoring the flags for that"
                );
            }
            let dir = config.data_dir.join("fixtures").join(side);
            self = Settings {
                side: self.side,
                pair: Some(self_signed::find_or_create(
                    &dir,
                    urls,
                    config.self_signed_cert_validity,
                )?),
                is_self_signed: true,
                ..Settings::default()
            };
        } else if has_lists && !self.verifies_clients() {
            tracing::warn!(
                "the {side} port has no trusted CA file and asks for no certificate; allowed names and revocation lists keep nobody out"
            );
        }
        if self.client_cert_auth && self.ca_file.is_none() {
            tracing::warn!(
                "the {side} port has no trusted CA file; it accepts certificates of every CA that the system trusts"
            );
        }
        self.protocol = config
            .tls_protocol()
            .expect("the configuration was checked");
        if self.pair.is_some() {
            tracing::info!(
                "tls-info" = self.describe(),
                "cipher-suites" = list(&config.cipher_suites),
                "starting with {side} TLS"
            );
        }
        Ok(self)
    }

    fn describe(&self) -> String {
        let texts = |pair: &Option<PairPaths>| {
            pair.clone()
                .unwrap_or_default()
                .map(|path| path.display().to_string())
        };
        let ([cert, key], [client_cert, client_key]) =
            (texts(&self.pair), texts(&self.dialling_pair));
        format!(
            "cert = {cert}, key = {key}, client-cert={client_cert}, client-key={client_key}, trusted-ca = {}, client-cert-auth = {}, crl-file = {}",
            text(&self.ca_file),
            self.client_cert_auth,
            text(&self.crl_file)
        )
    }

    /// The ends of the warnings for a URL without TLS.
    fn ignored_without_tls(&self, auth_flag: &str) -> impl Iterator<Item = String> {
        let files = "key and cert files are present; ignoring key and cert files".to_owned();
        let auth = format!("{auth_flag} is enabled; ignoring client cert auth for this URL");
        let files = self.pair.is_some().then_some(files);
        files
            .into_iter()
            .chain(self.client_cert_auth.then_some(auth))
    }
}

fn text(path: &Option<PathBuf>) -> String {
    path.clone().unwrap_or_default().display().to_string()
}

fn pair(cert: &Option<PathBuf>, key: &Option<PathBuf>) -> Result<Option<PairPaths>, TlsError> {
    both_or_none(cert, key, "KeyFile and CertFile must both be present[")
}

fn dialling_pair(
    cert: &Option<PathBuf>,
    key: &Option<PathBuf>,
) -> Result<Option<PairPaths>, TlsError> {
    both_or_none(
        cert,
        key,
        "ClientKeyFile and ClientCertFile must both be present or both absent: ",
    )
}

fn both_or_none(
    cert: &Option<PathBuf>,
    key: &Option<PathBuf>,
    rule: &str,
) -> Result<Option<PairPaths>, TlsError> {
    match (cert, key) {
        (Some(cert), Some(key)) => Ok(Some([cert.clone(), key.clone()])),
        (None, None) => Ok(None),
        _ => Err(TlsError::Flags(format!(
            "{rule}key: {}, cert: {}]",
            text(key),
            text(cert)
        ))),
    }
}

fn allowed(common_names: &[String], hosts: &[String]) -> Result<Arc<AllowedNames>, TlsError> {
    match (common_names, hosts) {
        ([], []) => Ok(Arc::default()),
        (_, []) => Ok(Arc::new(AllowedNames::CommonNames(common_names.to_vec()))),
        ([], _) => Ok(Arc::new(AllowedNames::Hosts(hosts.to_vec()))),
        _ => Err(TlsError::Flags(format!(
            "AllowedCNs and AllowedHostnames are mutually exclusive (cns={}, hostnames={})",
            quote_list(common_names),
            quote_list(hosts)
        ))),
    }
}
