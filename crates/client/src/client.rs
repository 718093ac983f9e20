//! The client of a cluster, and gRPC's kinds of calls: unary, server streaming and bidirectional
//! streaming.

use crate::balancer::{AskedMembers, Balancer};
use crate::codec;
use crate::connection::{Connection, Dialer};
use crate::contender::ContenderKeys;
use crate::namespace::Namespace;
use crate::options::Options;
use crate::ordering::{NewestRevision, OrderedRead};
use crate::response_stream::ResponseStream;
use crate::retry::{Jitter, Repeat, Resend, RetryContext, resend, wait_before};
use crate::task::task_result;
use crate::token::{Token, TokenLookup, TokenRequest, Tokens};
use crate::{Error, Result};
use bytes::Bytes;
use http::uri::PathAndQuery;
use prost::Message;
use quorate_api::Method;
use quorate_api::error::Code;
use quorate_api::etcdserverpb::{AuthenticateRequest, AuthenticateResponse};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio_stream::{Stream, StreamExt};
use tonic::Request;
use tonic::client::Grpc;
use tonic::metadata::MetadataValue;

/// The API version that every request names in its metadata, as etcd's own client does.
const API_VERSION: &str = "3.7";

/// How long a member may take to respond to the first Authenticate request.
const AUTHENTICATE_TIMEOUT: Duration = Duration::from_secs(5);

/// Longer time limits are not sent to the server, because gRPC's header has no room for all of
/// them.
const GRPC_TIMEOUT_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

/// A client of a cluster, or of one of its members; clones share the connections.
///
/// Calls are spread over the endpoints that are connected. A call that has failed is sent again, as
/// often as [`Options::retry`] allows, if that is safe:
/// - a call that only reads, or that may be processed twice, if no member was able to respond;
/// - a write, only if no member has processed it;
/// - any call, with a new token, if the server refused the old one.
#[derive(Clone, Debug)]
pub struct Client {
    shared: Arc<Shared>,
    require_leader: bool,
    /// How long a call may take, with all its attempts.
    time_limit: Option<Duration>,
    /// The prefix of all its keys.
    pub(crate) namespace: Namespace,
    /// Set by [`Client::ordered`].
    newest_revision: Option<NewestRevision>,
}

/// The state that a client and its clones share.
#[derive(Debug)]
struct Shared {
    balancer: Balancer,
    options: Arc<Options>,
    jitter: Arc<Jitter>,
    tokens: Tokens,
    contender_keys: ContenderKeys,
}

impl Client {
    /// A client of these endpoints, each written as `host:port`, `http://…`, `https://…`,
    /// `unix://path` or `unixs://path`. Connections are made when a call first needs them, by tasks
    /// of the Tokio runtime that runs the call.
    pub fn new(endpoints: &[&str], options: &Options) -> Result<Client> {
        let options = Arc::new(options.clone());
        let tokens = Tokens::new(options.credentials.clone());
        Client::with(endpoints, options, tokens)
    }

    fn with(endpoints: &[&str], options: Arc<Options>, tokens: Tokens) -> Result<Client> {
        let dialers = dialers(endpoints, &options)?;
        let jitter = Arc::new(Jitter::new(options.retry.seed));
        Ok(Client {
            require_leader: options.require_leader,
            time_limit: options.request_timeout,
            namespace: Namespace::default(),
            newest_revision: None,
            shared: Arc::new(Shared {
                balancer: Balancer::new(dialers, jitter.clone()),
                options,
                jitter,
                tokens,
                contender_keys: ContenderKeys::default(),
            }),
        })
    }

    /// A client of a single endpoint, with this client's options and token: for calls that concern
    /// one member (status, hash, defragmentation, a transfer of leadership). When its token is
    /// refused it authenticates at that endpoint, and this client's token stays as it is.
    pub fn endpoint(&self, endpoint: &str) -> Result<Client> {
        let shared = &self.shared;
        let single = Client::with(&[endpoint], shared.options.clone(), shared.tokens.fork())?;
        Ok(Client {
            shared: single.shared,
            ..self.clone()
        })
    }

    /// Returns a client whose calls and streams fail while the member that serves them has no
    /// leader.
    pub fn require_leader(&self) -> Client {
        Client {
            require_leader: true,
            ..self.clone()
        }
    }

    /// Returns a client whose unary calls take at most `limit` in place of
    /// [`Options::request_timeout`], and then fail with [`Error::Deadline`]. The server is sent the
    /// limit, so that it stops working on the call as well. Streams have no limit.
    pub fn with_timeout(&self, limit: Duration) -> Client {
        Client {
            time_limit: Some(limit),
            ..self.clone()
        }
    }

