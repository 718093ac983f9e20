use super::handshakes::HANDSHAKES_MAX;
use super::*;
use crate::transport::{Peer, PeerAddress, Socket};
use quorate_go::time;
use quorate_tls::FileContent;
use quorate_tls::generate::{Authority, Generated, Validity};
use std::fs;
use std::future::pending;
use std::path::PathBuf;
use std::task::{Context, Waker};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

/// A directory with a CA, and a certificate for localhost.
struct Files(PathBuf);

impl Files {
    fn new(name: &str) -> Files {
        let dir = std::env::temp_dir().join(format!("quorate-tls-{:x}", fastrand::u64(..)));
        fs::create_dir(&dir).unwrap();
        let write = |name: &str, generated: Generated| {
            fs::write(dir.join(format!("{name}.crt")), generated.certificate).unwrap();
            fs::write(dir.join(format!("{name}.key")), generated.key).unwrap();
        };
        let validity = Validity::days_from(time::now(), 100);
        write("ca", generate::ca("ca", validity).unwrap());
        let [certificate, key] =
            ["ca.crt", "ca.key"].map(|name| FileContent::read(&dir.join(name)).unwrap());
        let authority = Authority::parse(&certificate, &key).unwrap();
        write(
            "own",
            authority
                .issue(name, &["localhost".to_owned()], validity)
                .unwrap(),
        );
        Files(dir)
    }

    fn credentials(&self) -> Arc<Credentials> {
        let settings = Settings {
            pair: Some(["own.crt", "own.key"].map(|name| self.0.join(name))),
            ca_file: Some(self.0.join("ca.crt")),
            ..Settings::default()
        };
        Arc::new(Credentials::read(settings).unwrap())
    }

    fn copy_from(&self, other: &Files, name: &str) {
        fs::copy(other.0.join(name), self.0.join(name)).unwrap();
    }
}

impl Drop for Files {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.0).unwrap();
    }
}

/// A client's socket, and the handshake at the other end of it.
fn connect(handshakes: &Arc<Handshakes>, rules: PortRules) -> (Socket, crate::transport::Secured) {
    let (client, server) = UnixStream::pair().unwrap();
    let peer = Peer {
        address: PeerAddress::Unix,
        tls: None,
    };
    (
        Socket::Unix(client),
        handshakes
            .for_port(rules)
            .secure(Socket::Unix(server), peer),
    )
}

/// The common name by which the port knows a client with these credentials, if they accept each other.
async fn known_as(handshakes: &Arc<Handshakes>, client: &Credentials) -> Option<String> {
    let (socket, accepting) = connect(handshakes, PortRules::default());
    let (_connected, accepted) = tokio::join!(client.connect(socket, "localhost"), accepting);
    Some(accepted.ok()?.1.tls?.common_name)
}

#[tokio::test]
async fn changed_files_are_used_as_soon_as_they_fit() {
    let (files, new_files) = (Files::new("old"), Files::new("new"));
    let (server, old, new) = (
        files.credentials(),
        files.credentials(),
        new_files.credentials(),
    );
    let handshakes = Handshakes::start(server.clone(), 1).unwrap();
    assert_eq!(known_as(&handshakes, &new).await, None);

    files.copy_from(&new_files, "own.crt");
    fs::write(files.0.join("ca.crt"), "").unwrap();
    assert_eq!(known_as(&handshakes, &old).await.unwrap(), "old");
    assert!(server.has_unusable_files());

    files.copy_from(&new_files, "own.key");
    files.copy_from(&new_files, "ca.crt");
    assert_eq!(known_as(&handshakes, &new).await.unwrap(), "new");
    assert_eq!(known_as(&handshakes, &old).await, None);
    assert!(!server.has_unusable_files());
    let subjects: Vec<_> = server.in_use().into_iter().map(|one| one.subject).collect();
    assert_eq!(subjects, ["ca", "new"]);
}

#[tokio::test]
async fn plain_bytes_are_passed_on_only_where_the_port_allows_them() {
    let handshakes = Handshakes::start(Arc::default(), 1).unwrap();
    let (mut client, accepting) = connect(&handshakes, PortRules::default());
    client.write_all(b"GET").await.unwrap();
    assert!(accepting.await.is_err());
    assert_eq!(client.read(&mut [0]).await.unwrap(), 0);

    let (mut client, accepting) = connect(
        &handshakes,
        PortRules {
            allows_plain: true,
            checks_address: false,
        },
    );
    client.write_all(b"GET").await.unwrap();
    let (mut socket, peer) = accepting.await.unwrap();
    assert_eq!((socket.read_u8().await.unwrap(), peer.tls), (b'G', None));
}

