//! The configuration: reads the command line and the environment, and refuses what etcd refuses.
//!
//! A flag has one dash or two, and its value follows `=` or a space (a bool's only `=`). The
//! variable `ETCD_DATA_DIR` stands in for `--data-dir`, and so on. Both together are an error; an
//! empty variable counts as not set.

mod arguments;
mod flags;
mod gates;
mod help;
#[cfg(test)]
mod tests;
mod urls;
mod values;

pub use flags::Config;
pub use gates::{FeatureGates, Gate};
pub use values::ClusterState;

use crate::auto_compaction::Retention;
use flags::FLAGS;
use quorate_go::peer_urls::{InitialCluster, texts};
use quorate_go::url::{Address, Url};
use quorate_tls::{Protocol, ProtocolError};
use std::collections::BTreeMap;
use std::net::IpAddr;
use values::Fallback;

/// Why no server starts.
#[derive(Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The text that `--help` or `--version` asks for. Exit code 0.
    Text(String),
    /// An error on the command line. Exit code 2, as in Go's flag package.
    Usage(String),
    /// An error in a variable, or flags that contradict each other. Exit code 1.
    Invalid(String),
    /// This variable and its flag are both set. Exit code 1.
    Shadowed(String),
}

/// A member that tells no client URLs could not be found by clients.
pub const NO_ADVERTISED_URLS: &str =
    "--advertise-client-urls is required when --listen-client-urls is set explicitly";

/// How much longer than `--max-request-bytes` a gRPC message may be, as in etcd.
pub const GRPC_OVERHEAD_BYTES: usize = 512 * 1024;

impl Config {
    /// Reads the command line (without the program's name) and the environment.
    pub fn parse(
        arguments: impl Iterator<Item = String>,
        environment: impl Iterator<Item = (String, String)>,
    ) -> Result<Config, Refusal> {
        let mut config = Config::default();
        arguments::read(&mut config, arguments)?;
        config.read_environment(environment)?;
        config.complete().map_err(Refusal::Invalid)?;
        config.check().map_err(Refusal::Invalid)?;
        Ok(config)
    }

    /// The settings of a server that is started with these flags.
    #[cfg(test)]
    pub fn of_flags(flags: &[&str]) -> Config {
        let flags = flags.iter().map(|flag| (*flag).to_owned());
        Config::parse(flags, std::iter::empty()).unwrap()
    }

    fn read_environment(
        &mut self,
        environment: impl Iterator<Item = (String, String)>,
    ) -> Result<(), Refusal> {
        let of_etcd = environment.filter(|(variable, _)| variable.starts_with("ETCD_"));
        let mut variables: BTreeMap<String, String> = of_etcd.collect();
        let mut given = FLAGS.iter().filter(|flag| (flag.is_given)(self));
        if let Some(flag) = given.find(|flag| variables.contains_key(&flag.variable())) {
            return Err(Refusal::Shadowed(flag.variable()));
        }
        variables.retain(|_, value| !value.is_empty());
        for flag in FLAGS {
            let variable = flag.variable();
            if let Some(value) = variables.remove(&variable) {
                arguments::set(self, flag, &value, |why| {
                    Refusal::Invalid(format!("invalid value {value:?} for {variable}: {why}"))
                })?;
                self.used_variables.push((variable, value));
            }
        }
        self.unknown_variables.extend(variables);
        Ok(())
    }

    /// Sets the fields that follow from other flags.
    fn complete(&mut self) -> Result<(), String> {
        if self.data_dir.as_os_str().is_empty() {
            self.data_dir = format!("{}.etcd", self.name).into();
        }
        self.initial_members = match self.initial_cluster.as_str() {
            "" => {
                let urls = self.initial_advertise_peer_urls.clone();
                InitialCluster::of_one(&self.name, urls)
            }
            members => urls::parse_cluster(members)?,
        };
        let (mode, retention) = (&self.auto_compaction_mode, &self.auto_compaction_retention);
        self.retention = Retention::parse(mode, retention)?;
        Ok(())
    }

    /// Returns etcd's error if flags are wrong or contradict each other.
    fn check(&self) -> Result<(), String> {
        self.check_timings()?;
        self.check_listeners()?;
        self.check_flags_without_effect()?;
        self.tls_protocol().map_err(|error| error.to_string())?;
        let gates = &self.feature_gates;
        if gates.is_on(Gate::LeaseCheckpointPersist) && !gates.is_on(Gate::LeaseCheckpoint) {
            return Err(
                "enabling feature gate LeaseCheckpointPersist requires enabling feature gate \
                 LeaseCheckpoint"
                    .to_owned(),
            );
        }
        Ok(())
    }

