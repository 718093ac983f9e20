//! The KV service, but for RangeStream.

use super::long_answers::{self, LongAnswer, LongAnswers};
use super::{Services, checks, decode, not_decoded, store_status};
use crate::driver::ReadPool;
use crate::metrics::METRICS;
use crate::transport::{Body, BodySource, Call, PeerAddress, Reply, Responder, Status};
use bytes::Bytes;
use prost::Message;
use prost::encoding::{encode_varint, encoded_len_varint};
use quorate_api::Error;
use quorate_api::entry::{Cost, Request};
use quorate_api::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, ResponseHeader,
};
use quorate_api::txn::{Op, Txn};
use quorate_api::wire::FromWire;
use quorate_node::store::mvcc::Operations;
use quorate_node::store::range::{Inline, Kvs, Splice, Summary, range, short_range};
use quorate_node::store::txn::{is_read_only, is_serializable, read_only_txn};
use quorate_node::store::{ANSWER_BYTES_MAX, View};
use quorate_node::{ProposalKind, Reply as MemberReply};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Longer ranges are read by the thread pool, shorter ones by the connection's thread.
const INLINE: Inline = Inline {
    keys: 64,
    bytes: 256 * 1024,
};
/// Longer transactions are checked by the thread pool. This length has room for some thousand
/// operations.
const TXN_AT_ONCE_BYTES: usize = 32 * 1024;
/// The capacity with which the buffer for a short answer begins.
const SHORT_ANSWER_BYTES: usize = 512;
/// How many bytes are copied from a view at a time.
const SPLICE_CHUNK_BYTES: usize = 64 * 1024;

impl Services {
    pub(super) fn range(&self, call: &Call) -> Result<Reply, Status> {
        let request: RangeRequest = decode(call.message())?;
        checks::range(&request)?;
        let bytes = call.message().len();
        if request.serializable || self.member.reads_are_local() {
            if let Some(body) = self.reader.short_range(&request)? {
                return Ok(Reply::Now(body));
            }
            let client = call.peer().address.clone();
            let responder = call.long_responder();
            self.reader.range_on_pool(request, bytes, client, responder);
            return Ok(Reply::Later);
        }
        let client = call.peer().address.clone();
        self.reader.read_later(call, move |reader, responder| {
            match reader.short_range(&request).transpose() {
                Some(answer) => responder.respond(answer),
                None => reader.range_on_pool(request, bytes, client, responder),
            }
        });
        Ok(Reply::Later)
    }

    pub(super) fn reader(&self) -> Arc<Reader> {
        self.reader.clone()
    }

    pub(super) fn put(&self, call: &Call) -> Result<Reply, Status> {
        let request: PutRequest = decode(call.message())?;
        checks::put(&request)?;
        if let Some(refused) = self.refuse_for_space(request.cost(), call) {
            return Ok(refused);
        }
        self.propose(&Request::Put(request), ProposalKind::Ordinary, call)
    }

    pub(super) fn delete_range(&self, call: &Call) -> Result<Reply, Status> {
        let request: DeleteRangeRequest = decode(call.message())?;
        checks::delete_range(&request)?;
        self.propose(&Request::DeleteRange(request), ProposalKind::Ordinary, call)
    }

    /// A large transaction takes milliseconds to decode and check, so the thread pool does it:
    /// other connections of this thread need not wait.
    pub(super) fn txn(self: &Arc<Self>, call: &Call) -> Result<Reply, Status> {
        if call.message().len() <= TXN_AT_ONCE_BYTES {
            return self.checked_txn(call);
        }
        let this = self.clone();
        let check = move |call: Call| {
            let reply = this.checked_txn(&call).unwrap_or_else(Reply::Error);
            call.answer(reply);
            this.member.flush();
        };
        let bytes = call.message().len();
        if let Err(call) = self.member.reads.run(call.hand_over(), bytes, check) {
            call.answer(Reply::Error(Error::RequestTooManyRequests.into()));
        }
        Ok(Reply::Later)
    }

