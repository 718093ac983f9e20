//! Streams in both directions.

use super::fake::*;
use bytes::Bytes;
use quorate_transport::*;
use std::future::Future;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

#[tokio::test]
async fn messages_go_both_ways_and_the_service_ends_it() {
    let mut server = Server::start();
    let client = server.client().await;
    let (response, mut send) = begin(&client, request("/t.T/Chat")).await;
    let sink = server.opened().await;
    let both = [framed(b"one"), framed(b"two")].concat();
    send.send_data(both.into(), false).unwrap();
    for expected in ["one", "two"] {
        match server.event().await {
            Event::Message(message) => {
                assert_eq!(message, expected);
                sink.send(message.into());
            }
            other => panic!("{other:?}"),
        }
    }
    send.send_data(Bytes::new(), true).unwrap();
    assert!(matches!(server.event().await, Event::HalfClose));
    sink.send(Body::Parts(vec![
        Bytes::from_static(b"th"),
        Bytes::from_static(b"ree"),
    ]));
    assert!(!sink.is_closed());
    sink.close(Status::new(Code::Unavailable, "enough"));
    let outcome = finish(response).await.unwrap();
    assert_eq!(
        outcome.data,
        [framed(b"one"), framed(b"two"), framed(b"three")].concat()
    );
    assert_eq!(
        (
            outcome.trailers["grpc-status"].to_str().unwrap(),
            outcome.message()
        ),
        ("14", "enough")
    );
    assert!(matches!(server.event().await, Event::HandlerDropped));
    assert!(sink.is_closed());
    sink.send(b"too late".to_vec().into());
}

#[tokio::test]
async fn a_server_stream_begins_when_its_client_has_sent_one_message_and_half_closed() {
    let server = Server::start();
    let client = server.client().await;
    let outcome = call(&client, "/t.T/List", b"500").await;
    let expected: Vec<u8> = (0..500)
        .flat_map(|n| framed(n.to_string().as_bytes()))
        .collect();
    assert_eq!(outcome.data, expected);
    assert_eq!(outcome.code(), "0");

    let (mut response, mut send) = begin(&client, request("/t.T/List")).await;
    send.send_data(framed(b"1"), false).unwrap();
    // Another call is answered, and this one is not.
    let echo = call(&client, "/t.T/Echo", b"x").await;
    assert_eq!(echo.answer(), b"x");
    let early = std::future::poll_fn(|cx| Poll::Ready(Pin::new(&mut response).poll(cx)));
    assert!(early.await.is_pending());
    send.send_data(Bytes::new(), true).unwrap();
    assert_eq!(finish(response).await.unwrap().data, framed(b"0"));

    let refused = async |messages: &[&[u8]]| {
        let (response, mut send) = begin(&client, request("/t.T/List")).await;
        for message in messages {
            send.send_data(framed(message), false).unwrap();
        }
        // After two messages the server may have ended the call.
        let _ended = send.send_data(Bytes::new(), true);
        let outcome = finish(response).await.unwrap();
        assert!(outcome.data.is_empty());
        assert_eq!(outcome.code(), "13");
        outcome.message().to_owned()
    };
    assert_eq!(
        refused(&[]).await,
        "cardinality violation: received no request message from non-client-streaming RPC"
    );
    assert_eq!(
        refused(&[b"1", b"2"]).await,
        "cardinality violation: received multiple request messages for non-client-streaming RPC"
    );
}

#[tokio::test]
async fn a_client_that_does_not_end_its_request_is_not_waited_for_without_end() {
    let server = Server::with(Limits {
        http_body_time_max: Duration::from_millis(20),
        ..Limits::default()
    });
    let client = server.client().await;
    let (response, mut send) = begin(&client, request("/t.T/List")).await;
    send.send_data(framed(b"1"), false).unwrap();
    let outcome = finish(response).await.unwrap();
    assert_eq!(
        (outcome.code(), outcome.message()),
        (
            "4",
            "transport: the client took too long to end its request"
        )
    );
}

