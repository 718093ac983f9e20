//! Handshakes in memory, between configurations of this crate.

use crate::generate::{self, Authority, DAY, Generated, Validity, pem};
use crate::roots::{INTERMEDIATES_MAX, SAME_SUBJECT_MAX, SUBJECTS_BYTES_MAX};
use crate::*;
use quorate_go::time;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    date_time_ymd,
};
use rustls::sign::CertifiedKey;
use rustls::{ClientConnection, Connection, ServerConnection};
use std::io;
use std::sync::Arc;

const UNKNOWN: &str = "certificate signed by unknown authority";

fn file(bytes: impl AsRef<[u8]>) -> FileContent {
    FileContent {
        path: "file".into(),
        bytes: bytes.as_ref().to_vec(),
    }
}

fn trusting(pem: &str) -> Policy {
    Policy::trusting(Arc::new(Roots::parse(&file(pem)).unwrap()))
}

fn pair_of(generated: &Generated) -> KeyPair {
    KeyPair::parse(&file(&generated.certificate), &file(&generated.key)).unwrap()
}

/// A certificate with its key.
struct Made {
    pem: String,
    issuer: Issuer<'static, rcgen::KeyPair>,
}

impl Made {
    fn new(name: &str, signer: Option<&Made>, change: impl FnOnce(&mut CertificateParams)) -> Made {
        let mut params = CertificateParams::new([format!("{name}.test")]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        change(&mut params);
        let key = rcgen::KeyPair::generate().unwrap();
        let signed = match signer {
            Some(signer) => params.signed_by(&key, &signer.issuer),
            None => params.self_signed(&key),
        };
        Made {
            pem: pem("CERTIFICATE", signed.unwrap().der()),
            issuer: Issuer::new(params, key),
        }
    }

    fn pair(&self, intermediates: &str) -> KeyPair {
        let key = pem("PRIVATE KEY", self.issuer.key().serialized_der());
        KeyPair::parse(&file(self.pem.clone() + intermediates), &file(key)).unwrap()
    }
}

fn ordinary(_: &mut CertificateParams) {}

fn ca(params: &mut CertificateParams) {
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
}

type End<'a> = (Option<&'a KeyPair>, Option<&'a Policy>);

/// Makes a handshake with the host `server.test`. Returns the errors of the server and of the client.
fn handshake(version: &str, server: End<'_>, client: End<'_>) -> [String; 2] {
    let protocol = Protocol::new("", version, &[]).unwrap();
    let verifiers = [server, client].map(|(_, policy)| Verifier::new(policy.cloned()));
    let server = protocol.server(server.0.unwrap(), verifiers[0].clone(), &[]);
    let client = protocol.client(client.0, verifiers[1].clone(), &[]);
    let mut ends: [Connection; 2] = [
        ServerConnection::new(server).unwrap().into(),
        ClientConnection::new(client, "server.test".try_into().unwrap())
            .unwrap()
            .into(),
    ];
    let mut errors = [String::new(), String::new()];
    while let Some(from) = ends.iter().position(|end| end.wants_write()) {
        let (to, mut bytes) = (1 - from, Vec::new());
        ends[from].write_tls(&mut bytes).unwrap();
        let mut rest = &bytes[..];
        while !rest.is_empty() && errors[to].is_empty() {
            ends[to].read_tls(&mut rest).unwrap();
            if let Err(error) = ends[to].process_new_packets() {
                errors[to] = verifiers[to].explain(&io::Error::other(error));
            }
        }
    }
    assert!(errors != ["", ""] || !ends[0].is_handshaking());
    errors
}

/// The errors when a client shows this certificate. They are the same in both versions of TLS.
#[track_caller]
fn show(client: &KeyPair, policy: &Policy) -> [String; 2] {
    let server = Made::new("server", None, ordinary).pair("");
    let [old, new] = ["TLS1.2", "TLS1.3"]
        .map(|version| handshake(version, (Some(&server), Some(policy)), (Some(client), None)));
    assert_eq!(old[1], new[1]);
    new
}

#[track_caller]
fn assert_accepted(client: &KeyPair, policy: &Policy) {
    assert_eq!(show(client, policy), ["", ""]);
}

#[track_caller]
fn assert_refused(client: &KeyPair, policy: &Policy, reason: &str) {
    let [error, _] = show(client, policy);
    assert!(error.contains(reason), "{error:?}");
}

#[test]
fn a_fault_in_any_certificate_of_a_chain_is_refused_with_gos_alert() {
    type Change = fn(&mut CertificateParams);
    let critical: Change = |params| {
        let mut unknown = rcgen::CustomExtension::from_oid_content(&[1, 2, 3], vec![5, 0]);
        unknown.set_criticality(true);
        params.custom_extensions.push(unknown);
    };
    let faults: [(Change, &str, &str); 4] = [
        (
            |params| params.not_after = date_time_ymd(2001, 1, 1),
            "is after 2001-01-01T00:00:00Z",
            "expired certificate",
        ),
        (
            |params| params.not_before = date_time_ymd(3001, 1, 1),
            "is before 3001-01-01T00:00:00Z",
            "expired certificate",
        ),
        (
            |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth],
            "incompatible key usage",
            "bad certificate",
        ),
        (critical, "unhandled critical extension", "bad certificate"),
    ];
    for (fault, reason, alert) in faults {
        for faulty in ["root", "middle", "leaf"] {
            let make = |name, signer, kind: Change| {
                Made::new(name, signer, |params| {
                    kind(params);
                    if name == faulty {
                        fault(params);
                    }
                })
            };
            let root = make("root", None, ca);
            let middle = make("middle", Some(&root), ca);
            let leaf = make("leaf", Some(&middle), ordinary);
            let [server, client] = show(&leaf.pair(&middle.pem), &trusting(&root.pem));
            assert!(server.ends_with(reason), "{faulty}: {server}");
            assert_eq!(client, format!("remote error: tls: {alert}"));
        }
    }
}

