//! /health, /livez and /readyz, with etcd's texts.
//!
//! etcd checks whether a member works with a serializable read, which hangs if the member hangs.
//! Here the check looks at the time of the member's last tick and at the oldest write to its disk,
//! and fails instead.

use crate::driver::oldest_write;
use crate::http_response::{TEXT, error, response};
use crate::metrics::METRICS;
use crate::services::Services;
use crate::transport::{HttpRequest, HttpResponse};
use http::{HeaderValue, StatusCode};
use quorate_api::etcdserverpb::AlarmType;
use quorate_go::duration;
use std::collections::BTreeSet;
use std::time::Duration;

/// A member counts as hung if it has not ticked for this time, or if a write to its disk takes
/// longer.
pub(crate) const HUNG_AFTER: Duration = Duration::from_secs(30);

const LIVEZ: &[&str] = &["serializable_read"];
const READYZ: &[&str] = &[
    "data_corruption",
    "linearizable_read",
    "non_learner",
    "serializable_read",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Check {
    Health,
    /// All checks of `livez` or `readyz`, with their names.
    All(&'static str, &'static [&'static str]),
    /// One check, as at /readyz/NAME.
    One(&'static str, &'static str),
}

impl Check {
    pub fn at(path: &str) -> Option<Check> {
        let (kind, one) = match path.strip_prefix('/')?.split_once('/') {
            Some((kind, one)) => (kind, Some(one)),
            None => (&path[1..], None),
        };
        let (kind, all) = match kind {
            "health" if one.is_none() => return Some(Check::Health),
            "livez" => ("livez", LIVEZ),
            "readyz" => ("readyz", READYZ),
            _ => return None,
        };
        match one {
            None => Some(Check::All(kind, all)),
            Some(one) => {
                let name = all.iter().find(|name| **name == one)?;
                Some(Check::One(kind, name))
            }
        }
    }

    pub async fn run(self, services: &Services, request: &HttpRequest) -> HttpResponse {
        match self {
            Check::Health => health(services, request).await,
            Check::One(kind, name) => run_checks(services, request, kind, vec![name]).await,
            Check::All(kind, all) => {
                let mut excluded = excluded(request);
                let chosen = all.iter().copied().filter(|name| !excluded.remove(name));
                let chosen = chosen.collect();
                if !excluded.is_empty() {
                    let names: Vec<_> = excluded.iter().map(|name| format!("{name:?}")).collect();
                    tracing::warn!(
                        "missing-health-checks" = names.join(","),
                        "some health checks cannot be excluded"
                    );
                }
                run_checks(services, request, kind, chosen).await
            }
        }
    }
}

/// All values of a query parameter.
fn query<'q>(request: &'q HttpRequest, name: &str) -> Vec<&'q str> {
    let pairs = request.uri().query().unwrap_or("").split('&');
    pairs
        .map(|pair| pair.split_once('=').unwrap_or((pair, "")))
        .filter(|(key, _)| *key == name)
        .map(|(_, value)| value)
        .collect()
}

fn excluded(request: &HttpRequest) -> BTreeSet<&str> {
    let values = query(request, "exclude").into_iter();
    values.filter(|value| !value.is_empty()).collect()
}

/// Whether this member works, with or without a quorum.
fn check_alive(services: &Services) -> Result<(), String> {
    let member = &services.member;
    let quiet_ms = member.now_ms().saturating_sub(member.alive_ms());
    judge(Duration::from_millis(quiet_ms), oldest_write())
}

/// `quiet` is the time for which the member has not moved, `write` the age of the oldest write to the disk.
fn judge(quiet: Duration, write: Option<Duration>) -> Result<(), String> {
    let seconds = |time: Duration| duration::format(Duration::from_secs(time.as_secs()));
    if quiet > HUNG_AFTER {
        return Err(format!("the member has not moved for {}", seconds(quiet)));
    }
    match write.filter(|write| *write > HUNG_AFTER) {
        Some(write) => Err(format!(
            "a write to the disk has been under way for {}",
            seconds(write)
        )),
        None => Ok(()),
    }
}

/// Whether a linearizable read is answered in time.
async fn check_read(services: &Services) -> Result<(), String> {
    let member = &services.member;
    let read = member.done(|member, waiter| member.read_for_health(waiter));
    match tokio::time::timeout(services.peers.timings.request, read).await {
        Ok(outcome) => outcome.map_err(|error| error.to_string()),
        Err(_) => Err("context deadline exceeded".into()),
    }
}

fn alarm_name(alarm: i32) -> &'static str {
    AlarmType::try_from(alarm).map_or("UNKNOWN", |alarm| alarm.as_str_name())
}

