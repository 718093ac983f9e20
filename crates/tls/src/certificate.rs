//! What an X.509 certificate says. Nothing is verified here.
//!
//! The bytes may come from anybody, so only the extensions that are needed are parsed.
//! Source: RFC 5280; for host names, the rules of Go's `VerifyHostname`.

use std::net::IpAddr;
use std::time::Duration;
use x509_parser::asn1_rs::{Oid, Tag};
use x509_parser::certificate::X509CertificateParser;
use x509_parser::extensions::{
    BasicConstraints, ExtendedKeyUsage, GeneralName, KeyUsage, SubjectAlternativeName,
    X509Extension,
};
use x509_parser::nom::Parser;
use x509_parser::oid_registry as oids;
use x509_parser::prelude::{ASN1Time, AttributeTypeAndValue, FromDer, X509Version};

/// Extensions about policies. Go takes them, critical or not, and etcd asks for no policy.
const POLICY_EXTENSIONS: [Oid<'static>; 4] = [
    oids::OID_X509_EXT_CERTIFICATE_POLICIES,
    oids::OID_X509_EXT_POLICY_MAPPINGS,
    oids::OID_X509_EXT_POLICY_CONSTRAINTS,
    oids::OID_X509_EXT_INHIBIT_ANY_POLICY,
];

#[derive(Clone, Debug, Default)]
pub struct Certificate {
    /// Empty if the subject has none.
    pub common_name: String,
    pub dns_names: Vec<String>,
    pub ip_addresses: Vec<IpAddr>,
    /// Time since 1970.
    pub not_before: Duration,
    /// Time since 1970.
    pub not_after: Duration,
    pub(crate) encoded: Encoded,
    pub(crate) may_sign_certificates: bool,
    /// The CAs that may stand below this one in a chain.
    pub(crate) intermediates_max: Option<u32>,
    pub(crate) excludes_servers: bool,
    pub(crate) excludes_clients: bool,
    pub(crate) has_name_constraints: bool,
    pub(crate) has_unknown_critical_extension: bool,
}

/// A certificate and its parts in DER.
#[derive(Clone, Debug, Default)]
pub(crate) struct Encoded {
    pub whole: Vec<u8>,
    /// Without zeros in front.
    pub serial: Vec<u8>,
    pub subject: Vec<u8>,
    pub issuer: Vec<u8>,
    pub public_key: Vec<u8>,
    /// The part that the signature covers.
    pub signed: Vec<u8>,
    pub signature_oid: Vec<u8>,
    pub signature: Vec<u8>,
}

impl Certificate {
    /// `None` if the bytes are no certificate.
    pub fn parse(der: &[u8]) -> Option<Certificate> {
        let mut parser = X509CertificateParser::new().with_deep_parse_extensions(false);
        let ([], parsed) = parser.parse(der).ok()? else {
            return None;
        };
        let since_1970 = |time: ASN1Time| Duration::from_secs(time.timestamp().max(0) as u64);
        // Of several common names, Go takes the last.
        let common_name = parsed.subject().iter_common_name().last();
        let mut certificate = Certificate {
            common_name: common_name.map_or(Some(String::new()), decode_attribute)?,
            not_before: since_1970(parsed.validity().not_before),
            not_after: since_1970(parsed.validity().not_after),
            encoded: Encoded {
                whole: der.to_vec(),
                serial: without_leading_zeros(parsed.raw_serial()).to_vec(),
                subject: parsed.subject().as_raw().to_vec(),
                issuer: parsed.issuer().as_raw().to_vec(),
                public_key: parsed.public_key().raw.to_vec(),
                signed: parsed.tbs_certificate.as_ref().to_vec(),
                signature_oid: parsed.tbs_certificate.signature.oid().as_bytes().to_vec(),
                signature: parsed.signature_value.data.to_vec(),
            },
            // Versions before the third cannot say whether they are CAs.
            may_sign_certificates: parsed.version() != X509Version::V3,
            ..Certificate::default()
        };
        // This fails if an extension occurs twice.
        parsed.extensions_map().ok()?;
        certificate.read_extensions(parsed.extensions())?;
        Some(certificate)
    }

