//! The certificates, keys, CAs and revocation list of one side, as its files have them now.
//!
//! The files are read before each handshake at a port, and once a second. They are parsed when their bytes have
//! changed; no time stamp is trusted.
//!
//! Invariants:
//! - A pair or a CA file that cannot be used is reported once, and the previous one stays in use.
//! - A revocation list that cannot be used refuses every certificate: the previous one may lack a revocation.

use super::expiry::{ExpiryWarnings, InUse};
use super::paced::Paced;
use super::settings::{PairPaths, Settings};
use super::{HANDSHAKE_TIME_MAX, Side, TlsError, metrics};
use crate::transport::Socket;
use arc_swap::ArcSwap;
use quorate_go::time;
use quorate_tls::rustls::ServerConfig;
use quorate_tls::rustls::pki_types::ServerName;
use quorate_tls::{
    Certificate, FileContent, FileError, KeyPair, Policy, RevocationList, Roots, Verifier,
};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::thread;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

const READ_INTERVAL: Duration = Duration::from_secs(1);

/// The default has no files: it shows no certificate, and trusts the system's CAs.
#[derive(Default)]
pub struct Credentials {
    settings: Settings,
    files: Mutex<Files>,
    /// A copy of what is in `files`, for threads that must not wait for a disk.
    current: ArcSwap<Current>,
}

#[derive(Default)]
struct Files {
    pair: Option<Watched<KeyPair>>,
    dialling_pair: Option<Watched<KeyPair>>,
    roots: Option<Watched<Roots>>,
    revoked: Option<Watched<RevocationList>>,
}

#[derive(Default)]
struct Current {
    pair: Option<Arc<KeyPair>>,
    dialling_pair: Option<Arc<KeyPair>>,
    roots: Option<Arc<Roots>>,
    revoked: Option<Result<Arc<RevocationList>, FileError>>,
    has_unusable_files: bool,
}

impl Credentials {
    /// Reads the files, and starts a thread that looks at them for as long as the credentials live.
    pub(super) fn start(settings: Settings) -> Result<Arc<Credentials>, TlsError> {
        let credentials = Arc::new(Credentials::read(settings)?);
        if !credentials.in_use().is_empty() {
            metrics::show(&credentials);
            let watched = Arc::downgrade(&credentials);
            thread::Builder::new()
                .name("tls-files".into())
                .spawn(move || watch(&watched))?;
        }
        Ok(credentials)
    }

    pub(super) fn read(settings: Settings) -> Result<Credentials, FileError> {
        let pair = |paths: &Option<PairPaths>| {
            Watched::read(paths.as_slice().as_flattened(), |files| {
                KeyPair::parse(&files[0], &files[1])
            })
        };
        let files = Files {
            pair: pair(&settings.pair)?,
            dialling_pair: pair(&settings.dialling_pair)?,
            roots: Watched::read(settings.ca_file.as_slice(), |files| Roots::parse(&files[0]))?,
            revoked: Watched::read(settings.crl_file.as_slice(), |files| {
                RevocationList::parse(&files[0])
            })?,
        };
        Ok(Credentials {
            settings,
            current: ArcSwap::from_pointee(files.current()),
            files: Mutex::new(files),
        })
    }

    pub(super) fn side(&self) -> Side {
        self.settings.side
    }

    /// Reads the files again. This waits for the disk.
    pub(super) fn refresh(&self) {
        const KEPT: &str = "cannot use the changed TLS files; keeping the previous ones";
        const REFUSING: &str =
            "cannot use the revocation list; refusing all certificates until it is mended";
        let mut files = self.files.lock().unwrap_or_else(PoisonError::into_inner);
        let side = self.side();
        let changed = [
            files.pair.as_mut().map(|pair| pair.refresh(side, KEPT)),
            files
                .dialling_pair
                .as_mut()
                .map(|pair| pair.refresh(side, KEPT)),
            files.roots.as_mut().map(|roots| roots.refresh(side, KEPT)),
            files
                .revoked
                .as_mut()
                .map(|list| list.refresh(side, REFUSING)),
        ];
        if changed.contains(&Some(true)) {
            self.current.store(Arc::new(files.current()));
        }
    }

    /// The configuration and the verifier for one handshake at a port. This waits for the disk.
    pub(super) fn for_accepting(&self) -> (Arc<ServerConfig>, Arc<Verifier>) {
        self.refresh();
        let (settings, current) = (&self.settings, self.current.load());
        let verifier = Verifier::new(settings.verifies_clients().then(|| Policy {
            roots: current.roots.clone().unwrap_or_else(Roots::of_system),
            allowed: settings.allowed.clone(),
            revoked: current.revoked.clone(),
        }));
        let protocols: &[&[u8]] = match settings.side {
            Side::Client => &[b"h2", b"http/1.1", b"http/1.0"],
            // Members speak HTTP/1.1, which is what holds when no protocol is chosen.
            Side::Peer => &[],
        };
        let pair = current
            .pair
            .as_ref()
            .expect("a side with handshakes has a certificate");
        (
            settings.protocol.server(pair, verifier.clone(), protocols),
            verifier,
        )
    }

