//! Protects the HTTP side of the client port from web pages.
//!
//! A browser sends requests for any page that its user opens, to any server that the page names.
//! Two headers give such requests away: `Host` has the name that the page has for this server
//! (`--host-whitelist`), and `Origin` says where the page came from (`--cors`). etcd lets every
//! page write unless `--cors` is set. Here a page from another server may write only if `--cors` is
//! set and allows it.

use crate::config::Config;
use crate::transport::Peer;
use http::request::Parts;
use http::{HeaderValue, header};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(crate) struct Access {
    /// `None` allows all hosts.
    hosts: Option<BTreeSet<String>>,
    /// `None` allows all origins.
    origins: Option<BTreeSet<String>>,
    /// Whether `--cors` was set. Only then `origins` may write.
    origins_were_set: bool,
}

impl Access {
    pub(crate) fn of(config: &Config) -> Access {
        let listed = |flag: &str| {
            let values: BTreeSet<String> = flag.split(',').map(str::to_owned).collect();
            Some(values).filter(|values| !values.contains("*"))
        };
        Access {
            hosts: listed(&config.host_whitelist),
            origins: listed(&config.cors.0),
            origins_were_set: config.given.cors,
        }
    }

    /// The host in the request, if it is not allowed. With TLS, the browser has checked the name itself.
    pub(super) fn forbidden_host<'a>(&self, request: &'a Parts) -> Option<&'a str> {
        let hosts = self.hosts.as_ref()?;
        let client = request.extensions.get::<Arc<Peer>>();
        if client.is_some_and(|client| client.tls.is_some()) {
            return None;
        }
        let host = without_port(host_of(request));
        (!hosts.contains(host)).then_some(host)
    }

    /// The value of `Access-Control-Allow-Origin`, which lets the page read the answer.
    pub(super) fn allowed_reader(&self, request: &Parts) -> Option<HeaderValue> {
        let Some(origins) = &self.origins else {
            return Some(HeaderValue::from_static("*"));
        };
        let origin = request.headers.get(header::ORIGIN)?;
        origins
            .contains(origin.to_str().ok()?)
            .then(|| origin.clone())
    }

    /// The origin of the page that sent the request, if this page must not write.
    pub(super) fn forbidden_writer<'a>(&self, request: &'a Parts) -> Option<&'a str> {
        let origin = request.headers.get(header::ORIGIN)?;
        let origin = origin.to_str().unwrap_or("?");
        let is_allowed = match &self.origins {
            _ if !self.origins_were_set => false,
            None => true,
            Some(origins) => origins.contains(origin),
        };
        let is_own = origin.split_once("://").is_some_and(|(scheme, page)| {
            with_port(page, scheme).eq_ignore_ascii_case(&with_port(host_of(request), scheme))
        });
        (!is_allowed && !is_own).then_some(origin)
    }
}

/// The server's host as the client names it, with the port if that is not the default.
fn host_of(request: &Parts) -> &str {
    match request.uri.authority() {
        Some(authority) => authority.as_str(),
        None => request
            .headers
            .get(header::HOST)
            .and_then(|host| host.to_str().ok())
            .unwrap_or(""),
    }
}

/// Splits off the port, if there is one, and then the brackets of an IPv6 address.
fn split_port(host: &str) -> (&str, Option<&str>) {
    match host.rsplit_once(':') {
        Some((name, port)) if name.starts_with('[') && name.ends_with(']') => {
            (&name[1..name.len() - 1], Some(port))
        }
        Some((name, port)) if !name.contains(':') => (name, Some(port)),
        _ => (host, None),
    }
}

fn without_port(host: &str) -> &str {
    split_port(host).0
}

fn with_port(host: &str, scheme: &str) -> String {
    match split_port(host) {
        (name, Some(port)) => format!("{name}:{port}"),
        (name, None) => {
            let name = name.trim_start_matches('[').trim_end_matches(']');
            let port = if scheme == "https" { 443 } else { 80 };
            format!("{name}:{port}")
        }
    }
}

#[cfg(test)]
mod tests;
