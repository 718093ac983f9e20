//! TLS with keys and certificates from files, which are read again for each new connection.

use crate::options::Tls;
use crate::{Error, Result};
use quorate_tls::rustls::ClientConfig;
use quorate_tls::{FileContent, FileError, KeyPair, Policy, Protocol, Roots, Verifier};
use std::sync::Arc;

/// The configuration for the handshake of a new connection, and the verifier that can explain its failure.
/// `protocol` is the name for ALPN.
pub(crate) fn configuration(
    tls: &Tls,
    protocol: &[u8],
) -> Result<(Arc<ClientConfig>, Arc<Verifier>)> {
    let unusable = |error: FileError| Error::Tls {
        file: error.path.display().to_string(),
        reason: error.reason,
    };
    let verifier = Verifier::new(roots(tls).map_err(unusable)?.map(Policy::trusting));
    let own = key_pair(tls).map_err(unusable)?;
    let configuration = Protocol::default().client(own.as_ref(), verifier.clone(), &[protocol]);
    Ok((configuration, verifier))
}

/// The roots that a server's certificate must lead to; `None` if every certificate is accepted.
fn roots(tls: &Tls) -> std::result::Result<Option<Arc<Roots>>, FileError> {
    Ok(match &tls.ca_file {
        _ if tls.insecure_skip_verify => None,
        Some(path) => Some(Arc::new(Roots::parse(&FileContent::read(path)?)?)),
        None => Some(Roots::of_system()),
    })
}

fn key_pair(tls: &Tls) -> std::result::Result<Option<KeyPair>, FileError> {
    match (&tls.cert_file, &tls.key_file) {
        (None, None) => Ok(None),
        (Some(certificate), Some(key)) => {
            KeyPair::parse(&FileContent::read(certificate)?, &FileContent::read(key)?).map(Some)
        }
        (Some(path), None) | (None, Some(path)) => Err(FileError {
            path: path.clone(),
            reason: "certificate and key come together or not at all".to_owned(),
        }),
    }
}
