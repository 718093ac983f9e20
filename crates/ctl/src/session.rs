//! Connects a command to the cluster, as the global flags say.

use crate::cli::Globals;
use crate::failure::Failure;
use crate::print::{Output, Printer};
use crate::{discovery, terminal};
use prost::Message;
use quorate_cli::Invocation;
use quorate_cli::exit::{self, Exit};
use quorate_client::api::Method;
use quorate_client::{Client, Credentials, Error, Options, Tls};
use std::fs::File;
use std::future::Future;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// A command's client and printer.
#[derive(Clone, Debug)]
pub struct Session {
    /// A client of all endpoints.
    pub client: Client,
    pub printer: Printer,
    /// The values of the global flags.
    pub globals: Globals,
    /// When the command's time limit has passed.
    deadline: Instant,
}

/// Everything that is needed to connect. Wrong flags are found while this is made.
#[derive(Clone, Debug)]
pub struct SessionConfig {
    /// The values of the global flags.
    pub globals: Globals,
    pub printer: Printer,
    /// The endpoints of `--endpoints`, or those that the domain's SRV records name.
    pub endpoints: Vec<String>,
    options: Options,
}

impl SessionConfig {
    /// Reads the flags and variables, and asks for the password if it is missing.
    pub async fn from_flags(invocation: &Invocation) -> Result<SessionConfig, Exit> {
        let globals = Globals::resolve(&invocation.path, &invocation.flags)?;
        let endpoints = discovery::endpoints(&globals).await?;
        let credentials = credentials(&globals)?;
        let printer = globals.printer()?;
        let mut options = options(&globals)?;
        options.credentials = credentials;
        Ok(SessionConfig {
            globals,
            printer,
            endpoints,
            options,
        })
    }

    /// Connects to these endpoints.
    pub async fn connect(&self, endpoints: &[String]) -> Result<Session, Exit> {
        let client = connected(endpoints, &self.options, self.globals.dial_timeout).await?;
        Ok(self.session(client))
    }

    /// A session for this command. Its time limit begins now.
    fn session(&self, client: Client) -> Session {
        Session {
            client,
            printer: self.printer,
            globals: self.globals.clone(),
            deadline: Instant::now() + self.globals.command_timeout,
        }
    }
}

impl Session {
    /// Connects to all endpoints.
    pub async fn open(invocation: &Invocation) -> Result<Session, Exit> {
        let config = SessionConfig::from_flags(invocation).await?;
        config.connect(&config.endpoints).await
    }

    /// Makes a call within the command's time limit.
    pub async fn call<Q, A>(&self, method: Method, request: Q) -> Result<A, Failure>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let left = self.deadline.saturating_duration_since(Instant::now());
        let client = self.client.with_timeout(left);
        self.within_time_limit(client.call(method, request)).await
    }

    /// Does `work`, which uses the client, within the command's time limit.
    pub async fn within_time_limit<T>(
        &self,
        work: impl Future<Output = quorate_client::Result<T>>,
    ) -> Result<T, Failure> {
        match timeout_at(self.deadline, work).await {
            Ok(result) => result.map_err(Failure::from),
            Err(_) => Err(Failure::Deadline),
        }
    }

    pub fn print(&self, output: &Output) -> Result<(), Exit> {
        self.printer.print(output)
    }
}

/// A client of these endpoints. If it has a password, it has authenticated.
pub async fn connected(
    endpoints: &[String],
    options: &Options,
    limit: Duration,
) -> Result<Client, Exit> {
    let texts: Vec<&str> = endpoints.iter().map(String::as_str).collect();
    let client = Client::new(&texts, options).map_err(|error| unusable(error, options))?;
    let refused = |failure: Failure| Exit::new(exit::BAD_CONNECTION, failure);
    match tokio::time::timeout(limit, client.sign_in()).await {
        Ok(result) => result.map_err(|error| refused(Failure::from(error)))?,
        Err(_) => return Err(refused(Failure::Deadline)),
    }
    Ok(client)
}

/// The error for endpoints or files that cannot be used.
fn unusable(error: Error, options: &Options) -> Exit {
    let ca_file = options.tls.as_ref().and_then(|tls| tls.ca_file.as_ref());
    match &error {
        // etcdctl tries to connect to such endpoints until its time limit has passed. Here the
        // error comes at once.
        Error::Endpoint { .. } => Exit::error(error),
        Error::Tls { file, .. } if ca_file.is_some_and(|ca| ca.as_os_str() == file.as_str()) => {
            Exit::error(error)
        }
        Error::Tls { reason, .. } if reason == quorate_tls::KEY_MISMATCH => {
            Exit::bad_arguments(reason)
        }
        Error::Tls { .. } => Exit::bad_arguments(error),
        _ => Exit::new(exit::BAD_CONNECTION, Failure::from(error)),
    }
}

