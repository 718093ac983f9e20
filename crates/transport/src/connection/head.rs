//! What a request's head asks for, and the refusals of heads that no call has. Order and texts are
//! grpc-go's.

use crate::call::parse_timeout;
use crate::message::Encoding;
use crate::responder::stopped;
use crate::round::Round;
use crate::service::{Lookup, MethodId, MethodKind, Service};
use crate::status::{Code, Status};
use http::{HeaderMap, Method, StatusCode, Uri, request};
use std::time::Instant;

/// What a gRPC request's headers say.
pub(super) struct Asked {
    pub method: MethodId,
    pub kind: MethodKind,
    pub encoding: Encoding,
    pub deadline: Option<Instant>,
}

/// What a request asks for: a call, or (`None`) something else than gRPC. An error is the
/// answer, with its HTTP status. Order and texts are grpc-go's.
pub(super) fn read(
    parts: &request::Parts,
    round: &Round,
    draining: bool,
    arrived: Instant,
) -> Result<Option<Asked>, (StatusCode, Status)> {
    let content_type = parts.headers.get(http::header::CONTENT_TYPE);
    let content_type = content_type.map_or(&b""[..], |value| value.as_bytes());
    if !is_grpc(content_type) {
        if round.limits.plain_http2 {
            return Ok(None);
        }
        let text = String::from_utf8_lossy(content_type);
        let status = Status::new(
            Code::InvalidArgument,
            format!("invalid gRPC request content-type {text:?}"),
        );
        return Err((StatusCode::UNSUPPORTED_MEDIA_TYPE, status));
    }
    let deadline =
        deadline(&parts.headers, arrived).map_err(|status| (StatusCode::BAD_REQUEST, status))?;
    if !has_authority(&parts.uri, &parts.headers) {
        let status = Status::new(Code::Internal, "no host or :authority header present");
        return Err((StatusCode::BAD_REQUEST, status));
    }
    if parts.method != Method::POST {
        let text = format!(
            "Received a HEADERS frame with :method {:?} which should be POST",
            parts.method.as_str()
        );
        return Err((
            StatusCode::METHOD_NOT_ALLOWED,
            Status::new(Code::Internal, text),
        ));
    }
    let (method, kind) =
        lookup(&*round.service, parts.uri.path()).map_err(|status| (StatusCode::OK, status))?;
    if draining && kind != MethodKind::Unary {
        return Err((StatusCode::OK, stopped()));
    }
    if deadline.is_some_and(|deadline| deadline <= round.now) {
        // The request has waited too long for the client to take its other answers.
        return Err((StatusCode::OK, Status::deadline_exceeded()));
    }
    let encoding = parts
        .headers
        .get("grpc-encoding")
        .map(|value| value.to_str().unwrap_or("?"));
    let encoding = Encoding::parse(encoding).map_err(|status| (StatusCode::OK, status))?;
    Ok(Some(Asked {
        method,
        kind,
        encoding,
        deadline,
    }))
}

fn lookup(service: &dyn Service, path: &str) -> Result<(MethodId, MethodKind), Status> {
    let text = match service.method(path) {
        Lookup::Method(method, kind) => return Ok((method, kind)),
        unknown => {
            let names = path
                .strip_prefix('/')
                .and_then(|names| names.rsplit_once('/'));
            match (names, unknown) {
                (None, _) => format!("malformed method name: {path:?}"),
                (Some((service, method)), Lookup::UnknownMethod) => {
                    format!("unknown method {method} for service {service}")
                }
                (Some((service, _)), _) => format!("unknown service {service}"),
            }
        }
    };
    Err(Status::new(Code::Unimplemented, text))
}

/// Bytes that a request holds while it is open, its place in HTTP/2's tables included.
pub(super) fn held_by<T>(request: &http::Request<T>) -> usize {
    const REQUEST_BYTES: usize = 512;
    const FIELD_BYTES: usize = 96;
    let headers = request.headers().iter();
    let fields = headers.map(|(name, value)| name.as_str().len() + value.len() + FIELD_BYTES);
    let uri = request.uri();
    let pseudo_headers = [
        Some(request.method().as_str()),
        uri.scheme_str(),
        uri.authority().map(|authority| authority.as_str()),
        uri.path_and_query().map(|path| path.as_str()),
    ];
    let pseudo_headers = pseudo_headers.into_iter().flatten().map(str::len);
    REQUEST_BYTES + pseudo_headers.sum::<usize>() + fields.sum::<usize>()
}

/// Gives a request that is kept a path and an authority of its own: HTTP/2 shares the buffer that it has read
/// them into.
pub(super) fn copy_uri(request: &mut request::Parts) {
    const VALID: &str = "it was parsed before";
    let mut parts = std::mem::take(&mut request.uri).into_parts();
    let authority = parts.authority.map(|text| text.as_str().parse());
    parts.authority = authority.map(|copy| copy.expect(VALID));
    let path = parts.path_and_query.map(|text| text.as_str().parse());
    parts.path_and_query = path.map(|copy| copy.expect(VALID));
    let scheme = parts.scheme.map(|text| text.as_str().parse());
    parts.scheme = scheme.map(|copy| copy.expect(VALID));
    request.uri = Uri::from_parts(parts).expect(VALID);
}

/// `application/grpc`, alone or with a subtype.
fn is_grpc(content_type: &[u8]) -> bool {
    match content_type.strip_prefix(b"application/grpc") {
        Some(rest) => matches!(rest.first(), None | Some(b'+' | b';')),
        None => false,
    }
}

fn has_authority(uri: &Uri, headers: &HeaderMap) -> bool {
    uri.authority().is_some() || headers.contains_key(http::header::HOST)
}

fn deadline(headers: &HeaderMap, arrived: Instant) -> Result<Option<Instant>, Status> {
    let Some(timeout) = headers.get("grpc-timeout") else {
        return Ok(None);
    };
    let timeout = parse_timeout(timeout.to_str().unwrap_or("?"))?;
    // Beyond the clock's range there is no deadline.
    Ok(arrived.checked_add(timeout))
}
