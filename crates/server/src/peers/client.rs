//! Requests to other members, over HTTP/1.1.
//!
//! A connection is kept for a while after its answer, for the next request to the same URL.
//! Invariants:
//! - No request is sent again once a byte of it was written. It may have arrived, and it may be a
//!   client's write on its way to the leader, which would take effect twice. (Go's HTTP client, which
//!   etcd uses, repeats no such request either.)
//! - Requests under way, the time for each and the bytes of its answer are bounded.

use super::dial::{Connection, Connector, DialError, Unanswered};
use crate::task::Task;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use quorate_go::url::Url;
use quorate_tls::error_chain;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;

/// A connection that was idle for longer is not used again: the other end closes it after five seconds.
const IDLE_MAX: Duration = Duration::from_secs(3);

/// Limits of a client.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// How long connecting may take.
    pub dial_timeout: Duration,
    /// How long a member may take nothing of what is written to it.
    pub write_timeout: Duration,
    /// Bytes of an answer's body.
    pub answer_bytes_max: usize,
    /// Requests that may be under way.
    pub requests_max: usize,
}

/// Sends requests to members. Cheap to clone; may be used from any thread and any runtime.
#[derive(Clone)]
pub struct Client(Arc<Inner>);

struct Inner {
    runtime: Handle,
    connector: Connector,
    limits: Limits,
    requests: Semaphore,
    /// The last one used is the last one here.
    idle: Mutex<Vec<Connection<Full<Bytes>>>>,
}

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// There is no connection to the member.
    #[error(transparent)]
    Dial(#[from] DialError),
    /// The connection broke, or what came was no HTTP.
    #[error("{0}")]
    Broken(String),
    /// The answer did not come in time.
    #[error("i/o timeout")]
    Timeout,
    /// The answer has more bytes than this.
    #[error("the answer is longer than {0} bytes")]
    TooLong(usize),
    /// Too many requests wait for answers.
    #[error("too many requests to other members are under way")]
    Busy,
    /// The client's runtime has ended.
    #[error("etcdserver: server stopped")]
    Stopped,
}

impl From<hyper::Error> for ClientError {
    fn from(error: hyper::Error) -> ClientError {
        ClientError::Broken(error_chain(&error))
    }
}

impl Client {
    /// A client whose connections belong to this runtime.
    pub fn new(runtime: Handle, connector: Connector, limits: Limits) -> Client {
        Client(Arc::new(Inner {
            runtime,
            connector,
            requests: Semaphore::new(limits.requests_max),
            limits,
            idle: Mutex::default(),
        }))
    }

    /// Sends a request, whose URI is a path, to the member at `url`. An answer of any status is an
    /// answer. Dropping the future ends the request.
    pub async fn send(
        &self,
        url: &Url,
        request: Request<Bytes>,
        within: Duration,
    ) -> Result<Response<Bytes>, ClientError> {
        let (inner, url) = (self.0.clone(), url.clone());
        let (sender, answer) = oneshot::channel();
        let _task = Task::spawn_on(&self.0.runtime, async move {
            let exchange = timeout(within, inner.exchange(&url, request.map(Full::new)));
            let outcome = exchange.await.unwrap_or(Err(ClientError::Timeout));
            let _unheard = sender.send(outcome);
        });
        answer.await.unwrap_or(Err(ClientError::Stopped))
    }
}

impl Inner {
    async fn exchange(
        &self,
        url: &Url,
        mut request: Request<Full<Bytes>>,
    ) -> Result<Response<Bytes>, ClientError> {
        let _turn = self.requests.try_acquire().map_err(|_| ClientError::Busy)?;
        while let Some(mut connection) = self.take_idle(url) {
            match connection.try_send(request).await {
                Ok(response) => return self.read(response, connection).await,
                // The member had closed the connection before.
                Err(Unanswered {
                    unwritten: Some(again),
                    ..
                }) => request = again,
                Err(unanswered) => return Err(unanswered.error.into()),
            }
        }
        let limits = &self.limits;
        let mut connection = Connection::open(
            &self.connector,
            url,
            limits.dial_timeout,
            limits.write_timeout,
        )
        .await?;
        let response = connection.send(request).await?;
        self.read(response, connection).await
    }

    /// Reads an answer to its end, and keeps the connection.
    async fn read(
        &self,
        response: Response<Incoming>,
        connection: Connection<Full<Bytes>>,
    ) -> Result<Response<Bytes>, ClientError> {
        let most = self.limits.answer_bytes_max;
        let (head, body) = response.into_parts();
        let body = Limited::new(body, most).collect().await;
        let body = body.map_err(|error| match error.is::<LengthLimitError>() {
            true => ClientError::TooLong(most),
            false => ClientError::Broken(error_chain(error.as_ref())),
        })?;
        self.idle().push(connection);
        Ok(Response::from_parts(head, body.to_bytes()))
    }

    fn take_idle(&self, url: &Url) -> Option<Connection<Full<Bytes>>> {
        let mut idle = self.idle();
        idle.retain(|connection| connection.used.elapsed() < IDLE_MAX);
        let place = idle.iter().rposition(|connection| connection.url == *url);
        Some(idle.remove(place?))
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Connection<Full<Bytes>>>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
