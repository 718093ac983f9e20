//! Opens the ports that clients connect to.

use super::error::{ServerError, system};
use super::listeners::Bound;
use crate::config::{Config, GRPC_OVERHEAD_BYTES};
use crate::http::Http;
use crate::http::access::Access;
use crate::services::{Frontend, Services};
use crate::tls::Handshakes;
use crate::transport::{Endpoint, Keepalive, Limits, Transport, headers_asked_for};
use std::sync::Arc;

/// Most bytes of a request's body at a port that serves metrics and health alone, which need none.
const METRICS_BODY_BYTES_MAX: usize = 4 * 1024;

/// What all ports share.
pub struct Ports<'a> {
    pub transport: &'a Transport,
    pub services: &'a Arc<Services>,
    pub config: &'a Config,
    pub tls: Option<Arc<Handshakes>>,
}

impl Ports<'_> {
    pub fn open_for_metrics(&self, listeners: Vec<Bound>) -> Result<(), ServerError> {
        let limits = Limits {
            http_body_bytes_max: METRICS_BODY_BYTES_MAX,
            ..limits_of(self.config)
        };
        self.open(listeners, limits, false, &Http::Metrics)
    }

    /// Lets clients in. Where HTTP clients have ports of their own, the others speak gRPC alone.
    pub fn open_for_clients(
        &self,
        clients: Vec<Bound>,
        http_clients: Vec<Bound>,
    ) -> Result<(), ServerError> {
        let config = self.config;
        let http = Http::Clients {
            gateway: config.enable_grpc_gateway,
            access: Arc::new(Access::of(config)),
        };
        let beside_grpc = match http_clients.is_empty() {
            true => &http,
            false => &Http::Nothing,
        };
        let limits = limits_of(config);
        self.open(clients, limits, true, beside_grpc)?;
        self.open(http_clients, limits, false, &http)
    }

    fn open(
        &self,
        listeners: Vec<Bound>,
        limits: Limits,
        grpc: bool,
        http: &Http,
    ) -> Result<(), ServerError> {
        let limits = Arc::new(Limits {
            http_with_tls: !matches!(http, Http::Nothing),
            ..limits
        });
        for bound in listeners {
            log_serving(&bound, grpc, http);
            let service = Arc::new(Frontend {
                services: self.services.clone(),
                grpc,
                http: http.clone(),
            });
            let endpoint = Endpoint {
                service,
                limits: limits.clone(),
                // etcd checks addresses at the metrics port, and not at the client port.
                secure: bound.secure(self.tls.as_ref(), matches!(http, Http::Metrics)),
            };
            let opened = self.transport.listen(bound.listener, endpoint);
            opened.map_err(system("listen"))?;
        }
        Ok(())
    }
}

fn log_serving(bound: &Bound, grpc: bool, http: &Http) {
    let address = bound.address.as_str();
    let traffic = match http {
        Http::Metrics => return tracing::info!("address" = address, "serving metrics"),
        Http::Nothing => "grpc",
        Http::Clients { .. } if grpc => "grpc+http",
        Http::Clients { .. } => "http",
    };
    let log = |how| {
        tracing::info!(
            "traffic" = traffic,
            "address" = address,
            "serving client traffic {how}"
        )
    };
    if bound.takes_plain {
        log("insecurely; this is strongly discouraged!");
    }
    if bound.takes_tls {
        log("securely");
    }
}

/// What the flags allow a client's connection.
fn limits_of(config: &Config) -> Limits {
    Limits {
        message_bytes_max: config.max_request_bytes + GRPC_OVERHEAD_BYTES,
        streams_max: config.max_concurrent_streams,
        keepalive: Keepalive::of_flags(
            config.grpc_keepalive_min_time,
            config.grpc_keepalive_interval,
            config.grpc_keepalive_timeout,
        ),
        headers_shown: std::env::var("GODEBUG").is_ok_and(|settings| headers_asked_for(&settings)),
        ..Limits::default()
    }
}
