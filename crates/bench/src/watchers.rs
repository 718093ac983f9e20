//! Many watchers on a few streams, and the number of events that they receive.

use crate::connection::OnMessage;
use crate::connection_pool::ConnectionPool;
use crate::process::Server;
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use quorate_api::Method;
use quorate_api::etcdserverpb::watch_request::RequestUnion;
use quorate_api::etcdserverpb::{WatchCreateRequest, WatchRequest};
use std::io;
use std::time::{Duration, Instant};

/// The fields of a `WatchResponse`, with the number of its events instead of the events.
#[derive(Debug, Default, PartialEq, Eq)]
struct ResponseSummary {
    watch_id: u64,
    created: bool,
    canceled: bool,
    events: u64,
}

/// Watchers that the server has created.
pub struct Watchers {
    pool: ConnectionPool,
    /// The number of events, by stream and watch id.
    received: Vec<Vec<u64>>,
    created: usize,
    /// The number of events of all watchers.
    pub events: u64,
    /// The number of watchers that have received `events_expected` events.
    pub done: usize,
    events_expected: u64,
    failure: Option<String>,
}

impl Watchers {
    /// Opens the streams and creates `count` watchers on them. Returns when all are created; some
    /// events may have come already. `create` gets the number of a watcher within its stream. A
    /// watcher is done when it has received `events_expected` events.
    pub fn open(
        server: &Server,
        streams: usize,
        count: usize,
        events_expected: u64,
        create: &dyn Fn(usize) -> WatchCreateRequest,
    ) -> io::Result<Watchers> {
        let message = |number| {
            let request = WatchRequest {
                request_union: Some(RequestUnion::CreateRequest(create(number))),
            };
            request.encode_to_vec()
        };
        let mut pool = ConnectionPool::open(server.endpoint(), streams)?;
        for connection in &mut pool.connections {
            let id = connection.start(
                Method::WatchWatch,
                &message(0),
                false,
                OnMessage::Deliver,
                0,
            );
            for number in 1..count / streams {
                connection.send(id, &message(number), false);
            }
        }
        pool.flush()?;
        let mut watchers = Watchers {
            pool,
            received: vec![vec![0; count]; streams],
            created: 0,
            events: 0,
            done: 0,
            events_expected,
            failure: None,
        };
        let deadline = Instant::now() + Duration::from_secs(60);
        while watchers.created < count {
            if Instant::now() > deadline {
                return Err(io::Error::other(
                    "the server did not create all watchers within a minute",
                ));
            }
            watchers.wait(deadline)?;
        }
        Ok(watchers)
    }

    /// Waits for responses or until the deadline, and counts the events.
    pub fn wait(&mut self, deadline: Instant) -> io::Result<()> {
        let Watchers {
            pool,
            received,
            created,
            events,
            done,
            events_expected,
            failure,
        } = self;
        let mut finished = Vec::new();
        pool.wait(deadline, &mut finished, &mut |stream, _, message| {
            let response = match summarize(message) {
                Ok(response) => response,
                Err(error) => {
                    *failure = Some(format!(
                        "the server sent a malformed watch response: {error}"
                    ));
                    return;
                }
            };
            if response.canceled {
                *failure = Some("the server cancelled a watcher".to_owned());
            }
            *created += usize::from(response.created);
            *events += response.events;
            let Some(of_watcher) = received[stream].get_mut(response.watch_id as usize) else {
                *failure = Some(format!("there is no watcher {}", response.watch_id));
                return;
            };
            let before = *of_watcher;
            *of_watcher += response.events;
            *done += usize::from(before < *events_expected && *of_watcher >= *events_expected);
        })?;
        match failure.take() {
            Some(text) => Err(io::Error::other(text)),
            None if !finished.is_empty() => Err(io::Error::other("a watch stream ended")),
            None => Ok(()),
        }
    }
}

/// Decodes the fields of a `WatchResponse`, and counts its events without decoding them.
fn summarize(mut message: &[u8]) -> Result<ResponseSummary, prost::DecodeError> {
    let mut response = ResponseSummary::default();
    while !message.is_empty() {
        let (tag, wire) = decode_key(&mut message)?;
        match (tag, wire) {
            (2, WireType::Varint) => response.watch_id = decode_varint(&mut message)?,
            (3, WireType::Varint) => response.created = decode_varint(&mut message)? != 0,
            (4, WireType::Varint) => response.canceled = decode_varint(&mut message)? != 0,
            _ => {
                response.events += u64::from(tag == 11);
                skip_field(wire, tag, &mut message, DecodeContext::default())?;
            }
        }
    }
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_api::etcdserverpb::{ResponseHeader, WatchResponse};
    use quorate_api::mvccpb::{Event, KeyValue};

    #[test]
    fn events_are_counted_without_decoding_them() {
        let event = Event {
            kv: Some(KeyValue {
                key: "k".into(),
                value: vec![7; 300].into(),
                ..KeyValue::default()
            }),
            ..Event::default()
        };
        let response = WatchResponse {
            header: Some(ResponseHeader {
                revision: 9,
                ..ResponseHeader::default()
            }),
            watch_id: 300,
            events: vec![event; 5],
            ..WatchResponse::default()
        };
        let summary = summarize(&response.encode_to_vec()).expect("a message");
        let expected = ResponseSummary {
            watch_id: 300,
            events: 5,
            ..ResponseSummary::default()
        };
        assert_eq!(summary, expected);
        assert!(summarize(&[0x5a, 200]).is_err());
    }
}