    /// Returns a client that puts `prefix`, behind this client's own, before the keys of all
    /// requests, and removes it from the keys of the responses. This holds for [`Client::range`],
    /// [`Client::range_stream`], [`Client::put`], [`Client::delete_range`], [`Client::txn`],
    /// [`Client::watcher`], [`Client::lease_time_to_live`], and for what is built on them.
    /// [`Client::call`] and [`Client::watch`] send requests as they are.
    pub fn namespace(&self, prefix: impl AsRef<[u8]>) -> Client {
        Client {
            namespace: self.namespace.within(prefix.as_ref()),
            ..self.clone()
        }
    }

    /// Returns a client whose reads and transactions never see an older revision than an earlier
    /// one of them. When a response is older, the request is sent again, to other members, and
    /// fails with [`Error::NotFresh`] if none has a response that is new enough. Clones of the
    /// returned client share the newest revision that they have seen.
    pub fn ordered(&self) -> Client {
        Client {
            newest_revision: Some(NewestRevision::default()),
            ..self.clone()
        }
    }

    /// The endpoints in use, as the caller wrote them.
    pub fn endpoints(&self) -> Vec<String> {
        self.shared.balancer.endpoints()
    }

    /// Replaces the endpoints, for all clones. An endpoint that was in use before keeps its
    /// connection; calls and streams on the other connections go on until they end.
    pub fn set_endpoints(&self, endpoints: &[&str]) -> Result<()> {
        let dialers = dialers(endpoints, &self.shared.options)?;
        self.shared.balancer.replace(dialers);
        Ok(())
    }

    /// Why endpoints cannot be reached, in one text; `None` if no endpoint has failed.
    pub fn unreachable(&self) -> Option<String> {
        self.shared.balancer.unreachable()
    }

    /// The options that [`Client::new`] was given.
    pub fn options(&self) -> &Options {
        &self.shared.options
    }

    /// Authenticates now, if the client has a password and no token yet, so that wrong credentials
    /// are found before the first call.
    pub async fn sign_in(&self) -> Result<()> {
        let token = self.token(None);
        self.within_time_limit(Method::AuthAuthenticate, token)
            .await?;
        Ok(())
    }

    /// Requests a new token, if the client has a password.
    pub async fn refresh_token(&self) -> Result<()> {
        let renewed = async {
            let token = self.token(None).await?;
            self.token(Some(&token)).await
        };
        self.within_time_limit(Method::AuthAuthenticate, renewed)
            .await?;
        Ok(())
    }

