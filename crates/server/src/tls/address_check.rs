//! Checks that a client connects from an address that its certificate names, directly or through DNS.

use crate::names;
use quorate_go::quote::quote_list;
use quorate_go::system;
use quorate_tls::{Certificate, Refusal};
use std::io;
use std::net::IpAddr;
use std::pin::pin;

/// An error is the text of the refusal. A certificate without any names is good from everywhere.
pub async fn check(certificate: &Certificate, address: IpAddr) -> Result<(), String> {
    let (addresses, names) = (&certificate.ip_addresses, &certificate.dns_names);
    if addresses.contains(&address) || addresses.is_empty() && names.is_empty() {
        return Ok(());
    }
    if names.is_empty() {
        return Err(Refusal::wrong_host(certificate, &address.to_string()).to_string());
    }
    // Both run side by side, since name servers often do not answer in one of the directions.
    let (mut reverse, mut forward) = (
        pin!(has_name(address, names)),
        pin!(leads_to(names, address)),
    );
    let outcomes = tokio::select! {
        first = &mut reverse => match first {
            Ok(true) => return Ok(()),
            _ => [first, forward.await],
        },
        first = &mut forward => match first {
            Ok(true) => return Ok(()),
            _ => [reverse.await, first],
        },
    };
    let mut why = String::new();
    for outcome in outcomes {
        match outcome {
            Ok(true) => return Ok(()),
            Ok(false) => {}
            Err(error) => why = format!(" ({})", system::text(&error)),
        }
    }
    Err(format!(
        "tls: \"{address}\" does not match any of DNSNames {}{why}",
        quote_list(names)
    ))
}

/// Whether one of the address's own names is among `names`.
async fn has_name(address: IpAddr, names: &[String]) -> io::Result<bool> {
    let own = names::reverse(address).await?;
    Ok(own
        .iter()
        .any(|own| names.iter().any(|name| matches(name, own))))
}

/// Unlike in a server's certificate, a `*` stands for any number of labels here.
fn matches(pattern: &str, name: &str) -> bool {
    let (pattern, name) = (pattern.to_ascii_lowercase(), name.to_ascii_lowercase());
    match pattern.starts_with("*.") {
        true => name.ends_with(&pattern[1..]),
        false => name == pattern,
    }
}

/// Whether one of `names` has this address.
async fn leads_to(names: &[String], address: IpAddr) -> io::Result<bool> {
    let mut outcome = Ok(false);
    for name in names.iter().filter(|name| !name.starts_with("*.")) {
        match names::resolve(name, 0).await {
            Ok(found) if found.iter().any(|one| one.ip() == address) => return Ok(true),
            Ok(_) => {}
            Err(error) => outcome = Err(io::Error::other(format!("lookup {name}: {error}"))),
        }
    }
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_stands_for_whole_labels_at_any_depth() {
        let names = [
            "a.etcd.svc",
            "a.b.ETCD.svc",
            "etcd.svc",
            "notetcd.svc",
            "a.etcd.svc.org",
        ];
        assert_eq!(
            names.map(|name| matches("*.etcd.svc", name)),
            [true, true, false, false, false]
        );
        assert_eq!(
            names.map(|name| matches("etcd.svc", name)),
            [false, false, true, false, false]
        );
    }
}