#[tokio::test(start_paused = true)]
async fn a_handshake_that_stops_is_ended_when_its_time_is_up() {
    let handshakes = Handshakes::start(Arc::default(), 1).unwrap();
    let (mut client, accepting) = connect(&handshakes, PortRules::default());
    client.write_all(&[22, 3, 1]).await.unwrap();
    let began = tokio::time::Instant::now();
    assert_eq!(accepting.await.err().unwrap().to_string(), "i/o timeout");
    assert_eq!(began.elapsed().as_secs(), HANDSHAKE_TIME_MAX.as_secs());
    assert!(client.read_u8().await.is_err(), "the socket is closed");
}

#[tokio::test]
async fn one_handshake_too_many_displaces_the_oldest_of_the_flood() {
    let handshakes = Handshakes::start(Arc::default(), 1).unwrap();
    let (finish, finished) = tokio::sync::watch::channel(false);
    let begin = |host: u8, ends: bool| {
        let mut finished = finished.clone();
        let mut running = Box::pin(handshakes.run(Some([127, 0, 0, host].into()), async move {
            if !ends {
                pending::<()>().await;
            }
            finished.changed().await.unwrap();
        }));
        assert!(
            running
                .as_mut()
                .poll(&mut Context::from_waker(Waker::noop()))
                .is_pending()
        );
        running
    };
    let (honest, oldest_of_flood) = (begin(1, true), begin(2, false));
    let flood: Vec<_> = (1..HANDSHAKES_MAX).map(|_| begin(2, true)).collect();
    assert_eq!(oldest_of_flood.await, None);
    finish.send_replace(true);
    for kept in flood.into_iter().chain([honest]) {
        assert_eq!(kept.await, Some(()));
    }
}

#[test]
fn a_generated_pair_is_kept_until_one_of_its_files_is_missing() {
    let files = Files::new("unused");
    let urls = [Url::parse("https://127.0.0.1:1").unwrap()];
    let start = || {
        let paths = self_signed::find_or_create(&files.0, &urls, 1).unwrap();
        let [certificate, key] = paths.map(|path| FileContent::read(&path).unwrap());
        let pair = quorate_tls::KeyPair::parse(&certificate, &key).unwrap();
        assert!(pair.chain()[0].is_valid_for("127.0.0.1"));
        pair.chain()[0].serial()
    };
    for missing in ["cert.pem", "key.pem"] {
        let before = start();
        assert_eq!(start(), before);
        fs::remove_file(files.0.join(missing)).unwrap();
        assert_ne!(start(), before);
    }
}

#[tokio::test]
async fn a_handshake_does_not_wait_behind_the_flood_of_another_address() {
    let handshakes = Handshakes::start(Arc::default(), 1).unwrap();
    // The first handshake holds the thread until all are queued.
    let computed = Arc::new(std::sync::Mutex::new(0));
    let mut all: Vec<_> = {
        let _held = computed.lock().unwrap();
        let begin = |host: u8| {
            let computed = computed.clone();
            let mut running =
                Box::pin(handshakes.run(Some([127, 0, 0, host].into()), async move {
                    let mut computed = computed.lock().unwrap();
                    *computed += 1;
                    *computed
                }));
            assert!(
                running
                    .as_mut()
                    .poll(&mut Context::from_waker(Waker::noop()))
                    .is_pending()
            );
            running
        };
        [2; 1000].into_iter().chain([1]).map(begin).collect()
    };
    let place = all.pop().unwrap().await.unwrap();
    assert!(place < 100, "{place}");
}

#[tokio::test]
async fn a_flood_of_key_updates_is_read_in_turns() {
    use quorate_tls::rustls::ClientConnection;
    use std::io::Write;
    const DATA_BYTES: usize = 200;

    let files = Files::new("server");
    let settings = Settings {
        pair: Some(["own.crt", "own.key"].map(|name| files.0.join(name))),
        ..Settings::default()
    };
    let handshakes = Handshakes::start(Arc::new(Credentials::read(settings).unwrap()), 1).unwrap();
    let (socket, accepting) = connect(&handshakes, PortRules::default());
    let config = Protocol::default().client(None, quorate_tls::Verifier::new(None), &[]);
    let connecting =
        tokio_rustls::TlsConnector::from(config).connect("localhost".try_into().unwrap(), socket);
    let (connected, accepted) = tokio::join!(connecting, accepting);
    let (mut socket, mut client): (_, ClientConnection) = connected.unwrap().into_inner();
    let mut flood = Vec::new();
    for _ in 0..DATA_BYTES {
        for _ in 0..20 {
            client.refresh_traffic_keys().unwrap();
        }
        client.writer().write_all(b"x").unwrap();
        client.write_tls(&mut flood).unwrap();
    }
    socket.write_all(&flood).await.unwrap();

    let (mut server, mut read) = (accepted.unwrap().0, Vec::with_capacity(1000));
    server.read_u8().await.unwrap();
    let one_turn =
        std::pin::pin!(server.read_to_end(&mut read)).poll(&mut Context::from_waker(Waker::noop()));
    assert!(one_turn.is_pending());
    assert!(read.len() < DATA_BYTES / 2, "{}", read.len());
}