#[test]
fn a_trusted_certificate_is_accepted_and_vouches_for_others_only_as_a_ca() {
    let (root, pinned) = (
        Made::new("root", None, ca),
        Made::new("pinned", None, ordinary),
    );
    let policy = trusting(&format!("{}{}", root.pem, pinned.pem));
    assert_accepted(&root.pair(""), &policy);
    assert_accepted(&pinned.pair(""), &policy);
    let (client, namesake) = (
        Made::new("client", Some(&root), ordinary),
        Made::new("root", None, ca),
    );
    for kind in [ordinary, ca] {
        assert_accepted(&Made::new("leaf", Some(&root), kind).pair(""), &policy);
        for signer in [&pinned, &client, &namesake] {
            let forged = Made::new("leaf", Some(signer), kind).pair(&signer.pem);
            assert_refused(&forged, &policy, UNKNOWN);
        }
    }
}

#[test]
fn name_constraints_hold_also_for_a_certificate_that_is_marked_as_a_ca() {
    let root = Made::new("root", None, |params| {
        ca(params);
        params.name_constraints = Some(rcgen::NameConstraints {
            permitted_subtrees: vec![rcgen::GeneralSubtree::DnsName("inside.test".into())],
            excluded_subtrees: Vec::new(),
        });
    });
    let policy = trusting(&root.pem);
    assert_accepted(
        &Made::new("inside", Some(&root), ordinary).pair(""),
        &policy,
    );
    for kind in [ordinary, ca] {
        assert_refused(
            &Made::new("outside", Some(&root), kind).pair(""),
            &policy,
            "x509",
        );
    }
}

/// `openssl x509 -req` has made this certificate.
#[test]
fn a_certificate_of_version_1_is_accepted_from_its_ca() {
    let certificate = file(include_str!("../testdata/version-1.crt"));
    let client = KeyPair::parse(
        &certificate,
        &file(include_str!("../testdata/version-1.key")),
    )
    .unwrap();
    assert_accepted(
        &client,
        &trusting(include_str!("../testdata/openssl-ca.crt")),
    );
    assert_refused(
        &client,
        &trusting(include_str!("../testdata/namesake-ca.crt")),
        UNKNOWN,
    );
}

