//! Plain HTTP requests to a member: `/metrics`, `/health`, `/readyz`, `/version`.
//!
//! Each request has an HTTP/1.1 connection of its own, since some members accept only RPCs over
//! HTTP/2.

use crate::connection::Dialer;
use crate::{Client, Error, Result};
use bytes::Bytes;
use http::header::HOST;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use quorate_tls::error_chain;
use tokio::time::timeout;

/// The name of HTTP/1.1 in TLS's protocol negotiation (ALPN).
const ALPN_HTTP1: &[u8] = b"http/1.1";

/// The largest response body that is accepted, in bytes; a member's metrics have some hundred
/// thousand.
const BODY_BYTES_MAX: usize = 16 << 20;

impl Client {
    /// Requests `path` (such as `/metrics`) from the member at `endpoint`, which need not be one of
    /// this client's endpoints, and returns the HTTP status and the body. The request is sent once,
    /// with the client's time limit and TLS files.
    pub async fn http_get(&self, endpoint: &str, path: &str) -> Result<(StatusCode, Bytes)> {
        let dialer = self.dialer(endpoint)?;
        let fetched = fetch(&dialer, path);
        let response = match self.time_limit() {
            Some(limit) => timeout(limit, fetched)
                .await
                .unwrap_or_else(|_| Err(format!("no answer within {limit:?}"))),
            None => fetched.await,
        };
        response.map_err(|reason| Error::Http {
            url: format!(
                "{}{path}",
                dialer.origin().to_string().trim_end_matches('/')
            ),
            reason,
        })
    }
}

/// Sends the request on a new connection, and returns the status and the body.
async fn fetch(dialer: &Dialer, path: &str) -> std::result::Result<(StatusCode, Bytes), String> {
    let limit = dialer.connect_timeout();
    let stream = match timeout(limit, dialer.open(ALPN_HTTP1)).await {
        Ok(opened) => opened?,
        Err(_) => return Err(format!("no connection within {limit:?}")),
    };
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream))
        .await
        .map_err(|error| error_chain(&error))?;
    let host = dialer.origin().authority().map_or("", |host| host.as_str());
    let request = Request::get(path)
        .header(HOST, host)
        .body(Empty::<Bytes>::new())
        .map_err(|error| error.to_string())?;
    let response = async {
        let response = sender
            .send_request(request)
            .await
            .map_err(|error| error_chain(&error))?;
        let status = response.status();
        let body = Limited::new(response.into_body(), BODY_BYTES_MAX);
        let whole = body.collect().await.map_err(|error| error_chain(&*error))?;
        Ok((status, whole.to_bytes()))
    };
    tokio::pin!(response, connection);
    tokio::select! {
        received = &mut response => received,
        // If the server closes the connection after its response, the connection ends first, and
        // `response` has the result. An error of the connection says more than that of the request.
        ended = &mut connection => {
            response.await.map_err(|failed| ended.err().map_or(failed, |error| error_chain(&error)))
        }
    }
}
