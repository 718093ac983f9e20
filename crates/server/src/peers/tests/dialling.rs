//! How this member reaches a peer that the test plays.

use super::*;
use crate::peers::client::ClientError;
use crate::peers::codec::{Encoder, StreamKind};
use http::{Request, StatusCode, Uri};
use quorate_go::url::Url;
use quorate_node::wal::raftpb::put_message;

fn stream_response(chunk: &[u8]) -> Vec<u8> {
    let mut response = b"HTTP/1.1 200 OK\r\nX-Server-Version: 3.7.3\r\n\
        Transfer-Encoding: chunked\r\n\r\n"
        .to_vec();
    response.extend_from_slice(format!("{:x}\r\n", chunk.len()).as_bytes());
    response.extend_from_slice(chunk);
    response.extend_from_slice(b"\r\n");
    response
}

#[test]
fn streams_are_dialled_and_read() {
    let member = Member::start(0x61);
    let raw = RawPeer::start(|heard| {
        let kind = StreamKind::ALL
            .into_iter()
            .find(|kind| heard.path == format!("{}/61", kind.path()));
        let Some(kind) = kind else {
            return Act::Answer(NOT_FOUND.to_vec());
        };
        let (mut encoder, mut chunk) = (Encoder::new(kind), Vec::new());
        encoder.put_link_heartbeat(&mut chunk);
        for index in 0..10 {
            let message = match kind {
                StreamKind::MsgApp => append(0x62, 0x61, index),
                StreamKind::Message => heartbeat(0x62, 0x61),
            };
            encoder.put(&mut chunk, &message);
        }
        // To somebody else, and of a kind that is nobody's to send.
        let local = Message {
            from: 0x62,
            ..Message::new(MessageKind::Hup, 0x61)
        };
        if kind == StreamKind::Message {
            encoder.put(&mut chunk, &heartbeat(0x62, 0x63));
            encoder.put(&mut chunk, &local);
        }
        Act::Stay(stream_response(&chunk))
    });
    member.transport.set_peer(0x62, vec![raw.url()]);
    let (mut appends, mut others) = (Vec::new(), Vec::new());
    while appends.len() < 10 || others.len() < 10 {
        for message in member.messages(1) {
            match message.kind {
                MessageKind::App => appends.push(message),
                _ => others.push(message),
            }
        }
    }
    let expected: Vec<Message> = (0..10).map(|index| append(0x62, 0x61, index)).collect();
    assert_eq!(appends, expected);
    assert_eq!(others, vec![heartbeat(0x62, 0x61); 10]);

    let dialled = raw.wait(|heard| heard.path.starts_with("/raft/stream/"));
    assert_eq!(dialled.method, "GET");
    for (name, value) in [
        ("x-server-from", "61"),
        ("x-server-version", "3.7.3"),
        ("x-min-cluster-version", "3.0.0"),
        ("x-etcd-cluster-id", "c1"),
        ("x-raft-to", "62"),
        ("x-peerurls", &member.url()),
        ("host", &raw.address.to_string()),
    ] {
        assert_eq!(dialled.header(name), value, "{name}");
    }
}

#[test]
fn what_finds_no_stream_is_posted() {
    let member = Member::start(0x71);
    let raw = RawPeer::start(|heard| {
        Act::Answer(match heard.method.as_str() {
            "POST" => NO_CONTENT.to_vec(),
            _ => NOT_FOUND.to_vec(),
        })
    });
    member.transport.set_peer(0x72, vec![raw.url()]);
    for _ in 0..3 {
        member.transport.send(vec![heartbeat(0x71, 0x72)]);
        let heard = raw.wait(|heard| heard.method == "POST");
        assert_eq!(heard.path, "/raft");
        assert_eq!(heard.header("content-type"), "application/protobuf");
        assert_eq!(heard.header("x-server-from"), "71");
        let mut body = Vec::new();
        put_message(&mut body, &heartbeat(0x71, 0x72));
        assert_eq!(heard.body, body);
    }
}

