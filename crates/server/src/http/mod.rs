//! Plain HTTP: health, versions, metrics, and the JSON gateway.

pub(crate) mod access;
mod health;
mod path;
#[cfg(test)]
mod tests;

use crate::driver::Handle;
use crate::gateway;
use crate::http_response::{TEXT, empty, error, response};
use crate::metrics::METRICS;
use crate::peer_api::versions;
use crate::services::Services;
use crate::transport::{HttpReply, HttpRequest, HttpResponse};
use access::Access;
use http::{HeaderValue, Method, StatusCode, header};
use path::Path;
use std::sync::Arc;

/// What a port serves over plain HTTP.
#[derive(Clone)]
pub enum Http {
    Clients {
        /// Whether the JSON gateway is served, too.
        gateway: bool,
        access: Arc<Access>,
    },
    /// Metrics and health alone.
    Metrics,
    /// Nothing, because the port is for gRPC alone.
    Nothing,
}

pub(crate) fn serve(services: Arc<Services>, request: HttpRequest, http: Http) -> HttpReply {
    Box::pin(async move {
        match http {
            Http::Clients { gateway, access } => {
                serve_client(&services, request, gateway, &access).await
            }
            Http::Metrics => match path::read(request.uri().path()) {
                Path::Clean(path) => metrics(&services, &request, &path)
                    .await
                    .unwrap_or_else(not_found),
                other => not_served(other),
            },
            Http::Nothing => error(
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                "this port speaks gRPC alone; see --listen-client-http-urls",
            ),
        }
    })
}

/// Answers a request at a port for clients. The checks have etcd's order.
async fn serve_client(
    services: &Arc<Services>,
    request: HttpRequest,
    with_gateway: bool,
    access: &Access,
) -> HttpResponse {
    let path = path::read(request.uri().path());
    if path == Path::Malformed {
        return not_served(path);
    }
    let (head, body) = request.into_parts();
    if let Some(host) = access.forbidden_host(&head) {
        tracing::warn!(
            "host" = host,
            "rejecting HTTP request to prevent DNS rebinding attacks"
        );
        let text = format!("the host {host:?} is none of those that --host-whitelist allows");
        return error(StatusCode::MISDIRECTED_REQUEST, &text);
    }
    let reader = access.allowed_reader(&head);
    let forbidden_writer = access.forbidden_writer(&head).map(str::to_owned);
    let request = HttpRequest::from_parts(head, body);
    let mut response = match path {
        _ if request.method() == Method::OPTIONS => empty(StatusCode::OK),
        Path::Clean(path) if with_gateway && path.starts_with("/v3/") => {
            gateway::serve(services, request, &path, forbidden_writer.as_deref()).await
        }
        Path::Clean(path) if with_gateway && path == "/v3" => {
            not_served(Path::Redirect("/v3/".into()))
        }
        Path::Clean(path) => client_path(services, &request, &path).await,
        other => not_served(other),
    };
    if let Some(origin) = reader {
        let headers = response.headers_mut();
        for (name, value) in CORS {
            headers.insert(*name, HeaderValue::from_static(value));
        }
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    }
    response
}

/// The headers that let a web page read the answer, besides `Access-Control-Allow-Origin`.
const CORS: &[(&str, &str)] = &[
    (
        "access-control-allow-headers",
        "accept, content-type, authorization",
    ),
    (
        "access-control-allow-methods",
        "POST, GET, OPTIONS, PUT, DELETE",
    ),
];

fn not_found() -> HttpResponse {
    error(StatusCode::NOT_FOUND, "404 page not found")
}

/// The answer to a path at which nothing is served.
fn not_served(path: Path) -> HttpResponse {
    match path {
        Path::Clean(_) => not_found(),
        Path::Malformed => response(StatusCode::BAD_REQUEST, TEXT, "400 Bad Request"),
        Path::Redirect(path) => match HeaderValue::from_str(&path) {
            Ok(location) => {
                let mut response = empty(StatusCode::TEMPORARY_REDIRECT);
                response.headers_mut().insert(header::LOCATION, location);
                response
            }
            Err(_) => not_found(),
        },
    }
}

/// The error for any method but GET.
fn refuse_unless_get(request: &HttpRequest) -> Option<HttpResponse> {
    if request.method() == Method::GET {
        return None;
    }
    let mut refused = error(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
    refused
        .headers_mut()
        .insert(header::ALLOW, HeaderValue::from_static("GET"));
    Some(refused)
}

async fn client_path(services: &Arc<Services>, request: &HttpRequest, path: &str) -> HttpResponse {
    match path {
        "/version" => {
            refuse_unless_get(request).unwrap_or_else(|| versions::answer(&services.member))
        }
        "/debug/vars" => refuse_unless_get(request).unwrap_or_else(|| debug_vars(&services.member)),
        _ => metrics(services, request, path)
            .await
            .unwrap_or_else(not_found),
    }
}

/// Answers a request for metrics or health. Returns `None` for other paths.
async fn metrics(
    services: &Arc<Services>,
    request: &HttpRequest,
    path: &str,
) -> Option<HttpResponse> {
    if path == "/metrics" {
        return Some(response(
            StatusCode::OK,
            "text/plain; version=0.0.4; charset=utf-8; escaping=underscores",
            METRICS.render(&services.member, &services.limits.feature_gates),
        ));
    }
    let check = health::Check::at(path)?;
    Some(match refuse_unless_get(request) {
        None => check.run(services, request).await,
        Some(refused) => refused,
    })
}

fn debug_vars(member: &Handle) -> HttpResponse {
    let (consensus, replica) = member.status();
    let vars = serde_json::json!({
        "cmdline": std::env::args().collect::<Vec<_>>(),
        "raft.status": {
            "id": format!("{:x}", member.member_id()),
            "term": consensus.term,
            "commit": consensus.committed,
            "applied": replica.applied,
            "lead": format!("{:x}", consensus.leader),
        },
    });
    response(
        StatusCode::OK,
        "application/json; charset=utf-8",
        vars.to_string(),
    )
}
