//! Limits, from both sides.

use crate::fake::*;
use bytes::Bytes;
use quorate_transport::*;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Time in which anything happens that happens at all.
const LONG: Duration = Duration::from_secs(60);

async fn ends(client: h2::client::SendRequest<Bytes>) -> h2::Error {
    let ready = tokio::time::timeout(LONG, async {
        loop {
            match client.clone().ready().await {
                Ok(_) => tokio::task::yield_now().await,
                Err(error) => return error,
            }
        }
    });
    ready.await.expect("the server ends the connection")
}

#[tokio::test]
async fn heads_have_a_size() {
    let server = Server::start();
    let client = server.client().await;
    let echo = async |len: usize| {
        let value = "y".repeat(len);
        let request = with_headers("/t.T/Echo", &[("x", &value)]);
        call_request(&client, request, framed(b"x")).await.unwrap()
    };
    assert_eq!(echo(60_000).await.answer(), b"x");
    assert_eq!(echo(66_000).await.http, 431);
    assert_eq!(echo(10).await.answer(), b"x");
}

#[tokio::test]
async fn the_heads_of_open_calls_are_bounded_together() {
    let server = Server::with(Limits {
        open_heads_bytes_max: 100_000,
        ..Limits::default()
    });
    let client = server.client().await;
    let value = "y".repeat(9000);
    let opened = async || begin(&client, with_headers("/t.T/Chat", &[("x", &value)])).await;
    let mut calls = Vec::new();
    for _ in 0..10 {
        calls.push(opened().await);
    }
    assert_eq!(call(&client, "/t.T/Echo", b"x").await.answer(), b"x");
    calls.push(opened().await);
    let error = ends(client).await;
    assert_eq!(error.reason(), Some(h2::Reason::ENHANCE_YOUR_CALM));
}

#[tokio::test]
async fn trailers_are_not_collected_without_end() {
    let mut server = Server::start();
    let client = server
        .client_with(h2::client::Builder::new().initial_max_send_streams(2000))
        .await;
    let mut calls = Vec::new();
    for n in 0..1001 {
        let (response, mut send) = begin(&client, request("/t.T/Later")).await;
        send.send_data(framed(b"x"), false).unwrap();
        let trailers = [("x".parse().unwrap(), "y".parse().unwrap())];
        send.send_trailers(trailers.into_iter().collect()).unwrap();
        calls.push((response, server.later_call().await));
        if n == 900 {
            assert_eq!(call(&client, "/t.T/Echo", b"x").await.answer(), b"x");
        }
    }
    let error = ends(client).await;
    assert_eq!(error.reason(), Some(h2::Reason::ENHANCE_YOUR_CALM));
}

#[tokio::test]
async fn whoever_holds_more_than_a_share_is_sent_away_and_others_go_on() {
    let server = Server::holding(1_000_000, Limits::default());
    let modest = server.client().await;
    let greedy = server.client().await;
    let part = framed(&[7; 900_000]).slice(..800_000);
    let begun = async |client| {
        let (response, mut send) = begin(client, request("/t.T/Echo")).await;
        send.send_data(part.clone(), false).unwrap();
        (response, send)
    };
    let _first = begun(&greedy).await;
    let _small = begin(&modest, request("/t.T/Chat")).await;
    assert_eq!(call(&greedy, "/t.T/Echo", b"x").await.answer(), b"x");
    let _second = begun(&greedy).await;
    let error = ends(greedy).await;
    assert_eq!(error.reason(), Some(h2::Reason::ENHANCE_YOUR_CALM));
    assert_eq!(call(&modest, "/t.T/Echo", b"x").await.answer(), b"x");
}

#[tokio::test]
async fn a_connection_that_says_nothing_is_closed() {
    let server = Server::with(Limits {
        handshake_time_max: Duration::from_millis(20),
        ..Limits::default()
    });
    for said in [&b""[..], b"PRI * HTTP/2.0\r\n\r\nSM"] {
        let mut socket = TcpStream::connect(server.address).await.unwrap();
        socket.write_all(said).await.unwrap();
        let read = tokio::time::timeout(LONG, socket.read(&mut [0; 1])).await;
        assert_eq!(read.expect("the server closes it").unwrap_or(0), 0);
    }
}

/// What the server says to an HTTP/1 request before it closes the connection.
async fn exchange(server: &Server, request: &str) -> String {
    let mut socket = TcpStream::connect(server.address).await.unwrap();
    socket.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    let read = tokio::time::timeout(LONG, socket.read_to_string(&mut response)).await;
    read.expect("the server closes the connection").unwrap();
    response
}

