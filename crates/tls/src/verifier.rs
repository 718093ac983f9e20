//! Applies a policy in one handshake, and keeps the certificate and the reason of a refusal, which rustls does not.

use crate::error::BAD_CERTIFICATE;
use crate::protocol::signature_algorithms;
use crate::roots::{Role, is_signature_of};
use crate::{Certificate, Policy, Refusal, error_text};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::verify_tls13_signature_with_raw_key;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

type SignatureVerdict = Result<HandshakeSignatureValid, Error>;

#[derive(Debug)]
pub struct Verifier {
    policy: Option<Policy>,
    shown: OnceLock<Certificate>,
    refusal: OnceLock<Refusal>,
}

impl Verifier {
    /// Without a policy, a server asks for no certificate, and a client accepts every certificate.
    pub fn new(policy: Option<Policy>) -> Arc<Verifier> {
        Arc::new(Verifier {
            policy,
            shown: OnceLock::new(),
            refusal: OnceLock::new(),
        })
    }

    /// The certificate that the other side has shown. It proves nothing unless the handshake has succeeded.
    pub fn shown(&self) -> Option<&Certificate> {
        self.shown.get()
    }

    /// The text for the error with which the handshake has failed.
    pub fn explain(&self, error: &io::Error) -> String {
        self.refusal
            .get()
            .map_or_else(|| error_text(error), Refusal::in_handshake)
    }

    /// Checks the certificates of the server `host`, or without a host those of a client.
    fn check(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: Option<&str>,
        now: UnixTime,
    ) -> Result<(), &Refusal> {
        let Some(policy) = &self.policy else {
            return Ok(());
        };
        let parse = |der: &CertificateDer<'_>| Certificate::parse(der).ok_or(Refusal::Malformed);
        let check = || {
            let leaf = parse(leaf)?;
            self.shown.get_or_init(|| leaf.clone());
            let intermediates: Vec<_> =
                intermediates.iter().map(parse).collect::<Result<_, _>>()?;
            let role = match host {
                Some(host) if !leaf.is_valid_for(host) => {
                    return Err(Refusal::wrong_host(&leaf, host));
                }
                Some(_) => Role::Server,
                None => Role::Client,
            };
            policy.check(
                &leaf,
                &intermediates,
                role,
                Duration::from_secs(now.as_secs()),
            )
        };
        check().map_err(|refusal| self.refusal.get_or_init(|| refusal))
    }
}

// rustls' own functions for these signatures refuse certificates of version 1.
fn verify_tls12(message: &[u8], signer: &[u8], signed: &DigitallySignedStruct) -> SignatureVerdict {
    let signer = Certificate::parse(signer).ok_or(BAD_CERTIFICATE)?;
    let of_scheme = signature_algorithms()
        .mapping
        .iter()
        .filter(|(scheme, _)| *scheme == signed.scheme);
    let algorithms = of_scheme.flat_map(|(_, algorithms)| *algorithms);
    match is_signature_of(&signer, algorithms, message, signed.signature()) {
        true => Ok(HandshakeSignatureValid::assertion()),
        false => Err(CertificateError::BadSignature.into()),
    }
}

fn verify_tls13(message: &[u8], signer: &[u8], signed: &DigitallySignedStruct) -> SignatureVerdict {
    let key = Certificate::parse(signer)
        .ok_or(BAD_CERTIFICATE)?
        .encoded
        .public_key;
    verify_tls13_signature_with_raw_key(message, &key.into(), signed, signature_algorithms())
}

/// The methods that rustls' two traits have alike.
macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            signer: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> SignatureVerdict {
            verify_tls12(message, signer, signed)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            signer: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> SignatureVerdict {
            verify_tls13(message, signer, signed)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            signature_algorithms().supported_schemes()
        }
    };
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let checked = self.check(leaf, intermediates, Some(&host.to_str()), now);
        // Go's client has one alert for all refusals.
        checked.map_err(|_| BAD_CERTIFICATE)?;
        Ok(ServerCertVerified::assertion())
    }

    verify_signatures!();
}

impl ClientCertVerifier for Verifier {
    fn offer_client_auth(&self) -> bool {
        self.policy.is_some()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.policy
            .as_ref()
            .map_or(&[], |policy| &policy.roots.subjects)
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let checked = self.check(leaf, intermediates, None, now);
        checked.map_err(Refusal::alert_to_client)?;
        Ok(ClientCertVerified::assertion())
    }

    verify_signatures!();
}
