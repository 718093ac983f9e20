//! Files with certificates, keys and revocation lists.

use crate::certificate::without_leading_zeros;
use crate::{Certificate, FileError};
use quorate_go::system;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use x509_parser::parse_x509_crl;

/// The reason in a [`FileError`] for a key that is not the certificate's.
pub const KEY_MISMATCH: &str = "tls: private key does not match public key";

/// A file's content, with its path for errors. It has no `Debug`, since it may be a private key.
#[derive(Clone, PartialEq, Eq)]
pub struct FileContent {
    pub path: PathBuf,
    pub bytes: Vec<u8>,
}

impl FileContent {
    pub fn read(path: &Path) -> Result<FileContent, FileError> {
        let path = path.to_owned();
        match std::fs::read(&path) {
            Ok(bytes) => Ok(FileContent { path, bytes }),
            Err(error) => Err(FileError {
                path,
                reason: system::text(&error),
            }),
        }
    }

    pub(crate) fn error(&self, reason: impl ToString) -> FileError {
        FileError {
            path: self.path.clone(),
            reason: reason.to_string(),
        }
    }

    /// The certificates in a PEM file: at least one.
    pub(crate) fn certificates(&self) -> Result<Vec<Certificate>, FileError> {
        let certificates: Option<Vec<_>> = CertificateDer::pem_slice_iter(&self.bytes)
            .map(|der| Certificate::parse(&der.ok()?))
            .collect();
        match certificates {
            None => Err(self.error("x509: malformed certificate")),
            Some(none) if none.is_empty() && self.private_key().is_ok() => Err(self.error(
                "tls: failed to find certificate PEM data in certificate input, but did find a private key; PEM inputs may have been switched",
            )),
            Some(none) if none.is_empty() => {
                Err(self.error("tls: failed to find any PEM data in certificate input"))
            }
            Some(certificates) => Ok(certificates),
        }
    }

    pub(crate) fn private_key(&self) -> Result<PrivateKeyDer<'static>, FileError> {
        PrivateKeyDer::from_pem_slice(&self.bytes)
            .map_err(|_| self.error("tls: failed to find an unencrypted private key in PEM format"))
    }
}

/// A certificate with its intermediates, and its private key.
#[derive(Debug)]
pub struct KeyPair {
    chain: Vec<Certificate>,
    pub(crate) certified: Arc<CertifiedKey>,
}

impl KeyPair {
    pub fn parse(certificate: &FileContent, key: &FileContent) -> Result<KeyPair, FileError> {
        let chain = certificate.certificates()?;
        let signer = any_supported_type(&key.private_key()?).map_err(|_| {
            key.error("tls: the private key is none of RSA (2048 to 8192 bits), ECDSA (P-256, P-384, P-521) and Ed25519")
        })?;
        if signer.public_key().as_deref() != Some(&chain[0].encoded.public_key[..]) {
            return Err(key.error(KEY_MISMATCH));
        }
        let encoded = chain.iter().map(|one| one.encoded.whole.clone().into());
        let certified = Arc::new(CertifiedKey::new(encoded.collect(), signer));
        Ok(KeyPair { chain, certified })
    }

    /// The key's own certificate, then the intermediates.
    pub fn chain(&self) -> &[Certificate] {
        &self.chain
    }
}

/// Serial numbers of revoked certificates. As in etcd, the list's issuer, signature and dates do not count: the
/// operator has put the file there.
#[derive(Debug)]
pub struct RevocationList(BTreeSet<Vec<u8>>);

impl RevocationList {
    /// Reads a list in DER, or any number of them in PEM.
    pub fn parse(file: &FileContent) -> Result<RevocationList, FileError> {
        let malformed = || file.error("x509: malformed crl");
        let lists: Result<Vec<_>, _> =
            CertificateRevocationListDer::pem_slice_iter(&file.bytes).collect();
        let mut lists = lists.map_err(|_| malformed())?;
        if lists.is_empty() {
            lists.push(file.bytes.clone().into());
        }
        let mut serials = BTreeSet::new();
        for list in &lists {
            let (_, list) = parse_x509_crl(list).map_err(|_| malformed())?;
            let revoked = list.iter_revoked_certificates();
            serials.extend(revoked.map(|entry| without_leading_zeros(entry.raw_serial()).to_vec()));
        }
        Ok(RevocationList(serials))
    }

    pub(crate) fn has(&self, certificate: &Certificate) -> bool {
        self.0.contains(&certificate.encoded.serial)
    }
}
