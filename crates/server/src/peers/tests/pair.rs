//! Two transports.

use super::*;
use std::os::unix::net::UnixListener;

#[test]
fn members_find_each_other_again() {
    let one = Member::start(0xb1);
    let two = Member::start(0xb2);
    one.transport.set_peer(two.id, vec![two.url()]);
    two.transport.set_peer(one.id, vec![one.url()]);
    one.wait_for(Told::RunsQuorate(two.id, true));
    one.transport.send(vec![heartbeat(one.id, two.id)]);
    assert_eq!(two.messages(1), [heartbeat(one.id, two.id)]);
    two.transport.send(vec![heartbeat(two.id, one.id)]);
    assert_eq!(one.messages(1), [heartbeat(two.id, one.id)]);

    let address = two.address;
    two.transport.stop();
    drop(two);
    // Whoever comes next may be of another kind.
    one.wait_for(Told::RunsQuorate(0xb2, false));
    let two = Member::start_at(0xb2, Manner::Takes, TcpListener::bind(address).unwrap());
    two.transport.set_peer(one.id, vec![one.url()]);
    one.wait_for(Told::Active(0xb2, true));
    one.transport.send(vec![append(one.id, two.id, 1)]);
    assert_eq!(two.messages(1), [append(one.id, two.id, 1)]);

    one.transport.remove_peer(two.id);
    one.wait_for(Told::Active(0xb2, false));
    one.transport.stop();
    // What comes after the end is nobody's.
    one.transport.send(vec![heartbeat(one.id, two.id)]);
    one.transport.set_peer(9, vec![]);
}

#[test]
fn a_member_whose_peer_was_replaced_does_not_take_itself_for_removed() {
    let one = Member::start(0xc1);
    let other = Member::start(0xc2);
    // There is nobody yet to send it to.
    one.transport.send(vec![heartbeat(one.id, 0xc3)]);
    one.transport.set_peer(0xc3, vec![other.url()]);
    one.transport.send(vec![heartbeat(one.id, 0xc3)]);
    one.wait(|told| match told {
        Told::Failed(failure) => panic!("{failure}"),
        told => (told == Told::Unreachable(0xc3)).then_some(()),
    });
}

#[test]
fn unix_sockets_do_too() {
    let dir = std::env::temp_dir().join(format!("quorate-peers-{}", std::process::id()));
    std::fs::create_dir_all(&dir).unwrap();
    let path = dir.join("m0");
    let _not_there = std::fs::remove_file(&path);
    let listener = UnixListener::bind(&path).unwrap();
    let (sender, told) = channel();
    let host = Arc::new(Notes {
        told: Mutex::new(sender),
        manner: Manner::Takes,
        waiting: Waiting::default(),
    });
    let settings = Settings {
        member_id: 0xd1,
        cluster_id: CLUSTER,
        advertise_peer_urls: vec![],
        snapshot_dir: DIR.into(),
        disk: Arc::new(FaultyDisk::new(1)),
        connector: Connector::default(),
        heartbeat_interval: PATIENCE,
        dial_timeout: PATIENCE,
        read_timeout: PATIENCE,
        write_timeout: PATIENCE,
    };
    let listeners = vec![Port {
        listener: Listener::Unix(listener),
        secure: None,
    }];
    let transport = Transport::start(settings, host, Arc::new(Echo), listeners).unwrap();
    let other = Member::start(0xd2);
    let url = format!("unix://{}", path.display());
    other.transport.set_peer(0xd1, vec![url.clone()]);
    transport.set_peer(0xd2, vec![other.url()]);
    other.transport.send(vec![heartbeat(0xd2, 0xd1)]);
    loop {
        if let Told::Messages(messages) = told.recv_timeout(PATIENCE).unwrap() {
            assert_eq!(messages, [heartbeat(0xd2, 0xd1)]);
            break;
        }
    }
    let client = Asker::new(1000);
    assert_eq!(client.get(&url, "/version").unwrap().body(), "/version");
    transport.stop();
    std::fs::remove_dir_all(&dir).unwrap();
}
