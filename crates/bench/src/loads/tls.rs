//! The server CPU time that mutual TLS adds to requests, and that new TLS connections cost.
//!
//! The same requests go to three new servers: with a plain port, with a TLS port for gRPC and HTTP,
//! and with a TLS port for gRPC only. On the shared TLS port, which is the default, etcd passes gRPC
//! through Go's HTTP server. Only the gRPC-only port shows what TLS itself costs etcd.

use super::LoadConfig;
use super::steady::{self, CLIENTS, CONNECTIONS, Dataset, SMALL_VALUES};
use crate::certificates::Certificates;
use crate::closed_loop::{self, End, Load};
use crate::figures::Run;
use crate::process::{MemberConfig, Server, TlsPort};
use crate::requests;
use quorate_api::Method;
use std::io;
use std::time::Duration;

const NEW_CONNECTIONS: usize = 1_000;
const LARGE_VALUES: Dataset = Dataset {
    keys: 100,
    value_bytes: 32 << 10,
};

/// The figures of each kind of port. The arrays are in the order of [`requests_cpu_micros`].
const PLAIN: [&str; 3] = ["tls.get_plain", "tls.large_plain", "tls.put_plain"];
const WITH_TLS: [PortFigures; 2] = [
    PortFigures {
        port: TlsPort::GrpcAndHttp,
        total: ["tls.get", "tls.large", "tls.put"],
        added: ["tls.get_added", "tls.large_added", "tls.put_added"],
        connections: "tls.connections",
    },
    PortFigures {
        port: TlsPort::GrpcOnly,
        total: ["tls.get_grpc", "tls.large_grpc", "tls.put_grpc"],
        added: [
            "tls.get_grpc_added",
            "tls.large_grpc_added",
            "tls.put_grpc_added",
        ],
        connections: "tls.connections_grpc",
    },
];

struct PortFigures {
    port: TlsPort,
    total: [&'static str; 3],
    added: [&'static str; 3],
    connections: &'static str,
}

pub fn cost(config: &LoadConfig<'_>) -> io::Result<Run> {
    let mut run = Run::default();
    let plain = requests_cpu_micros(&config.start()?)?;
    for (id, micros) in PLAIN.into_iter().zip(plain) {
        run.set(id, micros);
    }
    for figures in WITH_TLS {
        let certificates = Certificates::generate().map_err(io::Error::other)?;
        let member = MemberConfig::with_tls(certificates, figures.port)?;
        let server = Server::start_as(
            config.binary,
            config.parent,
            config.name,
            config.keep,
            member,
        )?;
        for (index, micros) in requests_cpu_micros(&server)?.into_iter().enumerate() {
            run.set(figures.total[index], micros);
            run.set(figures.added[index], micros - plain[index]);
        }
        run.set(figures.connections, connections_cpu_ms(&server)?);
    }
    Ok(run)
}

/// The server's CPU time for a get, for a get of a large value, and for a put. The puts come last,
/// so that all servers have the same data during the gets.
fn requests_cpu_micros(server: &Server) -> io::Result<[f64; 3]> {
    let after_ms = |measured_ms| End::AfterTime {
        warm_up: Duration::from_millis(150),
        measured: Duration::from_millis(measured_ms),
    };
    SMALL_VALUES.fill(server)?;
    let small = steady::gets(server, SMALL_VALUES, false, after_ms(1_000))?;
    LARGE_VALUES.fill(server)?;
    let large = steady::gets(server, LARGE_VALUES, false, after_ms(600))?;
    let all = server.as_ref();
    let puts = steady::puts(all, all, CONNECTIONS, CLIENTS, after_ms(1_500))?;
    Ok([small, large, puts].map(|outcome| outcome.cpu_micros()))
}

/// The server's CPU time for new connections, 20 at a time. Each has a full handshake and one
/// serializable get, and is then closed.
fn connections_cpu_ms(server: &Server) -> io::Result<f64> {
    let request = requests::get(b"/".to_vec(), true);
    let batch = |_| {
        let load = Load {
            connections: CONNECTIONS,
            clients: CONNECTIONS,
            method: Method::KVRange,
            request: &mut |_, output| output.clone_from(&request),
        };
        closed_loop::run(server, load, End::AfterResponses(CONNECTIONS as u64)).map(drop)
    };
    let batches = NEW_CONNECTIONS / CONNECTIONS;
    // During this warm-up, the server finishes the background work of earlier puts.
    (0..batches / 10).try_for_each(batch)?;
    let before = server.cpu()?;
    (0..batches).try_for_each(batch)?;
    Ok((server.cpu()? - before).as_secs_f64() * 1e3)
}