    /// The versions of TLS and the cipher suites of all ports.
    pub(crate) fn tls_protocol(&self) -> Result<Protocol, ProtocolError> {
        Protocol::new(
            &self.tls_min_version,
            &self.tls_max_version,
            &self.cipher_suites,
        )
    }

    fn check_timings(&self) -> Result<(), String> {
        let (tick, election) = (self.heartbeat_interval.0, self.election_timeout.0);
        if tick == 0 {
            return Err("--heartbeat-interval must be >0 (set to 0ms)".to_owned());
        }
        if election == 0 {
            return Err("--election-timeout must be >0 (set to 0ms)".to_owned());
        }
        if tick > election / 5 {
            return Err(format!(
                "--election-timeout[{election}ms] should be at least as 5 times as --heartbeat-interval[{tick}ms]"
            ));
        }
        if election > 50_000 {
            return Err(format!(
                "--election-timeout[{election}ms] is too long, and should be set less than 50000ms"
            ));
        }
        if self.compact_hash_check_time.is_zero() {
            return Err("--compact-hash-check-time must be >0 (set to 0s)".to_owned());
        }
        Ok(())
    }

    fn check_listeners(&self) -> Result<(), String> {
        if self.listen_client_urls.is_empty() && self.listen_client_http_urls.is_empty() {
            return Err("--listen-client-urls cannot be empty".to_owned());
        }
        let listeners = [
            &self.listen_peer_urls,
            &self.listen_client_urls,
            &self.listen_client_http_urls,
            &self.listen_metrics_urls,
        ];
        for url in listeners.into_iter().flatten() {
            if let Some(Address::Tcp(host, _)) = url.address()
                && host != "localhost"
                && host.parse::<IpAddr>().is_err()
            {
                return Err(format!("expected IP in URL for binding ({url})"));
            }
        }
        let serves_grpc = |url: &&Url| {
            self.listen_client_urls
                .iter()
                .any(|other| other.address() == url.address())
        };
        if let Some(url) = self.listen_client_http_urls.iter().find(serves_grpc) {
            return Err(format!(
                "cannot bind both --listen-client-urls and --listen-client-http-urls on the same url {url}"
            ));
        }
        let no_host = |urls: &[Url]| {
            let url = urls
                .iter()
                .find(|url| matches!(url.host_and_port(), Some(("", _))))?;
            Some((texts(urls).join(","), url.clone()))
        };
        if let Some((urls, url)) = no_host(&self.initial_advertise_peer_urls) {
            let flag = "--initial-advertise-peer-urls";
            return Err(format!(
                "{flag} {urls:?} must be \"host:port\" (unexpected empty host ({url}))"
            ));
        }
        if let Some((urls, url)) = no_host(&self.advertise_client_urls) {
            return Err(format!(
                "--advertise-client-urls {urls:?} must be in the format \"host:port\", \
                 \"unix:/path/to/socket\" or \"unixs:/path/to/socket\" (unexpected empty host ({url}))"
            ));
        }
        if self.given.listen_client_urls && !self.given.advertise_client_urls {
            return Err(NO_ADVERTISED_URLS.to_owned());
        }
        Ok(())
    }

    /// Refuses the values that etcd refuses, also for flags without effect, since a later version of
    /// Quorate may use these flags. `--auth-token` must be `simple` or empty: other tokens are not
    /// supported yet.
    fn check_flags_without_effect(&self) -> Result<(), String> {
        if self.logger != "zap" {
            return Err(format!("unknown logger option {:?}", self.logger));
        }
        if self.discovery_fallback == Fallback::Proxy {
            let fallback = "--discovery-fallback can't be configured as \"proxy\"";
            return Err(format!("v2 proxy is deprecated, and {fallback}"));
        }
        if !matches!(self.auth_token.as_str(), "" | "simple") {
            return Err(format!(
                "--auth-token={} is not supported yet",
                self.auth_token
            ));
        }
        Ok(())
    }
}

/// The text of `--version`.
pub fn version_text() -> String {
    format!(
        "etcd Version: {}\nQuorate Version: {}\n",
        quorate_node::ETCD_VERSION,
        env!("CARGO_PKG_VERSION")
    )
}
