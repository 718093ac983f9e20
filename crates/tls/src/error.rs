//! Why a file cannot be used, a certificate is refused or a handshake fails.
//!
//! The texts are those of Go and etcd where they have one, since operators search for them.

use crate::Certificate;
use quorate_go::{system, time};
use rustls::{AlertDescription, CertificateError, InvalidMessage, PeerIncompatible};
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {reason}", path.display())]
pub struct FileError {
    pub path: PathBuf,
    pub reason: String,
}

/// Why the other side's certificate is not accepted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("x509: malformed certificate")]
    Malformed,
    #[error("x509: certificate signed by unknown authority")]
    UnknownAuthority,
    /// The time `now` lies beyond `bound`, which is the beginning or the end of a certificate of the chain.
    #[error(
        "x509: certificate has expired or is not yet valid: current time {} is {} {}",
        time::seconds(*now),
        if now < bound { "before" } else { "after" },
        time::seconds(*bound)
    )]
    Expired { now: Duration, bound: Duration },
    #[error("x509: certificate specifies an incompatible key usage")]
    WrongUsage,
    /// The certificate is for another host, or its chain breaks another rule.
    #[error("x509: {0}")]
    Invalid(String),
    /// The certificate has none of the allowed names.
    #[error("client certificate authentication failed")]
    NotAllowed,
    #[error("transport: certificate serial {0} revoked")]
    Revoked(String),
    #[error("cannot read the revocation list: {0}")]
    NoRevocationList(FileError),
}

impl Refusal {
    /// The refusal of a certificate that is not valid for `host`.
    pub fn wrong_host(certificate: &Certificate, host: &str) -> Refusal {
        let is_address = host.parse::<IpAddr>().is_ok();
        let names: Vec<String> = match is_address {
            true => certificate
                .ip_addresses
                .iter()
                .map(IpAddr::to_string)
                .collect(),
            false => certificate.dns_names.clone(),
        };
        Refusal::Invalid(if !names.is_empty() {
            format!("certificate is valid for {}, not {host}", names.join(", "))
        } else if is_address {
            format!("cannot validate certificate for {host} because it doesn't contain any IP SANs")
        } else {
            format!("certificate is not valid for any names, but wanted to match {host}")
        })
    }

    /// An error for which rustls sends the alert that Go's server sends.
    pub(crate) fn alert_to_client(&self) -> CertificateError {
        match self {
            Refusal::UnknownAuthority => CertificateError::UnknownIssuer,
            Refusal::Expired { .. } => CertificateError::Expired,
            _ => BAD_CERTIFICATE,
        }
    }

    /// The text of the handshake's failure.
    pub(crate) fn in_handshake(&self) -> String {
        match self {
            Refusal::NotAllowed | Refusal::Revoked(_) | Refusal::NoRevocationList(_) => {
                self.to_string()
            }
            _ => format!("tls: failed to verify certificate: {self}"),
        }
    }
}

/// An error for which rustls sends the alert `bad_certificate`.
pub(crate) const BAD_CERTIFICATE: CertificateError = CertificateError::BadEncoding;

/// The text of an error of a connection with TLS.
pub fn error_text(error: &io::Error) -> String {
    let Some(error) = error.get_ref().and_then(|inner| inner.downcast_ref()) else {
        return match error.kind() {
            io::ErrorKind::UnexpectedEof => "EOF".to_owned(),
            _ => system::text(error),
        };
    };
    let text = match error {
        rustls::Error::AlertReceived(alert) => {
            return format!("remote error: tls: {}", alert_text(*alert));
        }
        rustls::Error::NoCertificatesPresented => "client didn't provide a certificate",
        rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "first record does not look like a TLS handshake"
        }
        rustls::Error::PeerIncompatible(PeerIncompatible::NoCipherSuitesInCommon) => {
            "no cipher suite supported by both client and server"
        }
        rustls::Error::PeerIncompatible(
            PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled
            // Versions before TLS 1.2 do not have this extension.
| PeerIncompatible::SignatureAlgorithmsExtensionRequired
| PeerIncompatible::SupportedVersionsExtensionRequired,
        ) => "client offered only unsupported versions",
        other => &other.to_string(),
    };
    format!("tls: {text}")
}

/// The text of an error and of its causes.
pub fn error_chain(error: &(dyn std::error::Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(error) = source {
        // In TLS 1.3, the refusal of a client's certificate comes in place of the first response.
        let behind = error
            .downcast_ref()
            .map_or_else(|| error.to_string(), error_text);
        if !text.contains(&behind) {
            text.push_str(": ");
            text.push_str(&behind);
        }
        source = error.source();
    }
    text
}

fn alert_text(alert: AlertDescription) -> String {
    let text = match alert {
        AlertDescription::BadCertificate => "bad certificate",
        AlertDescription::BadRecordMac => "bad record MAC",
        AlertDescription::CertificateExpired => "expired certificate",
        AlertDescription::CertificateRequired => "certificate required",
        AlertDescription::CertificateRevoked => "revoked certificate",
        AlertDescription::CertificateUnknown => "unknown certificate",
        AlertDescription::DecryptError => "error decrypting message",
        AlertDescription::HandshakeFailure => "handshake failure",
        AlertDescription::InternalError => "internal error",
        AlertDescription::ProtocolVersion => "protocol version not supported",
        AlertDescription::UnknownCA => "unknown certificate authority",
        other => return format!("{other:?}"),
    };
    text.to_owned()
}