    fn checked_txn(&self, call: &Call) -> Result<Reply, Status> {
        let request =
            Txn::of_client(call.message(), self.limits.max_txn_ops).map_err(not_decoded)?;
        let all_members_are_quorate = || {
            self.member
                .all_members_are_quorate(&self.member.borrow_view())
        };
        checks::txn(&request, self.limits.max_txn_ops, all_members_are_quorate)?;
        if !is_read_only(&request) {
            if let Some(refused) = self.refuse_for_space(request.cost(), call) {
                return Ok(refused);
            }
            return self.propose(&Request::Txn(request), ProposalKind::Ordinary, call);
        }
        let message = call.message().clone();
        if is_serializable(&request) || self.member.reads_are_local() {
            if is_small(&self.member.borrow_view(), &request) {
                return self.reader.read_txn(&request).map(Reply::Now);
            }
            self.reader.txn_on_pool(message, call.long_responder());
            return Ok(Reply::Later);
        }
        // Many calls may wait here, so they keep the message, which is much smaller than the
        // decoded transaction.
        drop(request);
        self.reader.read_later(call, move |reader, responder| {
            if message.len() > TXN_AT_ONCE_BYTES {
                return reader.txn_on_pool(message, responder);
            }
            let request = match decode_txn(&message) {
                Ok(request) => request,
                Err(status) => return responder.respond(Err(status)),
            };
            match is_small(&reader.member.borrow_view(), &request) {
                true => responder.respond(reader.read_txn(&request)),
                false => reader.txn_on_pool(message, responder),
            }
        });
        Ok(Reply::Later)
    }

    pub(super) fn compact(&self, call: &Call) -> Result<Reply, Status> {
        let request: CompactionRequest = decode(call.message())?;
        let kind = match request.physical {
            true => ProposalKind::PhysicalCompaction,
            false => ProposalKind::Ordinary,
        };
        self.propose(&Request::Compaction(request), kind, call)
    }
}

/// The gRPC status for a reply that means a failure.
pub(super) fn failure(reply: MemberReply) -> Status {
    match reply {
        MemberReply::Failed(error) | MemberReply::Outcome(Err(error)) => error.into(),
        MemberReply::Outcome(Ok(_)) | MemberReply::Ready => {
            unreachable!("the caller handles success")
        }
    }
}

fn decode_txn(message: &Bytes) -> Result<Txn, Status> {
    Txn::from_wire(message).map_err(not_decoded)
}

/// Whether a read-only transaction is short enough for the connection's thread: it reads single
/// keys alone, and few bytes.
fn is_small(view: &View, request: &Txn) -> bool {
    let compares = request.compares(request.root());
    if request.ops().len() > INLINE.keys as usize
        || compares.iter().any(|compare| !compare.range_end.is_empty())
    {
        return false;
    }
    let Ok(source) = view.source() else {
        return false; // the read on the pool returns the error
    };
    let mut bytes = 0;
    request.outer_ops().all(|op| {
        let Op::Range(range) = op else {
            return false;
        };
        let at = match range.revision {
            ..=0 => source.revision,
            asked => asked,
        };
        let entry = source.root.get(&range.key);
        if let Some(revision) = entry.and_then(|entry| entry.live_at(at)) {
            // A revision that is compacted has no value.
            bytes += source.rows.put(revision).map_or(0, <[u8]>::len);
        }
        range.range_end.is_empty() && bytes <= INLINE.bytes
    })
}

/// Reads the store, on a connection's thread or in the thread pool.
pub(super) struct Reader {
    pub(super) member: crate::driver::Handle,
    pub(super) long_answers: Arc<LongAnswers>,
}