#[tokio::test]
async fn a_body_that_does_not_come_is_not_waited_for() {
    let server = Server::with(Limits {
        http_body_time_max: Duration::from_millis(20),
        plain_http2: true,
        ..Limits::default()
    });
    for framing in ["content-length: 100", "transfer-encoding: chunked"] {
        let request = format!("POST / HTTP/1.1\r\nhost: x\r\n{framing}\r\n\r\n5\r\nhello\r\n");
        let response = exchange(&server, &request).await;
        assert!(response.starts_with("HTTP/1.1 408"), "{response}");
    }
    let client = server.client().await;
    let plain = with_headers("/", &[("content-type", "text/plain")]);
    let (response, _send) = begin(&client, plain).await;
    assert_eq!(finish(response).await.unwrap().http, 408);
}

#[tokio::test]
async fn a_body_that_is_announced_as_too_large_is_not_read() {
    let server = Server::with(Limits {
        http_body_bytes_max: 1000,
        ..Limits::default()
    });
    let request = "POST / HTTP/1.1\r\nhost: x\r\ncontent-length: 1001\r\n\r\n";
    let response = exchange(&server, request).await;
    assert!(response.starts_with("HTTP/1.1 413"), "{response}");
}

#[tokio::test]
async fn what_go_s_server_refuses_is_refused_in_its_words() {
    let server = Server::start();
    let text = "content-type: text/plain; charset=utf-8\r\n";
    for (head, status, kind, body) in [
        (
            "",
            "400 Bad Request",
            text,
            "400 Bad Request: missing required Host header",
        ),
        (
            "host: a\r\nhost: b\r\n",
            "400 Bad Request",
            text,
            "400 Bad Request",
        ),
        (
            "host: a\r\ntransfer-encoding: chunked, chunked\r\n",
            "501 Not Implemented",
            text,
            "Unsupported transfer encoding",
        ),
        (
            "host: a\r\ntransfer-encoding: chunked\r\ntransfer-encoding: chunked\r\n",
            "501 Not Implemented",
            text,
            "Unsupported transfer encoding",
        ),
        (
            "host: a\r\nexpect: miracles\r\n",
            "417 Expectation Failed",
            "",
            "",
        ),
    ] {
        let request = format!("POST / HTTP/1.1\r\n{head}\r\n0\r\n\r\n");
        let response = exchange(&server, &request).await;
        let (head, rest) = response
            .split_once("\r\n\r\n")
            .expect("a response has a head");
        assert!(
            head.starts_with(&format!("HTTP/1.1 {status}\r\n")),
            "{response}"
        );
        assert_eq!(
            format!("{head}\r\n").contains(text),
            !kind.is_empty(),
            "{response}"
        );
        assert_eq!(rest, body);
    }
    // HTTP/1.0 knows no hosts.
    let response = exchange(&server, "GET /old HTTP/1.0\r\n\r\n").await;
    assert!(response.ends_with("GET /old 0"), "{response}");
}

#[tokio::test]
async fn the_query_of_an_open_request_counts_towards_its_head() {
    let server = Server::with(Limits {
        open_heads_bytes_max: 20_000,
        plain_http2: true,
        ..Limits::default()
    });
    let client = server.client().await;
    let path = format!("/?{}", "y".repeat(9000));
    let opened = async || {
        begin(
            &client,
            with_headers(&path, &[("content-type", "text/plain")]),
        )
        .await
    };
    let _within = [opened().await, opened().await];
    assert_eq!(call(&client, "/t.T/Echo", b"x").await.answer(), b"x");
    let _beyond = opened().await;
    assert_eq!(
        ends(client).await.reason(),
        Some(h2::Reason::ENHANCE_YOUR_CALM)
    );
}

#[tokio::test]
async fn the_sinks_of_streams_over_plain_http_2_count_while_their_client_takes_nothing() {
    let server = Server::holding(
        10 * SINK_LIMIT_BYTES,
        Limits {
            plain_http2: true,
            ..Limits::default()
        },
    );
    let client = server
        .client_with(h2::client::Builder::new().initial_window_size(0))
        .await;
    let mut streams = Vec::new();
    for count in 1..=11 {
        let (mut response, mut send) = begin(
            &client,
            with_headers("/endless", &[("content-type", "text/plain")]),
        )
        .await;
        send.send_data(Bytes::new(), true).unwrap();
        if count < 10 {
            assert_eq!((&mut response).await.unwrap().status(), 200);
        }
        streams.push((response, send));
    }
    assert_eq!(
        ends(client).await.reason(),
        Some(h2::Reason::ENHANCE_YOUR_CALM)
    );
}
