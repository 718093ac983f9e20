//! The server: runs a member of `node` with threads, sockets and files, and serves its clients.

mod auto_compaction;
mod cluster_versions;
pub mod config;
mod corruption;
mod driver;
mod gateway;
mod http;
mod http_response;
pub mod logging;
mod metrics;
mod names;
mod peer_api;
mod peers;
mod request_log;
pub mod server;
mod services;
mod strangers;
mod task;
#[cfg(test)]
mod testing;
mod tls;

use quorate_transport as transport;