    /// Makes the handshake of a connection to the member at `host`. An error is the text of the failure.
    pub async fn connect(&self, socket: Socket, host: &str) -> Result<Socket, String> {
        let (settings, current) = (&self.settings, self.current.load_full());
        let roots = match &current.roots {
            _ if settings.is_self_signed => None,
            Some(roots) => Some(roots.clone()),
            None => Some(
                spawn_blocking(Roots::of_system)
                    .await
                    .map_err(|error| error.to_string())?,
            ),
        };
        // As in etcd, the allowed names hold in both directions, and the revocation list only at the port.
        let verifier = Verifier::new(roots.map(|roots| Policy {
            allowed: settings.allowed.clone(),
            ..Policy::trusting(roots)
        }));
        let pair = current.dialling_pair.as_deref().or(current.pair.as_deref());
        // If h2 were offered, etcd's peer port would choose it and then not speak it.
        let connector = TlsConnector::from(settings.protocol.client(pair, verifier.clone(), &[]));
        let name = ServerName::try_from(host.to_owned())
            .map_err(|error| format!("tls: {host}: {error}"))?;
        match timeout(
            HANDSHAKE_TIME_MAX,
            connector.connect(name, Paced::new(socket)),
        )
        .await
        {
            Ok(Ok(stream)) => Ok(Socket::Tls(Box::new(stream))),
            Ok(Err(error)) => Err(verifier.explain(&error)),
            Err(_) => Err("net/http: TLS handshake timeout".to_owned()),
        }
    }

    /// Whether a file has changed into something that cannot be used.
    pub(super) fn has_unusable_files(&self) -> bool {
        self.current.load().has_unusable_files
    }

    /// The certificates that this member shows, and those of its CA file.
    pub(super) fn in_use(&self) -> Vec<InUse> {
        let (settings, current) = (&self.settings, self.current.load());
        let mut all = Vec::new();
        let mut add = |path: &PathBuf, certificates: &[Certificate]| {
            all.extend(
                certificates
                    .iter()
                    .map(|certificate| InUse::new(path, certificate)),
            );
        };
        for pair in [
            (&settings.pair, &current.pair),
            (&settings.dialling_pair, &current.dialling_pair),
        ] {
            if let (Some([path, _]), Some(pair)) = pair {
                add(path, pair.chain());
            }
        }
        if let (Some(path), Some(roots)) = (&settings.ca_file, &current.roots) {
            add(path, roots.certificates());
        }
        InUse::distinct(all)
    }
}

fn watch(credentials: &Weak<Credentials>) {
    let mut warnings = ExpiryWarnings::default();
    while let Some(credentials) = credentials.upgrade() {
        credentials.refresh();
        warnings.log(credentials.side(), credentials.in_use(), time::now());
        thread::sleep(READ_INTERVAL);
    }
}

impl Files {
    fn current(&self) -> Current {
        fn value<T>(watched: &Option<Watched<T>>) -> Option<Arc<T>> {
            Some(watched.as_ref()?.value.clone())
        }
        fn error<T>(watched: &Option<Watched<T>>) -> Option<&FileError> {
            watched.as_ref()?.error.as_ref()
        }
        let errors = [
            error(&self.pair),
            error(&self.dialling_pair),
            error(&self.roots),
            error(&self.revoked),
        ];
        Current {
            pair: value(&self.pair),
            dialling_pair: value(&self.dialling_pair),
            roots: value(&self.roots),
            revoked: match error(&self.revoked) {
                Some(error) => Some(Err(error.clone())),
                None => value(&self.revoked).map(Ok),
            },
            has_unusable_files: errors.iter().any(Option::is_some),
        }
    }
}

type Parse<T> = fn(&[FileContent]) -> Result<T, FileError>;

/// A value that is parsed from files.
struct Watched<T> {
    paths: Vec<PathBuf>,
    parse: Parse<T>,
    last_read: Result<Vec<FileContent>, FileError>,
    /// The last value that could be parsed.
    value: Arc<T>,
    /// Why `last_read` gave no value.
    error: Option<FileError>,
}

impl<T> Watched<T> {
    /// `None` if there are no paths.
    fn read(paths: &[PathBuf], parse: Parse<T>) -> Result<Option<Watched<T>>, FileError> {
        if paths.is_empty() {
            return Ok(None);
        }
        let files = read_all(paths)?;
        Ok(Some(Watched {
            paths: paths.to_vec(),
            parse,
            value: Arc::new(parse(&files)?),
            last_read: Ok(files),
            error: None,
        }))
    }

    /// Returns whether the files have changed. `warning` is logged if they cannot be used now.
    fn refresh(&mut self, side: Side, warning: &str) -> bool {
        let read = read_all(&self.paths);
        if read == self.last_read {
            return false;
        }
        let file = self.paths[0].display();
        match read.as_deref().map_err(Clone::clone).and_then(self.parse) {
            Ok(value) => {
                tracing::info!("side" = side.name(), "file" = %file, "using the changed TLS files");
                (self.value, self.error) = (Arc::new(value), None);
            }
            Err(error) => {
                tracing::warn!("side" = side.name(), "file" = %file, "error" = %error, "{warning}");
                self.error = Some(error);
            }
        }
        self.last_read = read;
        true
    }
}

fn read_all(paths: &[PathBuf]) -> Result<Vec<FileContent>, FileError> {
    paths.iter().map(|path| FileContent::read(path)).collect()
}