async fn health(services: &Services, request: &HttpRequest) -> HttpResponse {
    let excluded = excluded(request);
    let serializable = query(request, "serializable").first() == Some(&"true");
    let member = &services.member;
    let alarm = member
        .view()
        .alarms
        .of_kind(AlarmType::None as i32)
        .into_iter()
        .map(|alarm| alarm_name(alarm.alarm))
        .find(|name| !excluded.contains(name));
    let reason = if let Some(alarm) = alarm {
        format!("ALARM {alarm}")
    } else if !serializable && member.leader() == 0 {
        "RAFT NO LEADER".to_owned()
    } else {
        let outcome = match serializable {
            true => check_alive(services),
            false => check_read(services).await,
        };
        outcome.map_or_else(|error| format!("RANGE ERROR:{error}"), |()| String::new())
    };
    let healthy = reason.is_empty();
    let text = format!(
        "{{\"health\":\"{healthy}\",\"reason\":{}}}",
        serde_json::Value::from(reason.as_str())
    );
    if healthy {
        METRICS.health_success.inc();
        response(StatusCode::OK, TEXT, text)
    } else {
        METRICS.health_failures.inc();
        tracing::warn!(
            "output" = text.as_str(),
            "status-code" = 503,
            "/health error"
        );
        error(StatusCode::SERVICE_UNAVAILABLE, &text)
    }
}

async fn run_check(services: &Services, name: &str) -> Result<(), String> {
    let member = &services.member;
    match name {
        "data_corruption" if member.view().alarms.any(AlarmType::Corrupt) => {
            Err("alarm activated: CORRUPT".into())
        }
        "linearizable_read" => check_read(services)
            .await
            .map_err(|e| format!("range error: {e}")),
        "serializable_read" => check_alive(services).map_err(|e| format!("range error: {e}")),
        "non_learner" if member.is_learner() => Err("not supported for learner".into()),
        _ => Ok(()),
    }
}

async fn run_checks(
    services: &Services,
    request: &HttpRequest,
    kind: &'static str,
    names: Vec<&'static str>,
) -> HttpResponse {
    let (mut report, mut healthy) = (String::new(), true);
    for name in names {
        let (line, passed) = match run_check(services, name).await {
            Ok(()) => (format!("[+]{name} ok\n"), true),
            Err(why) => (format!("[-]{name} failed: {why}\n"), false),
        };
        report.push_str(&line);
        healthy &= passed;
        METRICS.checked(kind, name, passed);
    }
    if !healthy {
        tracing::error!(
            "path" = request.uri().path(),
            "reason" = report.as_str(),
            "status-code" = 503,
            "Health check error"
        );
        return error(StatusCode::SERVICE_UNAVAILABLE, &report);
    }
    let text = match query(request, "verbose").is_empty() {
        true => "ok\n".to_owned(),
        false => format!("{report}ok\n"),
    };
    let mut response = response(StatusCode::OK, TEXT, text);
    response.headers_mut().insert(
        "x-content-type-options",
        HeaderValue::from_static("nosniff"),
    );
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_of_checks() {
        assert_eq!(Check::at("/health"), Some(Check::Health));
        assert_eq!(Check::at("/livez"), Some(Check::All("livez", LIVEZ)));
        let one = Check::One("readyz", "data_corruption");
        assert_eq!(Check::at("/readyz/data_corruption"), Some(one));
        for path in ["/", "/health/", "/livez/", "/livez/nothing", "/version"] {
            assert_eq!(Check::at(path), None, "{path}");
        }
    }

    #[test]
    fn a_member_is_alive_that_ticks_and_writes() {
        let second = Duration::from_secs(1);
        assert_eq!(judge(HUNG_AFTER, Some(HUNG_AFTER)), Ok(()));
        assert_eq!(judge(second, None), Ok(()));
        assert_eq!(
            judge(HUNG_AFTER + second, None),
            Err("the member has not moved for 31s".into())
        );
        assert_eq!(
            judge(second, Some(2 * HUNG_AFTER)),
            Err("a write to the disk has been under way for 1m0s".into())
        );
    }
}
