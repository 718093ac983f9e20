//! Reads the URLs in flags by etcd's rules.

use quorate_go::peer_urls::{InitialCluster, parse_flag, parse_urls};
use quorate_go::url::Url;

/// Reads a list of URLs to listen on or to advertise.
pub fn parse(value: &str) -> Result<Vec<Url>, String> {
    let urls = parse_flag(value).map_err(|error| error.to_string())?;
    for url in &urls {
        if url.address().is_none() {
            return Err(format!("the port is no number below 65536: {url}"));
        }
    }
    Ok(urls)
}

/// Checks the value of `--cors`: URLs without a path, or `*`.
pub fn check_origins(value: &str) -> Result<(), String> {
    if value == "*" {
        return Ok(());
    }
    let origins = parse_urls(&value.split(',').collect::<Vec<_>>());
    origins.map(drop).map_err(|error| error.to_string())
}

/// Reads the value of `--initial-cluster`.
pub fn parse_cluster(value: &str) -> Result<InitialCluster, String> {
    let failed = |why: String| format!("error setting up initial cluster: {why}");
    let cluster = InitialCluster::parse(value).map_err(|error| failed(error.to_string()))?;
    for (_, urls) in cluster.members() {
        parse(&urls.join(",")).map_err(failed)?;
    }
    Ok(cluster)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_must_lead_to_a_socket() {
        for fine in [
            "",
            "https://h:1",
            "http://[::1]:80",
            "unix://localhost:1,http://127.0.0.1:2379",
        ] {
            assert!(parse(fine).is_ok(), "{fine}");
        }
        for bad in ["http://h:", "http://h:65536", "http://h:1/", "h:1"] {
            assert!(parse(bad).is_err(), "{bad}");
            assert!(parse_cluster(&format!("a={bad}")).is_err(), "{bad}");
        }
    }

    #[test]
    fn origins_may_be_secure_and_need_a_port() {
        for fine in ["*", "http://h:1", "https://h:1,http://i:2"] {
            assert_eq!(check_origins(fine), Ok(()), "{fine}");
        }
        for bad in ["", "http://h", "h:1", "*,http://h:1", "http://h:1/"] {
            assert!(check_origins(bad).is_err(), "{bad}");
        }
    }
}