impl Reader {
    pub(super) fn header(&self, revision: i64) -> ResponseHeader {
        ResponseHeader {
            cluster_id: self.member.cluster_id(),
            member_id: self.member.member_id(),
            revision,
            raft_term: self.member.term(),
        }
    }

    /// Runs `read` on the connection's thread when the newest view has every write that was
    /// acknowledged before this call.
    fn read_later(
        self: &Arc<Self>,
        call: &Call,
        read: impl FnOnce(Arc<Reader>, Responder) + Send + 'static,
    ) {
        let (reader, responder) = (self.clone(), call.long_responder());
        self.member
            .linearizable(Box::new(move |reply, batch| match reply {
                MemberReply::Ready => {
                    responder.continue_with(move |responder| read(reader, responder), batch);
                }
                other => responder.respond_in(Err(failure(other)), batch),
            }));
    }

    fn range_on_pool(
        self: &Arc<Self>,
        request: RangeRequest,
        bytes: usize,
        client: PeerAddress,
        responder: Responder,
    ) {
        let this = self.clone();
        read_on(&self.member.reads, responder, bytes, move || {
            this.long_range(&request, client)
        });
    }

    fn txn_on_pool(self: &Arc<Self>, message: Bytes, responder: Responder) {
        let this = self.clone();
        read_on(&self.member.reads, responder, message.len(), move || {
            this.read_txn(&decode_txn(&message)?)
        });
    }

    /// Runs a read in the thread pool, or refuses the call if too many reads wait.
    pub(super) fn on_pool(
        &self,
        responder: Responder,
        read: impl FnOnce() -> Result<Body, Status> + Send + 'static,
    ) {
        read_on(&self.member.reads, responder, 0, read);
    }

    /// Like [`Reader::on_pool`], in the pool for hashes, which take long.
    pub(super) fn on_hash_pool(
        &self,
        responder: Responder,
        read: impl FnOnce() -> Result<Body, Status> + Send + 'static,
    ) {
        read_on(&self.member.hashes, responder, 0, read);
    }

    /// Answers a short range. Returns `None` if the range is too long for a connection's thread.
    fn short_range(&self, request: &RangeRequest) -> Result<Option<Body>, Status> {
        let view = self.member.borrow_view();
        // A short range is measured only with `--metrics=extensive`.
        let began = METRICS.is_extensive().then(Instant::now);
        let mut answer = Vec::with_capacity(SHORT_ANSWER_BYTES);
        put_header(&mut answer, &self.header(view.revision));
        let outcome = short_range(&view, request, INLINE, &mut answer);
        let Some(outcome) = outcome.transpose() else {
            return Ok(None);
        };
        let summary = observe(began, outcome)?;
        put_summary(&mut answer, summary);
        Ok(Some(Body::Whole(answer.into())))
    }

    /// Answers a range of any length.
    fn long_range(&self, request: &RangeRequest, client: PeerAddress) -> Result<Body, Status> {
        let view = self.member.view();
        let began = Instant::now();
        let (summary, kvs) = observe(Some(began), range(&view, request))?;
        let mut head = Vec::with_capacity(64);
        put_header(&mut head, &self.header(view.revision));
        Ok(match kvs {
            Kvs::Spliced(splice) if splice.left() as usize > SPLICE_CHUNK_BYTES => {
                self.splice(head, splice, summary, client)
            }
            // Copying a few values costs less than to keep a view of the database.
            kvs => {
                let mut tail = Vec::new();
                put_summary(&mut tail, summary);
                Body::Parts(vec![head.into(), kvs.into_bytes(), tail.into()])
            }
        })
    }

    /// Makes an answer whose key-values are read while the client takes them.
    fn splice(&self, head: Vec<u8>, splice: Splice, summary: Summary, client: PeerAddress) -> Body {
        let mut tail = Vec::new();
        put_summary(&mut tail, summary);
        let len = head.len() + splice.left() as usize + tail.len();
        let rest = Arc::new(Mutex::new(Some(splice)));
        let to_end = rest.clone();
        let end = move || drop(lock(&to_end).take());
        let source = RangeSource {
            pending: head.into(),
            left: len,
            rest,
            tail: tail.into(),
            count: summary.count,
            taking: self
                .long_answers
                .begin(long_answers::Kind::Range, Some(client), end),
        };
        Body::Source {
            len,
            source: Box::new(source),
        }
    }

