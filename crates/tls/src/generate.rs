//! Makes keys and certificates: a CA, certificates that it signs, and those of etcd's `--auto-tls`.
//!
//! Nothing is written to files here.

use crate::{Certificate, FileContent, FileError, KeyPair};
use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::signature::{ECDSA_P521_SHA512_ASN1_SIGNING, EcdsaKeyPair};
use base64::prelude::{BASE64_STANDARD, Engine};
use quorate_go::time;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::KeyUsagePurpose::{CrlSign, DigitalSignature, KeyCertSign, KeyEncipherment};
use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer};
use rustls::pki_types::ServerName;
use std::time::Duration;

pub const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// A new certificate is valid from this long ago, since the clocks of machines differ.
const BACKDATED: Duration = Duration::from_secs(60 * 60);

/// The end of the year 9999, the last time that a certificate can name.
const LAST_TIME: Duration = Duration::from_secs(253_402_300_799);

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0:?} is neither a host name nor an IP address")]
    Host(String),
    #[error("the CA's certificate has expired at {}", time::seconds(*.0))]
    ExpiredCa(Duration),
    #[error(
        "cannot sign for a CA whose name has an attribute twice; use the tool that has made the CA"
    )]
    CaName,
    #[error("cannot generate a certificate: {0}")]
    Library(#[from] rcgen::Error),
}

/// A new certificate and its private key, in PEM.
pub struct Generated {
    pub certificate: String,
    pub key: String,
    /// Time since 1970.
    pub not_after: Duration,
}

/// When a certificate is valid, in times since 1970.
#[derive(Clone, Copy, Debug)]
pub struct Validity {
    now: Duration,
    not_after: Duration,
}

impl Validity {
    pub fn days_from(now: Duration, days: u64) -> Validity {
        let end = now
            .as_secs()
            .saturating_add(days.saturating_mul(DAY.as_secs()));
        Validity {
            now,
            not_after: Duration::from_secs(end).min(LAST_TIME),
        }
    }
}

/// A new CA with a key on P-256. It signs certificates of members and clients, and no other CAs.
pub fn ca(common_name: &str, validity: Validity) -> Result<Generated, Error> {
    let mut params = params(DnType::CommonName, common_name, &[], validity)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyCertSign, CrlSign];
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    Ok(generated(&params.self_signed(&key)?, &key, validity))
}

/// A certificate for these hosts that is signed by its own key, in the form that etcd generates.
pub fn self_signed(hosts: &[String], validity: Validity) -> Result<Generated, Error> {
    let mut params = params(DnType::OrganizationName, "etcd", hosts, validity)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![DigitalSignature, KeyEncipherment, CrlSign];
    params.extended_key_usages = vec![ServerAuth];
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P521_SHA512)?;
    let pair = EcdsaKeyPair::from_pkcs8(&ECDSA_P521_SHA512_ASN1_SIGNING, key.serialized_der());
    let sec1 = pair
        .expect("the key was made for this algorithm")
        .private_key()
        .as_der();
    Ok(Generated {
        key: pem(
            "EC PRIVATE KEY",
            sec1.expect("a new key can be encoded").as_ref(),
        ),
        ..generated(&params.self_signed(&key)?, &key, validity)
    })
}

/// A CA that signs new certificates. Their keys are on P-256, and they end no later than the CA's certificate.
pub struct Authority {
    issuer: Issuer<'static, rcgen::KeyPair>,
    /// The CA's certificate, then those above it.
    chain: Vec<Certificate>,
}

impl Authority {
    pub fn parse(certificate: &FileContent, key: &FileContent) -> Result<Authority, FileError> {
        let pair = KeyPair::parse(certificate, key)?;
        let own = &pair.chain()[0];
        if !own.may_sign_certificates {
            return Err(certificate.error("this is not the certificate of a CA"));
        }
        let signer =
            rcgen::KeyPair::try_from(&key.private_key()?).map_err(|error| key.error(error))?;
        let issuer = Issuer::from_ca_cert_der(&own.encoded.whole[..].into(), signer);
        Ok(Authority {
            issuer: issuer.map_err(|error| certificate.error(error))?,
            chain: pair.chain().to_vec(),
        })
    }

    /// A certificate for a client. With hosts it is also one for a server at these hosts, as a member needs it.
    pub fn issue(
        &self,
        common_name: &str,
        hosts: &[String],
        mut validity: Validity,
    ) -> Result<Generated, Error> {
        let is_host =
            |host: &&String| ServerName::try_from(host.strip_prefix("*.").unwrap_or(host)).is_ok();
        if let Some(wrong) = hosts.iter().find(|host| !is_host(host)) {
            return Err(Error::Host(wrong.clone()));
        }
        let ca = &self.chain[0];
        if ca.not_after <= validity.now {
            return Err(Error::ExpiredCa(ca.not_after));
        }
        validity.not_after = validity.not_after.min(ca.not_after);
        let mut params = params(DnType::CommonName, common_name, hosts, validity)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![DigitalSignature];
        params.extended_key_usages = match hosts {
            [] => vec![ClientAuth],
            _ => vec![ServerAuth, ClientAuth],
        };
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let signed = params.signed_by(&key, &self.issuer)?;
        if Certificate::parse(signed.der())
            .is_none_or(|new| new.encoded.issuer != ca.encoded.subject)
        {
            return Err(Error::CaName);
        }
        let mut generated = generated(&signed, &key, validity);
        let intermediates = self
            .chain
            .iter()
            .filter(|ca| ca.encoded.issuer != ca.encoded.subject);
        generated
            .certificate
            .extend(intermediates.map(|ca| pem("CERTIFICATE", &ca.encoded.whole)));
        Ok(generated)
    }
}

/// What all kinds of certificates have. The serial number will be a hash of the new public key.
fn params(
    attribute: DnType,
    name: &str,
    hosts: &[String],
    validity: Validity,
) -> Result<CertificateParams, Error> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(attribute, name);
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    params.not_before = epoch + validity.now.saturating_sub(BACKDATED);
    params.not_after = epoch + validity.not_after;
    Ok(params)
}

fn generated(
    certificate: &rcgen::Certificate,
    key: &rcgen::KeyPair,
    validity: Validity,
) -> Generated {
    Generated {
        certificate: pem("CERTIFICATE", certificate.der()),
        key: pem("PRIVATE KEY", key.serialized_der()),
        not_after: validity.not_after,
    }
}

pub(crate) fn pem(label: &str, der: &[u8]) -> String {
    // 48 bytes make a line of 64 characters.
    let lines: String = der
        .chunks(48)
        .map(|line| BASE64_STANDARD.encode(line) + "\n")
        .collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}
