//! Why a call can fail.

use crate::connection::RequestError;
use quorate_api::Error as Known;
use quorate_api::error::Code;

/// Why a call has failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An endpoint cannot be used.
    #[error("{endpoint} is not an endpoint: {reason}")]
    Endpoint {
        /// The endpoint, as the caller wrote it.
        endpoint: String,
        /// Why it cannot be used.
        reason: String,
    },
    /// A file with a key or certificates cannot be used.
    #[error("{file}: {reason}")]
    Tls {
        /// The file's path.
        file: String,
        /// Why it cannot be used.
        reason: String,
    },
    /// A plain HTTP request failed (see [`crate::Client::http_get`]).
    #[error("{url}: {reason}")]
    Http {
        /// The URL of the request.
        url: String,
        /// The error with all its causes.
        reason: String,
    },
    /// No endpoint was given.
    #[error("no endpoint given")]
    NoEndpoint,
    /// The client could not connect, or the connection broke.
    #[error("{method}: no connection: {reason}")]
    Connection {
        /// The path of the gRPC method.
        method: &'static str,
        /// Whether it is certain that no server has processed the request.
        unsent: bool,
        /// The error with all its causes.
        reason: String,
    },
    /// The server returned one of etcd's own errors.
    #[error("{}", .0.text())]
    Known(Known),
    /// The server returned another gRPC status.
    #[error("{method}: {code}: {text}")]
    Status {
        /// The path of the gRPC method.
        method: &'static str,
        /// The number of the gRPC code.
        code: i32,
        /// The status message.
        text: String,
    },
    /// There was no response within [`crate::Options::request_timeout`] or the limit of
    /// [`crate::Client::with_timeout`]. A write may have been processed.
    /// [`crate::Client::unreachable`] may say why.
    #[error("context deadline exceeded")]
    Deadline {
        /// The path of the gRPC method.
        method: &'static str,
    },
    /// The revision at which a watch was to begin is compacted.
    #[error("{}", Known::Compacted.text())]
    Compacted {
        /// The oldest revision at which a watch can begin.
        compact_revision: i64,
    },
    /// The server has canceled a watch.
    #[error("the watch was canceled: {reason}")]
    WatchCanceled {
        /// The server's reason.
        reason: String,
    },
    /// All members' responses were older than an earlier read (see [`crate::Client::ordered`]).
    #[error("no endpoint has the revision that was read before")]
    NotFresh,
    /// The session's lease was lost, and all locks and leaderships of the session with it.
    #[error("the session has ended")]
    SessionEnded,
    /// This client is no longer the leader of the election.
    #[error("not the leader of the election")]
    NotElected,
    /// A response lacks something that etcd always sends.
    #[error("{method}: the answer lacks {what}")]
    Malformed {
        /// The path of the gRPC method.
        method: &'static str,
        /// What the response lacks.
        what: &'static str,
    },
    /// A stream ended while another response was due.
    #[error("{method}: the stream ended early")]
    Ended {
        /// The path of the gRPC method.
        method: &'static str,
    },
}

impl Error {
    /// Whether the cluster could not be reached or was not available, so that another attempt may
    /// succeed. A write may have been processed all the same.
    pub fn is_transient(&self) -> bool {
        match self {
            Error::Known(known) => known.code() == Code::Unavailable,
            Error::Status { code, .. } => *code == Code::Unavailable as i32,
            Error::Connection { .. } | Error::Deadline { .. } => true,
            _ => false,
        }
    }
    /// Whether the server refused the token, so that a new token may help.
    pub(crate) fn refuses_token(&self) -> bool {
        matches!(
            self,
            Error::Known(Known::InvalidAuthToken | Known::AuthOldRevision | Known::UserEmpty)
        )
    }

    /// The error of a gRPC status: [`Error::Known`] if its code and text are in etcd's table.
    pub(crate) fn from_status(method: &'static str, status: &tonic::Status) -> Error {
        let code = i32::from(status.code());
        if let Some((found, limit)) = too_large(status) {
            return Error::Status {
                method,
                code: Code::ResourceExhausted as i32,
                text: format!("grpc: received message larger than max ({found} vs. {limit})"),
            };
        }
        // A proxy closes streams like this that were idle for long.
        if status.message().contains(WITHOUT_STATUS) {
            return Error::Ended { method };
        }
        if let Some(known) = find_known(code, status.message()) {
            return Error::Known(known);
        }
        let transport = std::error::Error::source(status);
        match transport {
            Some(source) => Error::Connection {
                method,
                unsent: source
                    .downcast_ref::<RequestError>()
                    .is_some_and(|broken| broken.unsent),
                reason: quorate_tls::error_chain(source),
            },
            None => Error::Status {
                method,
                code,
                text: status.message().to_owned(),
            },
        }
    }
}

/// tonic's text for a stream that ended without a status.
const WITHOUT_STATUS: &str = "missing grpc-status trailer";

/// The length and the limit, if tonic refused a response for its length. Its text for that is not
/// the one that users of gRPC know.
fn too_large(status: &tonic::Status) -> Option<(u64, u64)> {
    let text = status.message();
    let rest = text.strip_prefix("Error, decoded message length too large: found ")?;
    let (found, rest) = rest.split_once(" bytes, the limit is: ")?;
    let limit = rest.strip_suffix(" bytes")?;
    Some((found.parse().ok()?, limit.parse().ok()?))
}

/// The error in etcd's table with this code and text.
fn find_known(code: i32, text: &str) -> Option<Known> {
    Known::ALL
        .iter()
        .copied()
        .find(|known| known.code() as i32 == code && known.text() == text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_of_the_table_is_known() {
        for &known in Known::ALL {
            let status =
                tonic::Status::new(tonic::Code::from_i32(known.code() as i32), known.text());
            match Error::from_status("/a/b", &status) {
                Error::Known(found) => assert_eq!(found, known),
                other => panic!("{known:?} became {other:?}"),
            }
        }
    }

    #[test]
    fn a_known_text_under_another_code_is_no_known_error() {
        let status = tonic::Status::new(tonic::Code::DataLoss, Known::EmptyKey.text());
        let error = Error::from_status("/a/b", &status);
        assert!(matches!(error, Error::Status { code: 15, .. }), "{error:?}");
    }

    #[test]
    fn a_status_with_a_cause_is_a_connection_error() {
        let cause = std::io::Error::other("reset by peer");
        let status = tonic::Status::from_error(Box::new(cause));
        let error = Error::from_status("/a/b", &status);
        assert!(
            matches!(&error, Error::Connection { reason, .. } if reason.contains("reset by peer")),
            "{error:?}"
        );
    }
}