/// The token or the user of the global flags.
fn credentials(globals: &Globals) -> Result<Option<Credentials>, Exit> {
    if !globals.token.is_empty() {
        return Ok(Some(Credentials::Token(globals.token.clone())));
    }
    user(&globals.user, &globals.password, "Password: ")
}

/// A user with its password. If the password is missing, the program asks for it.
pub fn user(user: &str, password: &str, prompt: &str) -> Result<Option<Credentials>, Exit> {
    if user.is_empty() {
        return Ok(None);
    }
    let (user, password) = match (password, user.split_once(':')) {
        ("", Some((user, password))) => (user, password.to_owned()),
        ("", None) => (user, terminal::ask_password(prompt).map_err(Exit::error)?),
        (password, _) => (user, password.to_owned()),
    };
    // Without a name or a password, etcdctl does not authenticate.
    Ok(
        (!user.is_empty() && !password.is_empty()).then(|| Credentials::Password {
            user: user.to_owned(),
            password,
        }),
    )
}

/// The client's options for the global flags.
pub fn options(globals: &Globals) -> Result<Options, Exit> {
    let server_name = match globals.insecure_discovery {
        true => String::new(),
        false => globals.discovery_domain.clone(),
    };
    let files = TlsFiles {
        ca: &globals.ca_file,
        cert: &globals.cert_file,
        key: &globals.key_file,
    };
    let tls = tls(
        &files,
        &server_name,
        globals.insecure_transport,
        globals.insecure_skip_verify,
    )?;
    connection(globals, tls)
}

/// The client's options for the global flags, but with these TLS files.
pub fn connection(globals: &Globals, tls: Option<Tls>) -> Result<Options, Exit> {
    let (send, receive) = (globals.request_bytes_max, globals.response_bytes_max);
    if receive > 0 && send > receive {
        return Err(Exit::new(
            exit::BAD_CONNECTION,
            format_args!(
                "gRPC message recv limit ({receive} bytes) must be greater than send limit ({send} bytes)"
            ),
        ));
    }
    let bytes = |limit: i64, default: usize| match usize::try_from(limit) {
        Ok(limit) if limit > 0 => limit,
        _ => default,
    };
    let defaults = Options::default();
    let keepalive = globals.keepalive_time;
    Ok(Options {
        connect_timeout: match globals.dial_timeout {
            Duration::ZERO => defaults.connect_timeout,
            limit => limit,
        },
        // Servers close connections that are pinged more often.
        keepalive_time: (!keepalive.is_zero()).then(|| keepalive.max(KEEPALIVE_MIN)),
        keepalive_timeout: globals.keepalive_timeout,
        tls,
        request_bytes_max: bytes(send, defaults.request_bytes_max),
        response_bytes_max: bytes(receive, defaults.response_bytes_max),
        ..defaults
    })
}

const KEEPALIVE_MIN: Duration = Duration::from_secs(10);

/// The files with keys and certificates; a name is empty if there is no such file.
pub struct TlsFiles<'a> {
    pub ca: &'a str,
    pub cert: &'a str,
    pub key: &'a str,
}

/// The TLS configuration; `None` if no flag asks for TLS. Files that cannot be read are found here,
/// before the client connects.
pub fn tls(
    files: &TlsFiles<'_>,
    server_name: &str,
    insecure_transport: bool,
    insecure_skip_verify: bool,
) -> Result<Option<Tls>, Exit> {
    let (cert, key) = (files.cert, files.key);
    if cert.is_empty() != key.is_empty() {
        return Err(Exit::bad_arguments(format_args!(
            "KeyFile and CertFile must both be present[key: {key}, cert: {cert}]"
        )));
    }
    for file in [files.cert, files.key, files.ca] {
        if !file.is_empty() {
            File::open(file).map_err(|error| {
                Exit::bad_arguments(format_args!(
                    "open {file}: {}",
                    quorate_go::system::text(&error)
                ))
            })?;
        }
    }
    let is_configured = !cert.is_empty() || !files.ca.is_empty() || !server_name.is_empty();
    if !is_configured && insecure_transport && !insecure_skip_verify {
        return Ok(None);
    }
    let given = |text: &str| (!text.is_empty()).then(|| text.into());
    Ok(Some(Tls {
        ca_file: given(files.ca),
        cert_file: given(cert),
        key_file: given(key),
        server_name: (!server_name.is_empty()).then(|| server_name.to_owned()),
        insecure_skip_verify,
    }))
}