    /// A unary call: one request, one response.
    pub async fn call<Q, A>(&self, method: Method, request: Q) -> Result<A>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let request = self.encode_within_limit(method, &request)?;
        let response = self.call_with_retries(method, request);
        self.within_time_limit(method, response).await
    }

    /// Runs `work`, which is a call or a part of one, within the client's time limit.
    async fn within_time_limit<T>(
        &self,
        method: Method,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        match self.time_limit {
            Some(limit) => with_deadline(limit, method, work).await,
            None => work.await,
        }
    }

    /// A server streaming call: one request, a stream of responses. Returns when the server has
    /// sent its response headers.
    pub async fn server_streaming<Q, A>(
        &self,
        method: Method,
        request: Q,
    ) -> Result<ResponseStream<A>>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let request = self.encode_within_limit(method, &request)?;
        let mut attempts = Attempts::new(self, method);
        let mut token = self.token(None).await?;
        loop {
            let (mut grpc, connection) = self.connection(method, None).await?;
            let sent = self.request(&token, request.clone());
            let responses = grpc
                .server_streaming(sent, path(method), codec::ResponseCodec::new())
                .await;
            let error = match responses {
                Ok(response) => {
                    return Ok(ResponseStream::new(
                        method,
                        response.into_inner(),
                        connection,
                        self,
                    ));
                }
                Err(status) => Error::from_status(method.path(), &status),
            };
            if attempts.next(error).await? == Resend::WithNewToken {
                token = self.token(Some(&token)).await?;
            }
        }
    }

    /// A bidirectional streaming call. Returns when the server has sent its response headers, which
    /// it may do only after the first request. A call that has failed is not sent again.
    pub async fn bidirectional_streaming<Q, A, S>(
        &self,
        method: Method,
        requests: S,
    ) -> Result<ResponseStream<A>>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
        S: Stream<Item = Q> + Send + 'static,
    {
        let token = self.token(None).await?;
        self.bidirectional_streaming_with(&token, method, requests, None)
            .await
    }

    /// Like [`Client::bidirectional_streaming`], with this token, and at a member that is not in
    /// `asked` if such a one is connected.
    pub(crate) async fn bidirectional_streaming_with<Q, A, S>(
        &self,
        token: &Token,
        method: Method,
        requests: S,
        asked: Option<&AskedMembers>,
    ) -> Result<ResponseStream<A>>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
        S: Stream<Item = Q> + Send + 'static,
    {
        let (mut grpc, connection) = self.connection(method, asked).await?;
        let requests = requests.map(|request| Bytes::from(request.encode_to_vec()));
        grpc.streaming(
            self.request(token, requests),
            path(method),
            codec::ResponseCodec::new(),
        )
        .await
        .map(|response| ResponseStream::new(method, response.into_inner(), connection, self))
        .map_err(|status| Error::from_status(method.path(), &status))
    }

    pub(crate) fn begin_read(&self) -> OrderedRead {
        OrderedRead::begin(self.newest_revision.as_ref(), self.shared.balancer.len())
    }

    pub(crate) fn time_limit(&self) -> Option<Duration> {
        self.time_limit
    }

    /// Connects to any endpoint with this client's options.
    pub(crate) fn dialer(&self, endpoint: &str) -> Result<Dialer> {
        Dialer::new(endpoint, &self.shared.options)
    }

    pub(crate) fn jitter(&self) -> &Jitter {
        &self.shared.jitter
    }

    pub(crate) fn contender_keys(&self) -> &ContenderKeys {
        &self.shared.contender_keys
    }

    pub(crate) fn has_password(&self) -> bool {
        self.shared.tokens.has_password()
    }

    pub(crate) fn has_fixed_token(&self) -> bool {
        self.shared.tokens.has_fixed_token()
    }

    /// Sends the request until a member responds, the error is final, or the attempts are used up.
    async fn call_with_retries<A>(&self, method: Method, request: Bytes) -> Result<A>
    where
        A: Message + Default + 'static,
    {
        let mut attempts = Attempts::new(self, method);
        let mut token = self.token(None).await?;
        loop {
            let attempt = self.attempt(method, &token, request.clone(), None).await;
            let error = match attempt {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            if attempts.next(error).await? == Resend::WithNewToken {
                token = self.token(Some(&token)).await?;
            }
        }
    }

    /// Sends the request once; with `limit`, a member that has not responded by then is given up.
    async fn attempt<A>(
        &self,
        method: Method,
        token: &Token,
        request: Bytes,
        limit: Option<Duration>,
    ) -> Result<A>
    where
        A: Message + Default + 'static,
    {
        let (mut grpc, _connection) = self.connection(method, None).await?;
        let mut request = self.request(token, request);
        let timeout = limit.or(self.time_limit);
        if let Some(timeout) = timeout.filter(|timeout| *timeout < GRPC_TIMEOUT_MAX) {
            request.set_timeout(timeout);
        }
        let response = async {
            grpc.unary(request, path(method), codec::ResponseCodec::new())
                .await
                .map(tonic::Response::into_inner)
                .map_err(|status| Error::from_status(method.path(), &status))
        };
        match limit {
            Some(limit) => with_deadline(limit, method, response).await,
            None => response.await,
        }
    }

    /// The token to call with. If `refused` is the newest token, a new one is requested.
    pub(crate) async fn token(&self, refused: Option<&Token>) -> Result<Token> {
        let token_request = match self.shared.tokens.get(refused).await {
            TokenLookup::Found(token) => return Ok(token),
            TokenLookup::Missing(token_request) => token_request,
        };
        // Other calls wait for the same token. So a task requests it, which goes on while this
        // future is not polled.
        let client = self.clone();
        let authenticated = async move { client.authenticate(token_request).await };
        let mut task = JoinSet::new();
        task.spawn(authenticated);
        match task.join_next().await.and_then(task_result) {
            Some(token) => token,
            None => Err(Error::Connection {
                method: Method::AuthAuthenticate.path(),
                unsent: true,
                reason: "the runtime has ended".to_owned(),
            }),
        }
    }

    async fn authenticate(&self, token_request: TokenRequest) -> Result<Token> {
        let method = Method::AuthAuthenticate;
        let request = AuthenticateRequest {
            name: token_request.user.clone(),
            password: token_request.password.clone(),
        };
        let request = self.encode_within_limit(method, &request)?;
        let mut attempts = Attempts::new(self, method);
        attempts.context.has_password = false;
        loop {
            // Other calls wait for this token, so a member that hangs must be given up. A member
            // may only be slow, so each further attempt has twice the time.
            let limit = Some(AUTHENTICATE_TIMEOUT * 2u32.pow(attempts.made.min(6)));
            let response: Result<AuthenticateResponse> = self
                .attempt(method, &Token::none(), request.clone(), limit)
                .await;
            match response {
                Ok(response) => return token_request.store(Ok(response.token)),
                Err(error) => match attempts.next(error).await {
                    Ok(_) => {}
                    Err(error) => return token_request.store(Err(error)),
                },
            }
        }
    }

    /// A connection that can take a request, to a member that is not in `asked` if such a one is
    /// connected.
    async fn connection(
        &self,
        method: Method,
        asked: Option<&AskedMembers>,
    ) -> Result<(Grpc<Connection>, Connection)> {
        let wait = self.shared.options.wait_for_ready;
        loop {
            let connection = self
                .shared
                .balancer
                .pick(method.path(), wait, asked)
                .await?;
            let mut grpc = Grpc::with_origin(connection.clone(), connection.origin())
                .max_decoding_message_size(self.shared.options.response_bytes_max);
            // The connection may have closed since it was chosen. Then another endpoint is chosen,
            // or this one is connecting again.
            if grpc.ready().await.is_ok() {
                return Ok((grpc, connection));
            }
        }
    }

    /// Encodes the request of a unary or server streaming call, unless it is larger than the options allow.
    fn encode_within_limit(&self, method: Method, request: &impl Message) -> Result<Bytes> {
        let (length, most) = (request.encoded_len(), self.shared.options.request_bytes_max);
        if length > most {
            return Err(Error::Status {
                method: method.path(),
                code: Code::ResourceExhausted as i32,
                text: format!("trying to send message larger than max ({length} vs. {most})"),
            });
        }
        Ok(request.encode_to_vec().into())
    }

    /// A gRPC request with the headers that etcd's client sends, among them the token.
    fn request<T>(&self, token: &Token, body: T) -> Request<T> {
        let mut request = Request::new(body);
        let metadata = request.metadata_mut();
        metadata.insert(
            "client-api-version",
            MetadataValue::from_static(API_VERSION),
        );
        if self.require_leader {
            metadata.insert("hasleader", MetadataValue::from_static("true"));
        }
        // The cluster issues no token that cannot stand in a header, so the call is sent without
        // it.
        if let Some(token) = &token.value
            && let Ok(value) = token.parse()
        {
            metadata.insert("token", value);
        }
        request
    }
}