#[tokio::test]
async fn a_stream_may_be_refused_at_once_or_by_a_message() {
    let mut server = Server::start();
    let client = server.client().await;
    let outcome = call(&client, "/t.T/Closed", b"x").await;
    assert_eq!((outcome.code(), outcome.message()), ("7", "closed"));
    let outcome = call(&client, "/t.T/Chat", b"refuse").await;
    assert_eq!((outcome.code(), outcome.message()), ("3", "refused"));
    server.opened().await;
    assert!(matches!(server.event().await, Event::HandlerDropped));
}

#[tokio::test]
async fn a_cancelled_stream_hears_of_it_once() {
    let mut server = Server::start();
    let client = server.client().await;
    // Before and after the client's end of messages.
    for half_closed in [false, true] {
        let (response, mut send) = begin(&client, request("/t.T/Chat")).await;
        let sink = server.opened().await;
        if half_closed {
            send.send_data(Bytes::new(), true).unwrap();
            assert!(matches!(server.event().await, Event::HalfClose));
        }
        send.send_reset(h2::Reason::CANCEL);
        drop(response);
        assert!(matches!(server.event().await, Event::Cancel));
        assert!(matches!(server.event().await, Event::HandlerDropped));
        assert!(sink.is_closed());
    }
}

#[tokio::test]
async fn a_lost_connection_cancels_its_streams() {
    let mut server = Server::start();
    let client = server.client().await;
    let call = begin(&client, request("/t.T/Chat")).await;
    server.opened().await;
    drop((client, call));
    assert!(matches!(server.event().await, Event::Cancel));
    assert!(matches!(server.event().await, Event::HandlerDropped));
}

#[tokio::test]
async fn a_deadline_cancels_a_stream() {
    let mut server = Server::start();
    let client = server.client().await;
    let (response, _send) = begin(
        &client,
        with_headers("/t.T/Chat", &[("grpc-timeout", "20m")]),
    )
    .await;
    server.opened().await;
    assert_eq!(finish(response).await.unwrap().code(), "4");
    assert!(matches!(server.event().await, Event::Cancel));
}

#[tokio::test]
async fn a_full_sink_waits_for_the_peer_to_read() {
    let mut server = Server::start();
    let client = server
        .client_with(h2::client::Builder::new().initial_window_size(10_000))
        .await;
    let (response, mut send) = begin(&client, request("/t.T/Chat")).await;
    let sink = server.opened().await;
    let mut sent = 0;
    while sink.writable() > 0 {
        sink.send(counted(sent, sent + 10_000).into());
        sent += 10_000;
    }
    assert!(
        (SINK_LIMIT_BYTES..SINK_LIMIT_BYTES + 30_000).contains(&sent),
        "{sent}"
    );
    // While it is full, the client's messages wait as well.
    send.send_data(framed(b"waits"), false).unwrap();
    let echo = call(&client, "/t.T/Echo", b"x").await;
    assert_eq!(echo.answer(), b"x");
    while let Ok(event) = server.events.try_recv() {
        assert!(matches!(event, Event::Flush), "{event:?}");
    }

    let (_, mut body) = response.await.unwrap().into_parts();
    let reading = tokio::spawn(async move { read_all(&mut body).await.unwrap() });
    let mut heard = [false; 2];
    while heard != [true; 2] {
        match server.event().await {
            Event::Writable => heard[0] = true,
            Event::Message(message) => heard[1] = message == "waits",
            other => panic!("{other:?}"),
        }
    }
    assert!(sink.writable() >= SINK_LIMIT_BYTES / 2);
    sink.close(Status::ok());
    let data = reading.await.unwrap();
    assert_eq!(data.len(), sent / 10_000 * 10_005);
    assert_eq!(data[data.len() - 10_000..], counted(sent - 10_000, sent));
}

#[tokio::test]
async fn a_service_that_holds_messages_holds_their_stream_back() {
    let mut server = Server::start();
    let client = server.client().await;
    let (_response, mut send) = begin(&client, request("/t.T/Chat")).await;
    let sink = server.opened().await;
    let held = [
        sink.hold(SINK_LIMIT_BYTES / 2),
        sink.hold(SINK_LIMIT_BYTES / 2),
    ];
    send.send_data(framed(b"waits"), false).unwrap();
    // Other calls of the connection do not wait.
    let echo = call(&client, "/t.T/Echo", b"x").await;
    assert_eq!(echo.answer(), b"x");
    while let Ok(event) = server.events.try_recv() {
        assert!(matches!(event, Event::Flush), "{event:?}");
    }
    drop(held);
    assert!(matches!(server.event().await, Event::Message(message) if message == "waits"));
}