#[test]
fn a_forwarded_write_is_sent_once_though_its_answer_is_lost() {
    let write = Message {
        from: 0x75,
        entries: vec![Entry {
            data: Bytes::from_static(b"a client's write"),
            ..Entry::default()
        }],
        ..Message::new(MessageKind::Prop, 0x76)
    };
    let mut written = Vec::new();
    put_message(&mut written, &write);
    let is_write = move |heard: &Heard| heard.body == written;

    let member = Member::start(0x75);
    let loses_the_answer = is_write.clone();
    let raw = RawPeer::start(move |heard| match heard.method.as_str() {
        "POST" if loses_the_answer(heard) => Act::Reset,
        "POST" => Act::Answer(NO_CONTENT.to_vec()),
        _ => Act::Answer(NOT_FOUND.to_vec()),
    });
    member.transport.set_peer(0x76, vec![raw.url()]);
    // The write gets the heartbeat's connection only if the member has read that answer by then.
    let went_on_a_kept_connection = (0..10_000).any(|_| {
        member.transport.send(vec![heartbeat(0x75, 0x76)]);
        raw.wait(|heard| heard.method == "POST");
        member.transport.send(vec![write.clone()]);
        member.wait_for(Told::Unreachable(0x76));
        let came: Vec<Heard> = raw.heard.try_iter().filter(&is_write).collect();
        assert_eq!(came.len(), 1);
        came[0].before > 0
    });
    assert!(went_on_a_kept_connection);
}

#[test]
fn a_lost_message_is_told_and_another_url_is_tried() {
    let member = Member::start(0x81);
    let gone = RawPeer::start(|_| Act::Close);
    member.transport.set_peer(0x82, vec![gone.url()]);
    member.transport.send(vec![heartbeat(0x81, 0x82)]);
    member.wait_for(Told::Unreachable(0x82));

    let raw = RawPeer::start(|_| Act::Answer(NOT_FOUND.to_vec()));
    let urls = vec!["https://h:1".to_owned(), gone.url(), raw.url()];
    member.transport.set_peer(0x82, urls);
    raw.wait(|heard| heard.path.starts_with("/raft/stream/"));
}

fn answer(status: &str, body: &str) -> Vec<u8> {
    let length = body.len();
    format!(
        "HTTP/1.1 {status}\r\nX-Server-Version: 3.7.3\r\nContent-Length: {length}\r\n\r\n{body}"
    )
    .into()
}

#[test]
fn a_member_learns_that_it_was_removed() {
    let member = Member::start(0x91);
    let raw = RawPeer::start(|heard| {
        Act::Answer(match heard.method.as_str() {
            "POST" => answer(
                "403 Forbidden",
                "{\"message\":\"cannot process message from removed member\"}",
            ),
            _ => NOT_FOUND.to_vec(),
        })
    });
    member.transport.set_peer(0x92, vec![raw.url()]);
    member.transport.send(vec![heartbeat(0x91, 0x92)]);
    member.wait_for(Told::Failed(Failure::Removed));

    // An etcd says so to one that asks for a stream.
    let member = Member::start(0x93);
    let raw = RawPeer::start(|_| Act::Answer(answer("410 Gone", "removed member\n")));
    member.transport.set_peer(0x94, vec![raw.url()]);
    member.wait_for(Told::Failed(Failure::Removed));
}

#[test]
fn no_other_refusal_is_taken_for_a_removal() {
    for refusal in [
        // An earlier quorate to a message for another member.
        answer(
            "403 Forbidden",
            "{\"message\":\"cannot process message to mismatch member\"}",
        ),
        // A proxy.
        answer("403 Forbidden", "<html>Forbidden</html>"),
        answer("403 Forbidden", ""),
        answer("410 Gone", "<html>Gone</html>"),
        // An etcd, to any message that it does not take.
        answer(
            "500 Internal Server Error",
            "error processing raft message\n",
        ),
        answer(
            "412 Precondition Failed",
            "cannot process message to mismatch member\n",
        ),
    ] {
        let member = Member::start(0x95);
        let shown = String::from_utf8_lossy(&refusal).into_owned();
        let raw = RawPeer::start(move |_| Act::Answer(refusal.clone()));
        member.transport.set_peer(0x96, vec![raw.url()]);
        // Both streams are refused, and dialled again after that.
        for _ in 0..3 {
            raw.wait(|heard| heard.path.starts_with(StreamKind::MsgApp.path()));
            raw.wait(|heard| heard.path.starts_with(StreamKind::Message.path()));
        }
        member.transport.send(vec![heartbeat(0x95, 0x96)]);
        member.wait(|told| match told {
            Told::Failed(failure) => panic!("{failure}: {shown}"),
            Told::Unreachable(_) => Some(()),
            _ => None,
        });
    }
}

