//! KV.RangeStream: a range in chunks, all at one revision.
//!
//! The first chunk is small, so that it arrives soon; the others have about half a megabyte. The
//! last one also has the header, `more` and `count`. Each chunk is read from the newest view, so
//! that a slow client keeps no old view of the database. As in etcd, a compaction of the stream's
//! revision ends the stream.
//!
//! If a request has a sort target and no sort order, each chunk is sorted by that target, as in
//! etcd.

use super::feed::{Feed, Messages, Next};
use super::kv::{Reader, failure, put_header, put_summary};
use super::{Services, checks, decode, store_status};
use crate::transport::{Body, Code, Status, StreamHandler, StreamSink};
use bytes::Bytes;
use prost::encoding::encode_varint;
use quorate_api::etcdserverpb::{RangeRequest, ResponseHeader};
use quorate_failpoints::fail_point;
use quorate_node::Reply as MemberReply;
use quorate_node::store::range::{Chunks, has_filters, is_default_order};
use std::sync::Arc;

/// The number of keys in the first chunk.
const FIRST_KEYS: usize = 10;
/// The size of the other chunks.
const CHUNK_BYTES: usize = 512 * 1024;

struct RangeStream {
    reader: Arc<Reader>,
    sink: StreamSink,
    feed: Arc<Feed<Responses>>,
    begun: bool,
}

impl Services {
    pub(super) fn open_range_stream(&self, sink: StreamSink) -> Box<dyn StreamHandler> {
        Box::new(RangeStream {
            reader: self.reader(),
            feed: Feed::new(sink.clone(), self.member.reads.clone()),
            sink,
            begun: false,
        })
    }
}

impl StreamHandler for RangeStream {
    fn on_message(&mut self, message: Bytes) -> Result<(), Status> {
        if std::mem::replace(&mut self.begun, true) {
            return Err(Status::new(
                Code::Internal,
                "a range stream takes one request",
            ));
        }
        let request: RangeRequest = decode(&message)?;
        checks::range(&request)?;
        if !is_default_order(&request) {
            let what = "RangeStream does not support custom sort orders";
            return Err(Status::new(Code::Unimplemented, what));
        }
        if has_filters(&request) {
            let what = "RangeStream does not support revision filters";
            return Err(Status::new(Code::Unimplemented, what));
        }
        let member = self.reader.member.clone();
        let is_local = request.serializable || member.reads_are_local();
        let chunks = Responses {
            reader: self.reader.clone(),
            chunks: Chunks::new(request),
            header: None,
        };
        let feed = self.feed.clone();
        if is_local {
            feed.begin(chunks);
        } else {
            let sink = self.sink.clone();
            member.linearizable(Box::new(move |reply, _| match reply {
                MemberReply::Ready => feed.begin(chunks),
                other => sink.close(failure(other)),
            }));
        }
        Ok(())
    }

    fn on_half_close(&mut self) {}

    fn on_cancel(&mut self) {
        self.feed.cancel();
    }

    fn on_writable(&mut self) {
        self.feed.on_writable();
    }
}

impl Drop for RangeStream {
    fn drop(&mut self) {
        self.feed.cancel();
    }
}

/// The source of the messages.
struct Responses {
    reader: Arc<Reader>,
    chunks: Chunks,
    /// As of the first chunk.
    header: Option<ResponseHeader>,
}

impl Messages for Responses {
    fn next(&mut self) -> Result<Next, Status> {
        fail_point!("beforeRangeStreamChunk");
        let view = self.reader.member.view();
        let keys = self.header.map_or(FIRST_KEYS, |_| usize::MAX);
        let header = self
            .header
            .get_or_insert_with(|| self.reader.header(view.revision));
        let (kvs, summary) = self
            .chunks
            .next(&view, keys, CHUNK_BYTES)
            .map_err(store_status)?;
        let Some(summary) = summary else {
            return Ok(Next::More(message(vec![kvs])));
        };
        let (mut head, mut tail) = (Vec::new(), Vec::new());
        put_header(&mut head, header);
        put_summary(&mut tail, summary);
        Ok(Next::Last(message(vec![head.into(), kvs, tail.into()])))
    }
}

/// A RangeStreamResponse: one field with the parts of a RangeResponse.
fn message(mut parts: Vec<Bytes>) -> Body {
    let mut prefix = vec![1 << 3 | 2];
    encode_varint(
        parts.iter().map(|part| part.len() as u64).sum(),
        &mut prefix,
    );
    parts.insert(0, prefix.into());
    Body::Parts(parts)
}
