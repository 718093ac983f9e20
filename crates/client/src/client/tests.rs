use super::*;
use quorate_api::etcdserverpb::{StatusRequest, StatusResponse};

#[test]
fn the_futures_of_calls_are_send() {
    fn sendable<T: Send>(_: T) {}
    let client = Client::new(&["127.0.0.1:1"], &Options::default()).expect("an endpoint");
    sendable(client.call::<_, StatusResponse>(Method::MaintenanceStatus, StatusRequest::default()));
    sendable(client.server_streaming::<_, StatusResponse>(
        Method::MaintenanceStatus,
        StatusRequest::default(),
    ));
    sendable(client.status());
}

#[test]
fn endpoints_are_checked() {
    let client = |endpoints: &[&str]| Client::new(endpoints, &Options::default());
    assert!(matches!(client(&[]), Err(Error::NoEndpoint)));
    for bad in ["ftp://a", "http://", "http://a b"] {
        let response = client(&[bad]);
        assert!(
            matches!(&response, Err(Error::Endpoint { endpoint, .. }) if endpoint == bad),
            "{bad}: {response:?}"
        );
    }
    let two = client(&["127.0.0.1:1", "http://localhost:2"]).expect("endpoints");
    assert_eq!(two.endpoints(), ["127.0.0.1:1", "http://localhost:2"]);
    assert!(two.set_endpoints(&[]).is_err());
    two.set_endpoints(&["https://a:3"]).expect("an endpoint");
    assert_eq!(two.clone().endpoints(), ["https://a:3"]);
}

#[test]
fn a_request_that_is_too_large_is_not_sent() {
    let options = Options {
        request_bytes_max: 1,
        ..Options::default()
    };
    let client = Client::new(&["127.0.0.1:1"], &options).expect("an endpoint");
    let large = AuthenticateRequest {
        name: "abc".to_owned(),
        password: String::new(),
    };
    match client.encode_within_limit(Method::AuthAuthenticate, &large) {
        Err(Error::Status { code: 8, text, .. }) => assert!(text.ends_with("(5 vs. 1)")),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_closed_port_is_a_connection_error() {
    // Nothing listens on this port, and no other process can while the socket is bound to it.
    let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
    socket
        .bind("127.0.0.1:0".parse().expect("an address"))
        .expect("a free port");
    let address = socket.local_addr().expect("bound").to_string();
    let options = Options {
        wait_for_ready: false,
        retry: crate::Retry {
            attempts_max: 1,
            ..crate::Retry::default()
        },
        ..Options::default()
    };
    let client = Client::new(&[&address], &options).expect("an endpoint");
    let response: Result<StatusResponse> = client
        .call(Method::MaintenanceStatus, StatusRequest::default())
        .await;
    assert!(
        matches!(&response, Err(Error::Connection { method, unsent: true, .. }) if method.ends_with("/Status")),
        "{response:?}"
    );
}