    fn read_txn(&self, request: &Txn) -> Result<Body, Status> {
        let view = self.member.view();
        let source = view.source().map_err(store_status)?;
        let answer = read_only_txn(&source, request, ANSWER_BYTES_MAX).map_err(store_status)?;
        let compares = request.compares(request.root()).len();
        let mut made = Operations::default();
        made.add_reads((compares + answer.answers.len()) as u64);
        METRICS.count_operations(made);
        let header = self.header(answer.revision);
        Ok(Body::Whole(answer.encode(&header).into()))
    }
}

/// Runs a read in a thread pool, or refuses the call if too many reads wait. The read holds `bytes`
/// of the request.
fn read_on(
    pool: &ReadPool,
    responder: Responder,
    bytes: usize,
    read: impl FnOnce() -> Result<Body, Status> + Send + 'static,
) {
    let run = |responder: Responder| responder.respond(read());
    if let Err(responder) = pool.run(responder, bytes, run) {
        responder.respond(Err(Error::RequestTooManyRequests.into()));
    }
}

/// Counts a range, with its time if it was measured.
fn observe<T>(
    began: Option<Instant>,
    outcome: Result<T, quorate_node::store::Error>,
) -> Result<T, Status> {
    let took = began.map_or(Duration::ZERO, |began| began.elapsed());
    METRICS.ranges[usize::from(outcome.is_ok())].observe(took);
    outcome.map_err(store_status)
}

/// Appends the header, which is field 1 of each response.
pub(super) fn put_header(out: &mut Vec<u8>, header: &ResponseHeader) {
    let len = header.encoded_len();
    out.reserve(1 + encoded_len_varint(len as u64) + len);
    out.push(1 << 3 | 2);
    encode_varint(len as u64, out);
    header.encode(out).expect("a vector takes everything");
}

/// Appends `more` and `count` of a RangeResponse.
pub(super) fn put_summary(out: &mut Vec<u8>, summary: Summary) {
    if summary.more {
        out.extend_from_slice(&[3 << 3, 1]);
    }
    if summary.count != 0 {
        out.push(4 << 3);
        encode_varint(summary.count as u64, out);
    }
}

/// Reads a long answer piece by piece while the client takes it.
struct RangeSource {
    pending: Bytes,
    /// The bytes of the answer that were not read yet.
    left: usize,
    /// The key-values that were not read yet. `None` if the client took nothing for too long.
    rest: Arc<Mutex<Option<Splice>>>,
    tail: Bytes,
    count: i64,
    taking: LongAnswer,
}

fn lock(rest: &Mutex<Option<Splice>>) -> MutexGuard<'_, Option<Splice>> {
    rest.lock().unwrap_or_else(PoisonError::into_inner)
}

impl BodySource for RangeSource {
    fn next_chunk(&mut self, budget: usize) -> Option<Bytes> {
        self.taking.taken();
        if self.pending.is_empty() {
            self.pending = if self.left == self.tail.len() {
                // The view of the database is no longer needed.
                *lock(&self.rest) = None;
                std::mem::take(&mut self.tail)
            } else {
                lock(&self.rest).as_mut()?.next_chunk(SPLICE_CHUNK_BYTES)?
            };
        }
        if self.pending.is_empty() {
            return None;
        }
        let chunk = self.pending.split_to(budget.min(self.pending.len()));
        self.left -= chunk.len();
        Some(chunk)
    }

    fn note(&self) -> i64 {
        self.count
    }
}

#[cfg(test)]
mod tests;
