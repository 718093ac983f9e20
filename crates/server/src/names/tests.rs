use super::*;
use std::future::pending;
use tokio::time::Instant;

/// What an address does, by its port.
const SILENT: u16 = 1;
const REFUSES: u16 = 2;
const ANSWERS: u16 = 3;
const ANSWERS_LATE: u16 = 4;

/// Which address is connected to, and after how many milliseconds of a clock that never waits.
fn connected(ports: &[u16]) -> (io::Result<u16>, u128) {
    let addresses = ports
        .iter()
        .map(|port| SocketAddr::from(([127, 0, 0, 1], *port)));
    let connect = |address: SocketAddr| async move {
        match address.port() {
            SILENT => pending().await,
            REFUSES => return Err(io::ErrorKind::ConnectionRefused.into()),
            ANSWERS_LATE => sleep(Duration::from_millis(400)).await,
            _ => {}
        }
        Ok(address.port())
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build();
    runtime.unwrap().block_on(async {
        let began = Instant::now();
        let outcome = connect_first(addresses.collect(), connect).await;
        (outcome, began.elapsed().as_millis())
    })
}

#[test]
fn a_silent_address_does_not_hide_the_next() {
    for (ports, port, after_ms) in [
        (&[ANSWERS, SILENT][..], ANSWERS, 0),
        (&[SILENT, ANSWERS], ANSWERS, 300),
        (&[SILENT, SILENT, ANSWERS], ANSWERS, 600),
        (&[REFUSES, ANSWERS], ANSWERS, 0),
        // The first one is still waited for.
        (&[ANSWERS_LATE, SILENT], ANSWERS_LATE, 400),
    ] {
        let (outcome, took_ms) = connected(ports);
        assert_eq!((outcome.unwrap(), took_ms), (port, after_ms), "{ports:?}");
    }
}

#[test]
fn the_last_refusal_is_told() {
    let (refused, _) = connected(&[REFUSES, REFUSES]);
    assert_eq!(
        refused.unwrap_err().kind(),
        io::ErrorKind::ConnectionRefused
    );
    let (nobody, _) = connected(&[]);
    assert_eq!(nobody.unwrap_err().to_string(), "no addresses");
}