#[test]
fn a_certificate_is_worth_nothing_without_its_key() {
    let owner = Made::new("server", None, ordinary);
    let mut thief = Made::new("thief", None, ordinary).pair("");
    let stolen = owner.pair("").certified.cert.clone();
    thief.certified = Arc::new(CertifiedKey::new(stolen, thief.certified.key.clone()));
    let policy = trusting(&owner.pem);
    assert_refused(&thief, &policy, "BadSignature");
    for version in ["TLS1.2", "TLS1.3"] {
        let [_, error] = handshake(version, (Some(&thief), None), (None, Some(&policy)));
        assert!(error.contains("BadSignature"), "{error:?}");
    }
}

#[test]
fn only_so_many_intermediates_are_tried() {
    let root = Made::new("root", None, ca);
    let middle = Made::new("middle", Some(&root), ca);
    let (leaf, policy) = (
        Made::new("leaf", Some(&middle), ordinary),
        trusting(&root.pem),
    );
    for (name, most) in [("middle", SAME_SUBJECT_MAX), ("other", INTERMEDIATES_MAX)] {
        let behind =
            |count| leaf.pair(&(Made::new(name, None, ca).pem.repeat(count) + &middle.pem));
        assert_accepted(&behind(most - 1), &policy);
        assert_refused(&behind(most), &policy, UNKNOWN);
    }
}

#[test]
fn the_names_of_very_many_roots_are_not_sent() {
    let root = Made::new(&"r".repeat(60), None, ca);
    let most = SUBJECTS_BYTES_MAX / root.pair("").chain()[0].encoded.subject.len();
    for (count, sent) in [(most, most), (most + 1, 0)] {
        let policy = trusting(&root.pem.repeat(count));
        assert_eq!(policy.roots.subjects.len(), sent);
        assert_accepted(&root.pair(""), &policy);
    }
}

#[test]
fn allowed_names_and_revocation_lists_keep_trusted_certificates_out() {
    let root = Made::new("root", None, ca);
    let good = Made::new("good", Some(&root), ordinary).pair("");
    let bad = Made::new("bad", Some(&root), |params| {
        params.serial_number = Some(0xf0.into())
    })
    .pair("");
    for allowed in [
        AllowedNames::CommonNames(vec!["x".into(), "good".into()]),
        AllowedNames::Hosts(vec!["GOOD.test".into()]),
    ] {
        let policy = Policy {
            allowed: Arc::new(allowed),
            ..trusting(&root.pem)
        };
        assert_accepted(&good, &policy);
        assert_refused(&bad, &policy, "client certificate authentication failed");
    }
    let list = rcgen::CertificateRevocationListParams {
        this_update: date_time_ymd(2001, 1, 1),
        next_update: date_time_ymd(2002, 1, 1),
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: vec![rcgen::RevokedCertParams {
            serial_number: 0xf0.into(),
            revocation_time: date_time_ymd(2001, 1, 1),
            reason_code: None,
            invalidity_date: None,
        }],
        key_identifier_method: rcgen::KeyIdMethod::Sha256,
    };
    let list = list.signed_by(&root.issuer).unwrap();
    let with_list = |bytes: &[u8]| Policy {
        revoked: Some(RevocationList::parse(&file(bytes)).map(Arc::new)),
        ..trusting(&root.pem)
    };
    for bytes in [
        list.der().to_vec(),
        pem("X509 CRL", list.der()).into_bytes(),
    ] {
        assert_accepted(&good, &with_list(&bytes));
        assert_refused(&bad, &with_list(&bytes), "certificate serial f0 revoked");
        assert_refused(&good, &with_list(&bytes[..100]), "malformed crl");
    }
}

