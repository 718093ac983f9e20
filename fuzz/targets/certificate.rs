//! Whatever a stranger shows as a certificate is read or refused.

#![no_main]
#![allow(dead_code, reason = "one module of the crate tls is taken")]

// The whole crate would bring its cryptography along, which takes minutes to build.
#[path = "../../crates/tls/src/certificate.rs"]
mod certificate;

use certificate::Certificate;
use libfuzzer_sys::fuzz_target;
use quorate_fuzz::limit_memory;

fuzz_target!(init: limit_memory(), |input: &[u8]| {
    let Some(certificate) = Certificate::parse(input) else {
        return;
    };
    for address in &certificate.ip_addresses {
        assert!(certificate.is_valid_for(&address.to_string()));
    }
    for name in &certificate.dns_names {
        let upper = name.to_ascii_uppercase();
        assert_eq!(certificate.is_valid_for(name), certificate.is_valid_for(&upper));
    }
    // A refusal prints the dates.
    quorate_go::time::seconds(certificate.not_before.max(certificate.not_after));
});