    fn read_extensions(&mut self, extensions: &[X509Extension<'_>]) -> Option<()> {
        let mut key_signs_certificates = true;
        for extension in extensions {
            let (oid, value) = (&extension.oid, extension.value);
            if *oid == oids::OID_X509_EXT_SUBJECT_ALT_NAME {
                for name in SubjectAlternativeName::from_der(value)
                    .ok()?
                    .1
                    .general_names
                {
                    match name {
                        GeneralName::DNSName(name) => self.dns_names.push(name.to_owned()),
                        GeneralName::IPAddress(bytes) => self.ip_addresses.push(ip_address(bytes)?),
                        GeneralName::Invalid(..) => return None,
                        _ => {}
                    }
                }
            } else if *oid == oids::OID_X509_EXT_BASIC_CONSTRAINTS {
                let (_, constraints) = BasicConstraints::from_der(value).ok()?;
                self.may_sign_certificates = constraints.ca;
                self.intermediates_max = constraints.path_len_constraint;
            } else if *oid == oids::OID_X509_EXT_KEY_USAGE {
                let (_, usage) = KeyUsage::from_der(value).ok()?;
                key_signs_certificates = usage.flags == 0 || usage.key_cert_sign();
            } else if *oid == oids::OID_X509_EXT_EXTENDED_KEY_USAGE {
                let (_, usage) = ExtendedKeyUsage::from_der(value).ok()?;
                self.excludes_servers = !usage.any && !usage.server_auth;
                self.excludes_clients = !usage.any && !usage.client_auth;
            } else if *oid == oids::OID_X509_EXT_NAME_CONSTRAINTS {
                self.has_name_constraints = true;
            } else if !POLICY_EXTENSIONS.contains(oid) {
                self.has_unknown_critical_extension |= extension.critical;
            }
        }
        self.may_sign_certificates &= key_signs_certificates;
        Some(())
    }

    /// The serial number in hexadecimal.
    pub fn serial(&self) -> String {
        let bytes = self.encoded.serial.iter();
        bytes.map(|byte| format!("{byte:02x}")).collect()
    }

    /// Whether the certificate names this IP address or host. A `*` stands for the host's first label.
    pub fn is_valid_for(&self, host: &str) -> bool {
        if let Ok(address) = host.trim_matches(['[', ']']).parse::<IpAddr>() {
            return self.ip_addresses.contains(&address.to_canonical());
        }
        let host = host.strip_suffix('.').unwrap_or(host);
        let domain = host.split_once('.').filter(|(label, _)| !label.is_empty());
        let matches = |name: &String| match (name.strip_prefix("*."), domain) {
            (Some(wildcard), Some((_, domain))) => wildcard.eq_ignore_ascii_case(domain),
            _ => name.trim_end_matches('.').eq_ignore_ascii_case(host),
        };
        !host.is_empty() && self.dns_names.iter().any(matches)
    }
}

/// The value of a name's attribute: Latin-1 or UCS-2 if its tag says so, otherwise UTF-8. `None` if the bytes
/// are invalid in that encoding.
fn decode_attribute(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let bytes = attribute.as_slice();
    match attribute.attr_value().tag() {
        // Go reads these as Latin-1.
        Tag::T61String => Some(bytes.iter().map(|byte| char::from(*byte)).collect()),
        Tag::BmpString => {
            let (units, []) = bytes.as_chunks() else {
                return None;
            };
            units
                .iter()
                .map(|unit| char::from_u32(u16::from_be_bytes(*unit).into()))
                .collect()
        }
        _ => String::from_utf8(bytes.to_vec()).ok(),
    }
}

fn ip_address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    let address = v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
    Some(address.ok()?.to_canonical())
}

pub(crate) fn without_leading_zeros(number: &[u8]) -> &[u8] {
    &number[number.iter().take_while(|byte| **byte == 0).count()..]
}