/// The attempts of one call.
struct Attempts<'a> {
    client: &'a Client,
    repeat: Repeat,
    context: RetryContext,
    made: u32,
}

impl Attempts<'_> {
    fn new(client: &Client, method: Method) -> Attempts<'_> {
        let shared = &client.shared;
        Attempts {
            client,
            repeat: Repeat::of(method),
            context: RetryContext {
                endpoints: shared.balancer.len(),
                has_password: shared.tokens.has_password(),
                has_fixed_token: shared.tokens.has_fixed_token(),
            },
            made: 0,
        }
    }

    /// Waits until the next attempt is due, and returns how to send it; returns `error` if it is
    /// final or the attempts are used up.
    async fn next(&mut self, error: Error) -> Result<Resend> {
        let shared = &self.client.shared;
        let retry = &shared.options.retry;
        self.made += 1;
        let resend = resend(&error, self.repeat, self.context);
        let Some(resend) = resend.filter(|_| self.made < retry.attempts_max) else {
            return Err(error);
        };
        let wait = wait_before(self.made, self.context.endpoints, retry, &shared.jitter);
        tokio::time::sleep(wait).await;
        Ok(resend)
    }
}

fn dialers(endpoints: &[&str], options: &Arc<Options>) -> Result<Vec<Dialer>> {
    if endpoints.is_empty() {
        return Err(Error::NoEndpoint);
    }
    endpoints
        .iter()
        .map(|text| Dialer::new(text, options))
        .collect()
}

/// Runs `work`; returns [`Error::Deadline`] if it takes longer than `limit`.
async fn with_deadline<T>(
    limit: Duration,
    method: Method,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let late = Error::Deadline {
        method: method.path(),
    };
    tokio::time::timeout(limit, work).await.unwrap_or(Err(late))
}

fn path(method: Method) -> PathAndQuery {
    PathAndQuery::from_static(method.path())
}

#[cfg(test)]
mod tests;
