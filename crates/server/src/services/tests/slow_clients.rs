//! Clients that do not read, and what others notice of them.

use crate::services::long_answers::STALLED_MAX;
use crate::testing::{Stream, TestServer, all_keys, whole};
use crate::transport::{Body, Code};
use prost::Message;
use quorate_api::Method;
use quorate_api::etcdserverpb::watch_request::RequestUnion;
use quorate_api::etcdserverpb::{
    CompactionRequest, PutRequest, RangeRequest, RangeResponse, RangeStreamResponse, RequestOp,
    SnapshotResponse, TxnRequest, WatchCreateRequest, WatchRequest, request_op,
};
use std::time::{Duration, Instant};

#[test]
fn streams_that_nobody_reads_hold_up_no_other_read() {
    let served = TestServer::with_keys();
    let mut streams: Vec<Stream> = (0..8)
        .map(|_| served.open(Method::KVRangeStream, &all_keys()))
        .collect();
    let _snapshots: Vec<Stream> = (0..4)
        .map(|_| served.open(Method::MaintenanceSnapshot, &()))
        .collect();
    let answer = served.ask(Method::KVRange, &all_keys()).unwrap();
    let answer = RangeResponse::decode(whole(answer)).unwrap();
    assert_eq!(answer.kvs.len(), 100);

    // The streams go on where they stood.
    let (mut kvs, mut last) = (Vec::new(), RangeResponse::default());
    loop {
        match served.next(&mut streams[3]) {
            Ok(message) => {
                let chunk = RangeStreamResponse::decode(message).unwrap();
                last = chunk.range_response.unwrap();
                kvs.append(&mut last.kvs);
            }
            Err(status) => {
                assert_eq!(status.code, Code::Ok);
                break;
            }
        }
    }
    assert_eq!(kvs, answer.kvs);
    assert_eq!((last.count, last.more), (100, false));
    assert_eq!(last.header, answer.header);
}

#[test]
fn a_range_stream_stays_at_its_revision_until_that_is_compacted() {
    let served = TestServer::with_keys();
    let mut stream = served.open(Method::KVRangeStream, &all_keys());
    let first = RangeStreamResponse::decode(served.next(&mut stream).unwrap()).unwrap();
    assert_eq!(first.range_response.unwrap().kvs.len(), 10);
    let put = PutRequest {
        key: "k099".into(),
        ..Default::default()
    };
    served.ask(Method::KVPut, &put).unwrap();
    let second = RangeStreamResponse::decode(served.next(&mut stream).unwrap()).unwrap();
    assert!(!second.range_response.unwrap().kvs.is_empty());
    let compaction = CompactionRequest {
        revision: 102,
        physical: false,
    };
    served.ask(Method::KVCompact, &compaction).unwrap();
    let ended = loop {
        if let Err(status) = served.next(&mut stream) {
            break status;
        }
    };
    assert_eq!(ended, quorate_api::Error::Compacted.into());
}

#[test]
fn what_nobody_takes_gives_the_file_back() {
    let served = TestServer::with_keys();
    let Body::Source { mut source, .. } = served.ask(Method::KVRange, &all_keys()).unwrap() else {
        panic!("a long range is taken from the file");
    };
    assert!(source.next_chunk(1000).is_some());
    let mut snapshot = served.open(Method::MaintenanceSnapshot, &());
    assert!(served.next(&mut snapshot).is_ok());

    let later = Instant::now() + 2 * STALLED_MAX;
    assert!(served.services.long_answers.older(later).is_some());
    served.services.look_at_clock(later);
    assert_eq!(served.services.long_answers.older(later), None);
    let rest = std::iter::from_fn(|| source.next_chunk(usize::MAX));
    assert!(rest.take(2).count() < 2, "only what was copied is left");
    let ended = loop {
        if let Err(status) = served.next(&mut snapshot) {
            break status;
        }
    };
    assert_eq!(ended.code, Code::DeadlineExceeded);
}

#[test]
fn a_watcher_that_does_not_read_gives_the_file_back() {
    let served = TestServer::with_keys();
    for fragment in [false, true] {
        let RangeRequest { key, range_end, .. } = all_keys();
        let create = WatchCreateRequest {
            key,
            range_end,
            prev_kv: true,
            fragment,
            ..Default::default()
        };
        let request = WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(create)),
        };
        let mut stream = served.open(Method::WatchWatch, &request);
        assert!(served.next(&mut stream).is_ok(), "created");
        write_all_keys_at_once(&served);
        let Body::Source { mut source, .. } = served.next_body(&mut stream).unwrap() else {
            panic!("events of more than 1 MiB are taken from the file");
        };
        assert!(source.next_chunk(1000).is_some());

        let later = Instant::now() + STALLED_MAX + Duration::from_secs(1);
        let (taking, _) = served.services.long_answers.older(later).unwrap();
        assert_eq!(
            taking.to_string(),
            "the events of a large revision that @ takes"
        );
        served.services.look_at_clock(later);
        assert_eq!(served.services.long_answers.older(later), None);
        let rest = std::iter::from_fn(|| source.next_chunk(usize::MAX));
        assert!(
            rest.take(2).count() < 2,
            "no more than the message's head is left"
        );
        let ended = loop {
            match served.next_body(&mut stream) {
                // A fragment behind it.
                Ok(Body::Source { len, mut source }) => {
                    let rest = std::iter::from_fn(|| source.next_chunk(len));
                    assert!(rest.map(|chunk| chunk.len()).sum::<usize>() < len);
                }
                Ok(_) => panic!("the events are not in memory"),
                Err(status) => break status,
            }
        };
        assert_eq!(ended.code, Code::DeadlineExceeded);
    }
}

/// Writes all of [`all_keys`] in one revision.
fn write_all_keys_at_once(served: &TestServer) {
    let put = |i| RequestOp {
        request: Some(request_op::Request::RequestPut(PutRequest {
            key: format!("k{i:03}").into(),
            // All of them are less than a request may have.
            value: vec![b'w'; 14_000].into(),
            ..Default::default()
        })),
    };
    let txn = TxnRequest {
        success: (0..100).map(put).collect(),
        ..Default::default()
    };
    served.ask(Method::KVTxn, &txn).unwrap();
}

#[test]
fn a_snapshot_says_what_is_still_to_come() {
    let served = TestServer::with_keys();
    let mut snapshot = served.open(Method::MaintenanceSnapshot, &());
    let mut pieces = Vec::new();
    while let Ok(message) = served.next(&mut snapshot) {
        pieces.push(SnapshotResponse::decode(message).unwrap());
    }
    let mut left: u64 = pieces.iter().map(|piece| piece.blob.len() as u64).sum();
    for piece in &pieces {
        left -= piece.blob.len() as u64;
        assert_eq!(piece.remaining_bytes, left);
    }
    assert_eq!(pieces.last().unwrap().blob.len(), 32);
}
