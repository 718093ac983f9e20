//! Trusted certificates, and whether a chain leads to one of them.
//!
//! webpki builds and verifies chains. The rules here are added, so that the verdict is Go's:
//! - A trusted certificate is accepted as it is, whoever has signed it.
//! - A root or an intermediate vouches for others only if it may sign certificates, within its own dates and usages.
//! - A certificate of version 1, or one that is marked as a CA, is accepted if a root has signed it. The usual
//!   commands of `openssl` make both kinds, and webpki takes neither. The same holds for critical policies.

use crate::protocol::signature_algorithms;
use crate::{Certificate, FileContent, FileError, Refusal};
use rustls::DistinguishedName;
use rustls::pki_types::{
    CertificateDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use webpki::{
    EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeIdIter, RawPublicKeyEntity, VerifiedPath,
};

/// Intermediates that are tried, and those with the same subject among them. The number of possible chains grows
/// exponentially with the latter.
pub(crate) const INTERMEDIATES_MAX: usize = 12;
pub(crate) const SAME_SUBJECT_MAX: usize = 2;

/// Bytes of the roots' names that are sent to clients. A message of the handshake has room for 64 KiB.
pub(crate) const SUBJECTS_BYTES_MAX: usize = 32 << 10;

/// The side of a connection that shows a certificate.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Role {
    Server,
    Client,
}

#[derive(Debug)]
pub struct Roots {
    certificates: Vec<Certificate>,
    /// Sent to clients, which choose their certificate by them. Without any, a client may send whichever it has.
    pub(crate) subjects: Vec<DistinguishedName>,
}

impl Roots {
    pub fn parse(file: &FileContent) -> Result<Roots, FileError> {
        let certificates = file.certificates()?;
        let subjects = certificates.iter().map(|root| &root.encoded.subject);
        let subjects = match subjects.clone().map(Vec::len).sum::<usize>() <= SUBJECTS_BYTES_MAX {
            true => subjects.map(|subject| subject.clone().into()).collect(),
            false => Vec::new(),
        };
        Ok(Roots {
            certificates,
            subjects,
        })
    }

    /// The roots that the operating system trusts. They are read at the first call.
    pub fn of_system() -> Arc<Roots> {
        static ROOTS: LazyLock<Arc<Roots>> = LazyLock::new(|| {
            let found = rustls_native_certs::load_native_certs().certs;
            Arc::new(Roots {
                certificates: found
                    .iter()
                    .filter_map(|der| Certificate::parse(der))
                    .collect(),
                subjects: Vec::new(),
            })
        });
        ROOTS.clone()
    }

    pub fn certificates(&self) -> &[Certificate] {
        &self.certificates
    }

    pub(crate) fn verify(
        &self,
        leaf: &Certificate,
        intermediates: &[Certificate],
        role: Role,
        now: Duration,
    ) -> Result<(), Refusal> {
        check_alone(leaf, role, now)?;
        if self
            .certificates
            .iter()
            .any(|root| root.encoded.whole == leaf.encoded.whole)
        {
            return Ok(());
        }
        let shown = || [leaf].into_iter().chain(intermediates);
        // If no chain is found, an issuer that was left out is the likely reason.
        let mut left_out = Refusal::UnknownAuthority;
        let mut vouches = |issuer: &&Certificate| {
            issuer.may_sign_certificates
                && shown().any(|issued| issued.encoded.issuer == issuer.encoded.subject)
                && check_alone(issuer, role, now)
                    .map_err(|refusal| left_out = refusal)
                    .is_ok()
        };
        let roots: Vec<_> = self.certificates.iter().filter(&mut vouches).collect();
        let intermediates = bounded(intermediates.iter().filter(&mut vouches));
        match find_chain(leaf, &intermediates, &roots, now) {
            Ok(()) => Ok(()),
            Err(
                webpki::Error::UnsupportedCertVersion
                | webpki::Error::CaUsedAsEndEntity
                | webpki::Error::UnsupportedCriticalExtension,
            ) => {
                let has_issued =
                    |root: &&Certificate| !root.has_name_constraints && has_signed(root, leaf);
                roots.iter().any(has_issued).then_some(()).ok_or(left_out)
            }
            Err(
                webpki::Error::UnknownIssuer
                | webpki::Error::InvalidSignatureForPublicKey
                | webpki::Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_),
            ) => Err(left_out),
            Err(webpki::Error::UnsupportedSignatureAlgorithmContext(_)) => Err(Refusal::Invalid(
                "cannot verify signature: insecure or unknown algorithm".to_owned(),
            )),
            Err(other) => Err(Refusal::Invalid(format!(
                "invalid chain of certificates: {other}"
            ))),
        }
    }
}