#[test]
fn members_can_be_asked_other_things() {
    let raw = RawPeer::start(|heard| {
        let body = format!("{} {}", heard.header("x-a"), heard.body.len());
        Act::Answer(answer("418 Teapot", &body))
    });
    let asker = Asker::new(4);
    let mut request = Request::new(Bytes::from_static(b"12345"));
    *request.method_mut() = Method::POST;
    *request.uri_mut() = Uri::from_static("/p?q");
    request.headers_mut().insert("x-a", "a".parse().unwrap());
    let response = asker.send(&raw.url(), request, PATIENCE).unwrap();
    assert_eq!(response.status(), StatusCode::IM_A_TEAPOT);
    assert_eq!(response.headers()["x-server-version"], "3.7.3");
    assert_eq!(response.body(), "a 5");
    let heard = raw.wait(|_| true);
    assert_eq!((&heard.path[..], heard.before), ("/p?q", 0));
    assert_eq!(heard.header("host"), raw.address.to_string());
    // The connection was kept.
    assert_eq!(asker.get(&raw.url(), "/").unwrap().body(), " 0");
    assert_eq!(raw.wait(|_| true).before, 1);
}

#[test]
fn why_a_member_does_not_answer() {
    let long = RawPeer::start(|_| Act::Answer(answer("200 OK", "12345")));
    let asker = Asker::new(4);
    let asked = |url: &str| asker.get(url, "/").unwrap_err();
    assert!(matches!(asked(&long.url()), ClientError::TooLong(4)));
    let closing = RawPeer::start(|_| Act::Close);
    assert!(matches!(asked(&closing.url()), ClientError::Broken(_)));
    assert!(matches!(asked("https://h:1"), ClientError::Dial(_)));
    let nobody = TcpListener::bind("127.0.0.1:0").unwrap();
    let nowhere = format!("http://{}", nobody.local_addr().unwrap());
    drop(nobody);
    assert!(matches!(asked(&nowhere), ClientError::Dial(_)));
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let silent_url = format!("http://{}", silent.local_addr().unwrap());
    let request = Request::new(Bytes::new());
    let late = asker.send(&silent_url, request, Duration::from_millis(10));
    assert!(matches!(late, Err(ClientError::Timeout)));

    let client = asker.client.clone();
    drop(asker);
    let url = Url::parse(&silent_url).unwrap();
    let late = wait(client.send(&url, Request::new(Bytes::new()), PATIENCE));
    assert!(matches!(late, Err(ClientError::Stopped)));
}

#[test]
fn a_request_goes_out_again_only_if_nothing_of_it_was_written() {
    let asker = Asker::new(1000);
    // Each connection ends with its second request, whose answer is lost.
    let raw = RawPeer::start(|heard| match heard.before {
        0 => Act::Answer(answer("200 OK", "")),
        _ => Act::Reset,
    });
    asker.get(&raw.url(), "/first").unwrap();
    let lost = asker.get(&raw.url(), "/lost");
    assert!(matches!(lost, Err(ClientError::Broken(_))));
    asker.get(&raw.url(), "/last").unwrap();
    drop(asker);
    let came: Vec<(String, usize)> = (0..3)
        .map(|_| raw.wait(|_| true))
        .map(|heard| (heard.path, heard.before))
        .collect();
    let expected = [("/first", 0), ("/lost", 1), ("/last", 0)];
    assert_eq!(
        came,
        expected.map(|(path, before)| (path.to_owned(), before))
    );
    assert!(raw.heard.try_recv().is_err());
}

#[test]
fn a_request_beyond_the_limit_is_refused_at_once() {
    let asker = Asker::new(4);
    let (arrived, is_there) = channel();
    let (answer_it, may_answer) = channel::<()>();
    let (arrived, may_answer) = (Mutex::new(arrived), Mutex::new(may_answer));
    let raw = RawPeer::start(move |_| {
        arrived.lock().unwrap().send(()).unwrap();
        let _told_or_over = may_answer.lock().unwrap().recv();
        Act::Answer(answer("200 OK", ""))
    });
    let (client, url) = (asker.client.clone(), Url::parse(&raw.url()).unwrap());
    let first = asker.runtime.spawn(async move {
        let request = Request::new(Bytes::new());
        client.send(&url, request, PATIENCE).await
    });
    is_there.recv_timeout(PATIENCE).unwrap();
    assert!(matches!(asker.get(&raw.url(), "/"), Err(ClientError::Busy)));
    drop(answer_it);
    assert!(asker.runtime.block_on(first).unwrap().is_ok());
    assert!(asker.get(&raw.url(), "/").is_ok());
}