#[tokio::test]
async fn messages_of_any_thread_keep_their_order() {
    let mut server = Server::start();
    let client = server.client().await;
    let (response, _send) = begin(&client, request("/t.T/Chat")).await;
    let sink = server.opened().await;
    let sending = std::thread::spawn(move || {
        for n in 0..2000_u32 {
            let mut batch = WakeBatch::new();
            sink.send_in(n.to_be_bytes().to_vec().into(), &mut batch);
        }
        sink.close(Status::ok());
    });
    let outcome = finish(response).await.unwrap();
    sending.join().unwrap();
    let expected: Vec<u8> = (0..2000_u32)
        .flat_map(|n| framed(&n.to_be_bytes()))
        .collect();
    assert_eq!(outcome.data, expected);
}

#[tokio::test]
async fn small_messages_that_wait_leave_together() {
    let mut server = Server::start();
    let client = server.client().await;
    let (response, _send) = begin(&client, request("/t.T/Chat")).await;
    let sink = server.opened().await;
    let sizes = [0, 1, 100, 15_000, 3000, 20_000, 7, 8];
    // On the connection's thread, so that it sends none before all are queued.
    let (_later, mut later) = begin(&client, request("/t.T/Later")).await;
    later.send_data(framed(b"x"), true).unwrap();
    let (_, responder, _) = server.later_call().await;
    let sending = sink.clone();
    let queue = move || {
        for (n, size) in sizes.iter().enumerate() {
            sending.send(vec![n as u8; *size].into());
        }
        sending.close(Status::ok());
        Ok(Bytes::new().into())
    };
    responder.respond_with(queue, &mut WakeBatch::new());
    let (_, mut body) = response.await.unwrap().into_parts();
    let (mut data, mut payloads) = (Vec::new(), 0);
    while let Some(part) = body.data().await {
        let part = part.unwrap();
        body.flow_control().release_capacity(part.len()).unwrap();
        data.extend_from_slice(&part);
        payloads += 1;
    }
    let expected: Vec<u8> = sizes
        .iter()
        .enumerate()
        .flat_map(|(n, size)| framed(&vec![n as u8; *size]))
        .collect();
    assert_eq!(data, expected);
    // Four together; one; one that needs two frames; two together.
    assert!(payloads <= 6, "{payloads}");
    assert_eq!(sink.writable(), SINK_LIMIT_BYTES);
}

#[tokio::test]
async fn a_flood_of_small_messages_is_taken() {
    let mut server = Server::start();
    let client = server.client().await;
    let (response, mut send) = begin(&client, request("/t.T/Chat")).await;
    let sink = server.opened().await;
    for n in 0..30_000_u32 {
        send.send_data(framed(&n.to_be_bytes()), n == 29_999)
            .unwrap();
    }
    for n in 0..30_000_u32 {
        match server.event().await {
            Event::Message(message) => assert_eq!(message, n.to_be_bytes().to_vec()),
            other => panic!("{other:?}"),
        }
    }
    assert!(matches!(server.event().await, Event::HalfClose));
    sink.close(Status::ok());
    assert_eq!(
        tokio::time::timeout(Duration::from_secs(10), finish(response))
            .await
            .unwrap()
            .unwrap()
            .code(),
        "0"
    );
}

#[tokio::test]
async fn a_message_cut_off_by_the_clients_end_is_an_error() {
    let server = Server::start();
    let client = server.client().await;
    let request_of = |path| call_request(&client, request(path), framed(b"hello").slice(..7));
    let outcome = request_of("/t.T/Chat").await.unwrap();
    assert_eq!(
        (outcome.code(), outcome.message()),
        ("13", "unexpected EOF")
    );
    let outcome = request_of("/t.T/Echo").await.unwrap();
    assert_eq!((outcome.code(), outcome.message()), ("2", "unexpected EOF"));
}