/// Checks what must hold for each certificate of a chain.
fn check_alone(certificate: &Certificate, role: Role, now: Duration) -> Result<(), Refusal> {
    if now < certificate.not_before {
        return Err(Refusal::Expired {
            now,
            bound: certificate.not_before,
        });
    }
    if now > certificate.not_after {
        return Err(Refusal::Expired {
            now,
            bound: certificate.not_after,
        });
    }
    if certificate.has_unknown_critical_extension {
        return Err(Refusal::Invalid("unhandled critical extension".to_owned()));
    }
    match role {
        Role::Server if certificate.excludes_servers => Err(Refusal::WrongUsage),
        Role::Client if certificate.excludes_clients => Err(Refusal::WrongUsage),
        _ => Ok(()),
    }
}

/// The intermediates that are tried.
fn bounded<'a>(intermediates: impl Iterator<Item = &'a Certificate>) -> Vec<&'a Certificate> {
    let mut tried: Vec<&Certificate> = Vec::new();
    for next in intermediates.take(INTERMEDIATES_MAX) {
        let alike = tried
            .iter()
            .filter(|other| other.encoded.subject == next.encoded.subject);
        if alike.count() < SAME_SUBJECT_MAX {
            tried.push(next);
        }
    }
    tried
}

fn find_chain(
    leaf: &Certificate,
    intermediates: &[&Certificate],
    roots: &[&Certificate],
    now: Duration,
) -> Result<(), webpki::Error> {
    /// [`check_alone`] has checked the usages.
    struct AnyUsage;
    impl ExtendedKeyUsageValidator for AnyUsage {
        fn validate(&self, _: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
            Ok(())
        }
    }
    fn der<'a>(certificate: &&'a Certificate) -> CertificateDer<'a> {
        CertificateDer::from(&certificate.encoded.whole[..])
    }
    let intermediates: Vec<_> = intermediates.iter().map(der).collect();
    let encoded_roots: Vec<_> = roots.iter().map(der).collect();
    let anchors: Vec<_> = encoded_roots
        .iter()
        .map(webpki::anchor_from_trusted_cert)
        .collect::<Result<_, _>>()?;
    let (algorithms, now) = (signature_algorithms().all, UnixTime::since_unix_epoch(now));
    // webpki checks this for intermediates only.
    let check_length = |path: &VerifiedPath<'_>| {
        let length = path.intermediate_certificates().count();
        let mut ends = anchors
            .iter()
            .zip(roots)
            .filter(|(anchor, _)| *anchor == path.anchor());
        match ends.any(|(_, root)| {
            root.intermediates_max
                .is_none_or(|most| length <= most as usize)
        }) {
            true => Ok(()),
            false => Err(webpki::Error::PathLenConstraintViolated),
        }
    };
    EndEntityCert::try_from(&der(&leaf))?
        .verify_for_usage(
            algorithms,
            &anchors,
            &intermediates,
            now,
            AnyUsage,
            None,
            Some(&check_length),
        )
        .map(drop)
}

fn has_signed(issuer: &Certificate, issued: &Certificate) -> bool {
    let issued = &issued.encoded;
    // An algorithm's identifier begins with its OID, behind a byte each for type and length.
    let named = signature_algorithms()
        .all
        .iter()
        .filter(|algorithm| algorithm.signature_alg_id()[2..].starts_with(&issued.signature_oid));
    issued.issuer == issuer.encoded.subject
        && is_signature_of(issuer, named, &issued.signed, &issued.signature)
}

/// Whether the key of `signer` has signed the message with one of these algorithms.
pub(crate) fn is_signature_of<'a>(
    signer: &Certificate,
    mut algorithms: impl Iterator<Item = &'a &'a dyn SignatureVerificationAlgorithm>,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = SubjectPublicKeyInfoDer::from(&signer.encoded.public_key[..]);
    RawPublicKeyEntity::try_from(&key).is_ok_and(|key| {
        algorithms.any(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok())
    })
}
