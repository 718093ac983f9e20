//! Binds the sockets that the `--listen-…` flags name.

use crate::tls::{Handshakes, PortRules};
use crate::transport::{Listener, Secure};
use quorate_go::system;
use quorate_go::url::{Address, Url};
use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with, sockopt};
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs};
use std::os::unix::net::UnixListener;
use std::sync::Arc;

/// Connections that may wait to be accepted; the system may allow fewer (`net.core.somaxconn`). One more is
/// tried again by its client's system after a second.
const ACCEPT_QUEUE: i32 = 4096;

#[derive(Debug, thiserror::Error)]
#[error("listen {at}: {action}: {}", system::text(source))]
pub struct ListenError {
    /// The network and the address, as in "tcp 127.0.0.1:2379".
    pub at: String,
    pub action: &'static str,
    pub source: io::Error,
}

/// A listening socket, and which clients it takes.
pub struct Bound {
    pub listener: Listener,
    /// The socket's address, for the log.
    pub address: String,
    pub takes_plain: bool,
    pub takes_tls: bool,
}

impl Bound {
    /// What secures the socket's connections, if it takes TLS.
    pub fn secure(
        &self,
        handshakes: Option<&Arc<Handshakes>>,
        checks_address: bool,
    ) -> Option<Arc<dyn Secure>> {
        self.takes_tls.then(|| {
            let handshakes = handshakes.expect("a URL with TLS and no certificate was refused");
            handshakes.for_port(PortRules {
                allows_plain: self.takes_plain,
                checks_address,
            })
        })
    }
}

/// Binds a socket for each URL. An address that is given twice is an error, so no URL undoes the TLS of another.
pub fn bind_each(urls: &[Url]) -> Result<Vec<Bound>, ListenError> {
    let mut all = Vec::new();
    for url in urls.chunks(1) {
        all.extend(bind_shared(url)?);
    }
    Ok(all)
}

/// Binds a socket for each address. An address that is given with and without TLS takes both.
pub fn bind_shared(urls: &[Url]) -> Result<Vec<Bound>, ListenError> {
    let mut all = Vec::new();
    for (place, url) in urls.iter().enumerate() {
        let is_same = |other: &&Url| other.address() == url.address();
        if urls[..place].iter().any(|other| is_same(&other)) {
            continue;
        }
        let (listener, address) = bind(url)?;
        all.push(Bound {
            listener,
            address,
            takes_plain: !urls.iter().filter(is_same).all(Url::is_secure),
            takes_tls: urls.iter().filter(is_same).any(Url::is_secure),
        });
    }
    Ok(all)
}

fn bind(url: &Url) -> Result<(Listener, String), ListenError> {
    match url.address().expect("the configuration was checked") {
        Address::Tcp(host, port) => {
            let failed = |at: String, action| move |source| ListenError { at, action, source };
            let host = if host.is_empty() { "0.0.0.0" } else { &host };
            let at = format!("tcp {host}:{port}");
            let resolved = (host, port).to_socket_addrs();
            let addresses: Vec<_> = resolved.map_err(failed(at.clone(), "lookup"))?.collect();
            // Of a name with several addresses, Go takes the IPv4 one.
            let address = addresses.iter().find(|a| a.is_ipv4()).or(addresses.first());
            let address =
                address.ok_or_else(|| failed(at, "lookup")(ErrorKind::NotFound.into()))?;
            let at = || format!("tcp {address}");
            let listener = bind_tcp(*address).map_err(failed(at(), "bind"))?;
            // The standard library would let only 128 wait.
            let longer = rustix::net::listen(&listener, ACCEPT_QUEUE);
            longer.map_err(|errno| failed(at(), "listen")(errno.into()))?;
            let bound = listener.local_addr().map_err(failed(at(), "getsockname"))?;
            Ok((Listener::Tcp(listener), bound.to_string()))
        }
        Address::Unix(path) => {
            let failed = |action| {
                let at = format!("unix {}", path.display());
                move |source| ListenError { at, action, source }
            };
            match std::fs::remove_file(&path) {
                Ok(()) => {}
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(failed("remove")(error)),
            }
            let listener = UnixListener::bind(&path).map_err(failed("bind"))?;
            Ok((Listener::Unix(listener), path.display().to_string()))
        }
    }
}

/// As in Go, both 0.0.0.0 and :: stand for all addresses of IPv4 and, if the system has it, of IPv6.
fn bind_tcp(address: SocketAddr) -> io::Result<TcpListener> {
    if !address.ip().is_unspecified() {
        return TcpListener::bind(address);
    }
    let Ok(socket) = socket_with(
        AddressFamily::INET6,
        SocketType::STREAM,
        SocketFlags::CLOEXEC,
        None,
    ) else {
        return TcpListener::bind((Ipv4Addr::UNSPECIFIED, address.port()));
    };
    sockopt::set_socket_reuseaddr(&socket, true)?;
    sockopt::set_ipv6_v6only(&socket, false)?;
    rustix::net::bind(
        &socket,
        &SocketAddr::from((Ipv6Addr::UNSPECIFIED, address.port())),
    )?;
    Ok(socket.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpStream;

    #[test]
    fn urls_with_and_without_tls_share_a_socket_only_on_request() {
        let urls =
            ["http://127.0.0.1:0", "https://127.0.0.1:0"].map(|url| Url::parse(url).unwrap());
        let kinds = |all: Vec<Bound>| -> Vec<_> {
            all.iter()
                .map(|bound| (bound.takes_plain, bound.takes_tls))
                .collect()
        };
        assert_eq!(kinds(bind_shared(&urls).unwrap()), [(true, true)]);
        assert_eq!(
            kinds(bind_each(&urls).unwrap()),
            [(true, false), (false, true)]
        );
    }

    #[test]
    fn the_unspecified_address_takes_clients_of_both_families() {
        let bound = bind_shared(&[Url::parse("http://0.0.0.0:0").unwrap()]).unwrap();
        let port = bound[0].address.parse::<SocketAddr>().unwrap().port();
        TcpStream::connect(("127.0.0.1", port)).unwrap();
        let has_ipv6 = TcpListener::bind("[::1]:0").is_ok();
        assert_eq!(TcpStream::connect(("::1", port)).is_ok(), has_ipv6);
    }

    #[test]
    fn hundreds_of_connections_may_wait_to_be_accepted() {
        let system_max = std::fs::read_to_string("/proc/sys/net/core/somaxconn").unwrap();
        let count = system_max.trim().parse::<usize>().unwrap().min(300);
        let listeners = bind_shared(&[Url::parse("http://127.0.0.1:0").unwrap()]).unwrap();
        let Listener::Tcp(listener) = &listeners[0].listener else {
            panic!("it listens on TCP");
        };
        let address = listener.local_addr().unwrap();
        let patience = std::time::Duration::from_secs(30);
        let connect = |_| TcpStream::connect_timeout(&address, patience).unwrap();
        let waiting: Vec<TcpStream> = (0..count).map(connect).collect();
        assert_eq!(waiting.len(), count);
    }

    #[test]
    fn a_port_in_use_is_told_as_etcd_tells_it() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = taken.local_addr().unwrap().port();
        let url = format!("http://localhost:{port}");
        let Err(error) = bind_shared(&[Url::parse(&url).unwrap()]) else {
            panic!("two sockets listen at one port");
        };
        assert_eq!(
            error.to_string(),
            format!("listen tcp 127.0.0.1:{port}: bind: address already in use")
        );
    }
}
