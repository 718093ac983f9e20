//! Hints below an error: which endpoint it is about, and the likely cause. They are written only at
//! a terminal or with `--debug`, so scripts never see them.

use crate::cli::Globals;
use crate::session;
use quorate_cli::Invocation;
use quorate_cli::colour::{Colour, Stream, coloured};
use quorate_cli::streams::write_err;
use quorate_client::{Client, Error};
use std::io::{IsTerminal, stderr};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The time limit for testing a connection to an endpoint.
const PROBE_LIMIT: Duration = Duration::from_millis(500);

/// Writes hints about an error whose message was written before.
pub async fn write(invocation: &Invocation, message: &str) {
    let debug = invocation.flags.boolean("debug");
    if !debug && !stderr().is_terminal() {
        return;
    }
    let mut hints: Vec<String> = about(message).map(str::to_owned).into_iter().collect();
    let without_answer = [
        "deadline exceeded",
        "code = Unavailable",
        "unhealthy cluster",
    ];
    // A wrong configuration was reported before.
    if without_answer.iter().any(|text| message.contains(text))
        && let Ok(globals) = Globals::without_warnings(&invocation.path, &invocation.flags)
    {
        hints.extend(probe(&globals).await);
    }
    for hint in hints {
        let hint = coloured(format_args!("hint: {hint}"), Colour::Dim, Stream::Stderr);
        write_err(format!("  {hint}\n").as_bytes());
    }
}

/// The usual cause of an error.
fn about(message: &str) -> Option<&'static str> {
    let known = [
        (
            "user name is empty",
            "authentication is enabled: use --user NAME[:PASSWORD]",
        ),
        (
            "invalid user ID or password",
            "check --user and --password, and the variables ETCDCTL_USER and ETCDCTL_PASSWORD",
        ),
        (
            "permission denied",
            "the user has no role that permits this: see `user get NAME --detail`",
        ),
        (
            "database space exceeded",
            "compact, defragment, then `alarm disarm`; or raise --quota-backend-bytes",
        ),
        (
            "mvcc: required revision has been compacted",
            "this revision was compacted; use a newer --rev",
        ),
        (
            "too many requests",
            "the cluster is overloaded: see `endpoint status` and the members' disks",
        ),
        (
            "no leader",
            "the members have elected no leader, so perhaps most of them are down: see `endpoint health --cluster`",
        ),
        (
            "re-configuration failed due to not enough started members",
            "start the members that were added, or remove members that will not come back",
        ),
        (
            "authentication is not enabled",
            "`auth enable` enables authentication, after a user root was added",
        ),
    ];
    known
        .iter()
        .find(|(text, _)| message.contains(text))
        .map(|(_, hint)| *hint)
}

/// Tests a connection to each endpoint, and describes the result.
async fn probe(globals: &Globals) -> Vec<String> {
    let mut hints = Vec::new();
    for endpoint in &globals.endpoints {
        let address = endpoint
            .split_once("://")
            .map_or(endpoint.as_str(), |(_, rest)| rest);
        if endpoint.starts_with("unix") {
            continue;
        }
        let reason = match timeout(PROBE_LIMIT, TcpStream::connect(address)).await {
            Err(_) => {
                "does not respond: is the host name right, or is there a firewall?".to_owned()
            }
            Ok(Err(error)) => format!("cannot be reached: {}", quorate_go::system::text(&error)),
            Ok(Ok(_)) => match request_failure(globals, endpoint).await {
                Some(reason) if reason.contains("remote error: tls") => format!("refuses this client; check --cert and --key: {reason}"),
                Some(reason) if reason.contains("TLS handshake") => format!("is not trusted, or has no TLS; check --cacert and the URL: {reason}"),
                Some(_) => "accepts connections; does it need TLS (https://), or has the cluster no leader?".to_owned(),
                None => "responds; is it a port for clients, and has the cluster a leader?".to_owned(),
            },
        };
        hints.push(format!("{endpoint} {reason}"));
    }
    hints
}

/// Why a request with the configured certificates gets no response, if it gets none.
async fn request_failure(globals: &Globals, endpoint: &str) -> Option<String> {
    let client = Client::new(&[endpoint], &session::options(globals).ok()?).ok()?;
    match timeout(PROBE_LIMIT, client.http_get(endpoint, "/version")).await {
        Ok(Ok(_)) => None,
        Ok(Err(Error::Http { reason, .. })) => Some(reason),
        Ok(Err(error)) => Some(error.to_string()),
        Err(elapsed) => Some(elapsed.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn causes_are_named() {
        assert!(about("etcdserver: permission denied").is_some_and(|hint| hint.contains("role")));
        assert_eq!(about("something else"), None);
    }
}