#[test]
fn generated_certificates_are_good_for_their_hosts_and_roles_alone() {
    let validity = |days| Validity::days_from(time::now(), days);
    let root = generate::ca("root", validity(10)).unwrap();
    let authority = Authority::parse(&file(&root.certificate), &file(&root.key)).unwrap();
    let issue = |hosts: &[String]| authority.issue("name", hosts, validity(u64::MAX));
    let client = pair_of(&issue(&[]).unwrap());
    assert!(client.chain()[0].excludes_servers);
    let p256 = [rustls::SignatureScheme::ECDSA_NISTP256_SHA256];
    assert!(client.certified.key.choose_scheme(&p256).is_some());
    assert_eq!(client.chain()[0].not_after, root.not_after);
    let policy = trusting(&root.certificate);
    for (host, is_valid) in [
        ("server.test", true),
        ("*.test", true),
        ("server.test.", true),
        ("*.server.test", false),
        ("127.0.0.1", false),
    ] {
        let member = pair_of(&issue(&[host.to_owned()]).unwrap());
        assert_accepted(&member, &policy);
        let [error, _] = handshake(
            "",
            (Some(&member), Some(&policy)),
            (Some(&client), Some(&policy)),
        );
        assert_eq!(
            error,
            if is_valid {
                ""
            } else {
                "remote error: tls: bad certificate"
            }
        );
    }
    assert!(issue(&["https://server.test:2379".to_owned()]).is_err());
    let later = Validity::days_from(root.not_after + DAY, 1);
    assert!(authority.issue("name", &[], later).is_err());

    let own = generate::self_signed(&["server.test".to_owned()], validity(u64::MAX)).unwrap();
    let errors = handshake(
        "",
        (Some(&pair_of(&own)), None),
        (None, Some(&trusting(&own.certificate))),
    );
    assert_eq!(errors, ["", ""]);
    let mixed = KeyPair::parse(&file(&own.certificate), &file(&root.key));
    assert_eq!(mixed.unwrap_err().reason, KEY_MISMATCH);
}

#[test]
fn cipher_suites_have_gos_names() {
    let error = |min, max, suite: &str| Protocol::new(min, max, &[suite.to_owned()]).err();
    for usable in [
        "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305",
        "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
    ] {
        assert_eq!(error("", "TLS1.2", usable), None);
        assert_eq!(
            error("TLS1.3", "", usable),
            Some(ProtocolError::SuitesWithTls13)
        );
    }
    for known in ["TLS_AES_128_GCM_SHA256", "TLS_RSA_WITH_AES_128_CBC_SHA"] {
        assert_eq!(error("", "", known), None);
        assert_eq!(error("", "TLS1.2", known), Some(ProtocolError::NoSuite));
    }
    let unknown = "TLS_ECDHE_RSA_WITH_AES_128_GCM";
    assert_eq!(
        error("", "", unknown),
        Some(ProtocolError::UnknownSuite(unknown.to_owned()))
    );
}

#[test]
fn an_intermediate_signs_only_if_its_root_allows_one() {
    for (most, is_accepted) in [(0, false), (1, true)] {
        let root = Made::new("root", None, |params| {
            params.is_ca = IsCa::Ca(BasicConstraints::Constrained(most))
        });
        let middle = Made::new("middle", Some(&root), ca);
        let key = pem("PRIVATE KEY", middle.issuer.key().serialized_der());
        let authority = Authority::parse(&file(&middle.pem), &file(key)).unwrap();
        let leaf = authority.issue("leaf", &[], Validity::days_from(time::now(), 1));
        let [error, _] = show(&pair_of(&leaf.unwrap()), &trusting(&root.pem));
        assert_eq!(error.is_empty(), is_accepted, "{error}");
    }
}

#[test]
fn critical_policies_and_old_encodings_of_names_are_taken() {
    let inhibit_any_policy = |params: &mut CertificateParams| {
        let mut extension =
            rcgen::CustomExtension::from_oid_content(&[2, 5, 29, 54], vec![2, 1, 0]);
        extension.set_criticality(true);
        params.custom_extensions.push(extension);
    };
    let root = Made::new("root", None, |params| {
        ca(params);
        inhibit_any_policy(params);
    });
    let leaf = Made::new("leaf", Some(&root), |params| {
        inhibit_any_policy(params);
        let name = rcgen::DnValue::BmpString("Müller".try_into().unwrap());
        params.distinguished_name.push(DnType::CommonName, name);
    });
    assert_eq!(leaf.pair("").chain()[0].common_name, "Müller");
    assert_accepted(&leaf.pair(""), &trusting(&root.pem));
}

#[test]
fn no_certificate_is_issued_that_would_not_name_its_ca() {
    let both = file(include_str!(
        "../testdata/ca-with-two-domain-components.pem"
    ));
    let authority = Authority::parse(&both, &both).unwrap();
    let issued = authority.issue("leaf", &[], Validity::days_from(time::now(), 1));
    assert!(matches!(issued, Err(generate::Error::CaName)));
}
