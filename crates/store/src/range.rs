//! Reads of keys: what Range, RangeStream and the reads inside a transaction have in common.
//!
//! A stored value is already the answer: a RangeResponse is a sequence of stored KeyValues, each
//! behind a field key and a length. So a plain range selects revisions from the index, sums their
//! lengths, and then splices the bytes from the view chunk by chunk ([`Splice`]), as the receiver
//! takes them. What needs decoding: sorts, revision filters, and `keys_only` sorted by VALUE.
//! `keys_only` otherwise is answered from the index alone, hence without a lease, as etcd 3.7 does.
//!
//! One function selects the key-values for all of them, and gives each to a sink: bytes, or a message.
//! `count` ignores limit and filters; with filters or a sort, `limit` applies after them.

mod splice;

pub use splice::{Kvs, Splice};

use crate::Error;
use crate::answer_room::AnswerRoom;
use crate::index::{KeyRange, Root};
use crate::keyvalue::KeyValueRef;
use crate::page_counts::Bookmark;
use crate::revision::{Revision, RowKey};
use crate::view::{self, Located, RowReader, Source, View};
use bytes::Bytes;
use prost::encoding::encode_varint;
use quorate_api as api;
use quorate_api::etcdserverpb::range_request::{SortOrder, SortTarget};
use quorate_api::etcdserverpb::{RangeRequest, RangeResponse};
use splice::{KVS_FIELD, put_kvs_field};
use std::ops::ControlFlow;
use std::sync::Arc;

/// The keys that a request's `key` and `range_end` name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Keys<'a> {
    /// `range_end` is empty.
    One(&'a [u8]),
    /// From `key` on, and below the end where there is one (`range_end` is not `\0`).
    Range(&'a [u8], Option<&'a [u8]>),
}

impl<'a> Keys<'a> {
    /// Reads `key` and `range_end`.
    pub fn new(key: &'a [u8], range_end: &'a [u8]) -> Keys<'a> {
        match range_end {
            [] => Keys::One(key),
            [0] => Keys::Range(key, None),
            end => Keys::Range(key, Some(end)),
        }
    }

    /// Whether `key` is among them.
    pub fn contains(&self, key: &[u8]) -> bool {
        match *self {
            Keys::One(one) => one == key,
            Keys::Range(start, end) => KeyRange { start, end }.contains(key),
        }
    }
}

/// The revision that a read at `asked` (0: newest) works at.
pub fn resolve_revision(asked: i64, current: i64, compacted: i64) -> Result<i64, api::Error> {
    if asked > current {
        return Err(api::Error::FutureRev);
    }
    let at = if asked <= 0 { current } else { asked };
    if at < compacted {
        Err(api::Error::Compacted)
    } else {
        Ok(at)
    }
}

/// Whether the answer comes in the index's own order.
pub fn is_default_order(request: &RangeRequest) -> bool {
    let key = request.sort_target == SortTarget::Key as i32;
    request.sort_order == SortOrder::None as i32
        || (key && request.sort_order == SortOrder::Ascend as i32)
}

/// Whether a revision filter is set.
pub fn has_filters(request: &RangeRequest) -> bool {
    request.min_mod_revision != 0
        || request.max_mod_revision != 0
        || request.min_create_revision != 0
        || request.max_create_revision != 0
}

/// What there is to say of a range besides its key-values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    /// Whether `limit` cut the answer.
    pub more: bool,
    /// Number of keys of the range, whatever the limit.
    pub count: i64,
}

/// How much an answer may hold to be given at once, on the caller's thread.
#[derive(Clone, Copy, Debug)]
pub struct Inline {
    /// Most keys to look at, with those that do not exist at the asked revision.
    pub keys: u64,
    /// Most bytes to copy.
    pub bytes: usize,
}

/// Answers a range that is small: appends its key-values to `out`. `None` where it is larger than `inline`
/// allows.
pub fn short_range(
    view: &View,
    request: &RangeRequest,
    inline: Inline,
    out: &mut Vec<u8>,
) -> Result<Option<Summary>, Error> {
    let source = view.source()?;
    let at = resolve_revision(request.revision, source.revision, source.compact_revision)?;
    // From an earlier bookmark, any number of keys would have to be counted.
    let bookmark = bookmark(&source, request, at).filter(|mark| mark.start == request.key);
    let counts_cheaply = at == source.revision || bookmark.is_some();
    if !looks_at_few(&source, request, at, counts_cheaply, inline.keys) {
        return Ok(None);
    }
    let out_max = out.len() + inline.bytes;
    let mut fits = true;
    let summary = answer(&source, request, at, bookmark, |found| {
        fits = out.len() + found.len() <= out_max;
        if fits {
            found.put(out);
        }
        Ok(fits)
    })?;
    Ok(fits.then_some(summary))
}

/// Whether the answer to a range takes a look at no more than `most` keys of the index. Deleted keys count, and
/// so do keys that are newer than the asked revision: they cost a look, too, and there can be millions of them
/// where hardly any key exists.
fn looks_at_few(
    source: &Source<'_>,
    request: &RangeRequest,
    at: i64,
    counts_cheaply: bool,
    most: u64,
) -> bool {
    let Keys::Range(start, end) = Keys::new(&request.key, &request.range_end) else {
        return true;
    };
    if request.count_only && counts_cheaply {
        return true;
    }
    let stops_at_limit = is_default_order(request) && !has_filters(request) && counts_cheaply;
    let limit = limit_of(request).filter(|_| stops_at_limit);
    let limit = limit.map(|limit| limit + usize::from(needs_sort(request)));
    let (mut looked_at, mut live) = (0, 0);
    let _ = source.root.walk(KeyRange { start, end }, |_, entry| {
        looked_at += 1;
        live += usize::from(limit.is_some() && entry.live_at(at).is_some());
        // The key behind the last one of the answer tells that there are more.
        match looked_at > most || limit.is_some_and(|limit| live > limit) {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    });
    looked_at <= most
}

/// Answers a range of any length.
pub fn range(view: &Arc<View>, request: &RangeRequest) -> Result<(Summary, Kvs), Error> {
    let source = view.source()?;
    let at = resolve_revision(request.revision, source.revision, source.compact_revision)?;
    // The number of keys at the newest revision costs nothing, and is near enough.
    let newest = count(
        &source,
        &Keys::new(&request.key, &request.range_end),
        source.revision,
        None,
    );
    let expected = limit_of(request).unwrap_or(usize::MAX).min(newest as usize);
    let mut kvs = Kvs::Encoded(Vec::new());
    let bookmark = bookmark(&source, request, at);
    let summary = answer(&source, request, at, bookmark, |found| {
        kvs.push(&found, view, expected);
        Ok(true)
    })?;
    Ok((summary, kvs))
}

fn limit_of(request: &RangeRequest) -> Option<usize> {
    usize::try_from(request.limit)
        .ok()
        .filter(|limit| *limit > 0)
}

/// Whether stored key-values are the answer as they are, in the index's order.
fn is_plain(request: &RangeRequest) -> bool {
    !needs_sort(request) && !has_filters(request)
}

/// Answers a range as a message, header with the revision alone; for transactions. Where the answer
/// takes no key-values, nothing is looked for.
pub fn range_message(
    source: &Source<'_>,
    request: &RangeRequest,
    room: &mut AnswerRoom,
) -> Result<RangeResponse, Error> {
    let mut response = RangeResponse {
        header: Some(api::etcdserverpb::ResponseHeader {
            revision: source.revision,
            ..Default::default()
        }),
        ..Default::default()
    };
    if !room.is_open() {
        return Ok(response);
    }
    let at = resolve_revision(request.revision, source.revision, source.compact_revision)?;
    let bookmark = bookmark(source, request, at);
    let summary = answer(source, request, at, bookmark, |found| {
        response.kvs.extend(room.copy(&found.decode()?));
        Ok(room.is_open())
    })?;
    response.more = summary.more;
    response.count = summary.count;
    Ok(response)
}

/// A RangeStream: reads a range at one revision in chunks, each from any view that has the revision.
pub struct Chunks {
    /// Its `key` is the start of the next chunk, and its `revision` is set by the first chunk.
    request: RangeRequest,
    /// The number of keys in the range, if a limit makes it necessary to count them.
    count: Option<i64>,
    /// The number of key-values in the chunks so far.
    sent: usize,
}

impl Chunks {
    /// The request has no filters and the default order.
    pub fn new(request: RangeRequest) -> Chunks {
        Chunks {
            request,
            count: None,
            sent: 0,
        }
    }

    /// The next at most `keys` key-values, of about `bytes` bytes. The last chunk comes with the summary.
    pub fn next(
        &mut self,
        view: &Arc<View>,
        keys: usize,
        bytes: usize,
    ) -> Result<(Bytes, Option<Summary>), Error> {
        let source = view.source()?;
        let at = resolve_revision(
            self.request.revision,
            source.revision,
            source.compact_revision,
        )?;
        self.request.revision = at;
        let request = &self.request;
        let rest = Keys::new(&request.key, &request.range_end);
        let count_rest = || count(&source, &rest, at, bookmark(&source, request, at));
        if request.count_only {
            let (more, count) = (false, count_rest());
            return Ok((Bytes::new(), Some(Summary { more, count })));
        }
        let left = limit_of(request).unwrap_or(usize::MAX) - self.sent;
        let mut kvs = Kvs::Encoded(Vec::new());
        let read = select(&source, request, at, keys.min(left), bytes, |found| {
            kvs.push(&found, view, 0);
            Ok(true)
        })?;
        self.sent += read.keys;
        // The first chunk counts, since the revision may still be the newest one.
        if read.more_after.is_some() && limit_of(request).is_some() {
            self.count.get_or_insert_with(count_rest);
        }
        let count = self.count.unwrap_or(self.sent as i64);
        let more = read.more_after.is_some();
        match read.more_after {
            Some(last) if read.keys < left => {
                self.request.key = [last, b"\0"].concat().into();
                return Ok((kvs.into_bytes(), None));
            }
            Some(last) => add_bookmark(&source, &rest, at, last, count - self.sent as i64),
            None => {}
        }
        Ok((kvs.into_bytes(), Some(Summary { more, count })))
    }
}

/// The number of keys that are live at `at`.
fn count(source: &Source<'_>, keys: &Keys<'_>, at: i64, bookmark: Option<Arc<Bookmark>>) -> i64 {
    let one_by_one = |keys: &Keys<'_>| {
        let mut count = 0;
        let counted = visit_live(source.root, keys, at, |_| {
            count += 1;
            Ok(true)
        });
        counted.map(|()| count).expect("counting reads no row")
    };
    let Keys::Range(start, end) = *keys else {
        return one_by_one(keys);
    };
    let range = KeyRange { start, end };
    if at == source.revision {
        return source.root.count(range) as i64;
    }
    match bookmark {
        Some(mark) => mark.count - one_by_one(&Keys::Range(&mark.start, Some(start))),
        None => one_by_one(keys),
    }
}

/// The bookmark from which the keys of a request at an old revision are counted.
fn bookmark(source: &Source<'_>, request: &RangeRequest, at: i64) -> Option<Arc<Bookmark>> {
    match Keys::new(&request.key, &request.range_end) {
        Keys::Range(start, end) if at != source.revision => {
            source.page_counts?.before(at, KeyRange { start, end })
        }
        _ => None,
    }
}

/// Notes for the next page that `count` of the keys follow the key `last`.
fn add_bookmark(source: &Source<'_>, keys: &Keys<'_>, at: i64, last: &[u8], count: i64) {
    if let (Some(counts), Keys::Range(_, end)) = (source.page_counts, keys) {
        counts.add(at, last, *end, count);
    }
}

/// A key-value that a range has found.
enum Found<'a> {
    /// As it is stored at this revision, which is how it is sent.
    Stored {
        revision: Revision,
        place: Located<'a>,
        stored: &'a [u8],
    },
    /// Made of the index alone, or read to be sorted or filtered.
    Decoded(KeyValueRef<'a>),
}

impl<'a> Found<'a> {
    fn len(&self) -> usize {
        match self {
            Found::Stored { stored, .. } => stored.len(),
            Found::Decoded(kv) => kv.encoded_len(),
        }
    }

    /// Appends it as a field of a RangeResponse.
    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Found::Stored { stored, .. } => put_kvs_field(out, stored),
            Found::Decoded(kv) => {
                out.push(KVS_FIELD);
                encode_varint(kv.encoded_len() as u64, out);
                kv.encode(out);
            }
        }
    }

    fn decode(self) -> Result<KeyValueRef<'a>, Error> {
        match self {
            Found::Stored {
                revision, stored, ..
            } => {
                let tombstone = false;
                view::decode(
                    RowKey {
                        revision,
                        tombstone,
                    },
                    stored,
                )
            }
            Found::Decoded(kv) => Ok(kv),
        }
    }
}

/// A live key met by [`visit_live`].
struct LiveKey<'e> {
    key: &'e [u8],
    entry: &'e crate::index::Entry,
    revision: Revision,
}

impl<'e> LiveKey<'e> {
    /// From the index where the newest revision is meant; an older one's create revision and
    /// version are in its row.
    fn index_kv(&self, rows: &RowReader<'_>) -> Result<KeyValueRef<'e>, Error> {
        let (create_revision, version) = if self.entry.newest().revision == self.revision {
            (self.entry.create(), self.entry.version())
        } else {
            let kv = rows.key_value(self.revision)?;
            (kv.create_revision, kv.version)
        };
        Ok(KeyValueRef {
            key: self.key,
            create_revision,
            mod_revision: self.revision.main,
            version,
            value: b"",
            lease: 0,
        })
    }

    /// The key-value as an answer in the index's order has it.
    fn find(&self, rows: &RowReader<'e>, keys_only: bool) -> Result<Found<'e>, Error> {
        Ok(match keys_only {
            true => Found::Decoded(self.index_kv(rows)?),
            false => {
                let (revision, place) = (self.revision, rows.locate(self.revision)?);
                let stored = rows.at(place);
                Found::Stored {
                    revision,
                    place,
                    stored,
                }
            }
        })
    }
}

/// Calls `visit` with each key that is live at `at`, in order, until it says false or fails.
fn visit_live<'e>(
    root: &'e Root,
    keys: &Keys<'e>,
    at: i64,
    mut visit: impl FnMut(LiveKey<'e>) -> Result<bool, Error>,
) -> Result<(), Error> {
    match *keys {
        Keys::One(key) => {
            if let Some(entry) = root.get(key)
                && let Some(revision) = entry.live_at(at)
            {
                visit(LiveKey {
                    key,
                    entry,
                    revision,
                })?;
            }
            Ok(())
        }
        Keys::Range(start, end) => {
            let stopped = root.walk(KeyRange { start, end }, |key, entry| {
                let Some(revision) = entry.live_at(at) else {
                    return ControlFlow::Continue(());
                };
                match visit(LiveKey {
                    key,
                    entry,
                    revision,
                }) {
                    Ok(true) => ControlFlow::Continue(()),
                    Ok(false) => ControlFlow::Break(Ok(())),
                    Err(e) => ControlFlow::Break(Err(e)),
                }
            });
            match stopped {
                ControlFlow::Break(result) => result,
                ControlFlow::Continue(()) => Ok(()),
            }
        }
    }
}

/// Gives `take` the key-values that a request asks for, in its order, until it says false: then the summary is
/// of no use.
fn answer<'a>(
    source: &Source<'a>,
    request: &'a RangeRequest,
    at: i64,
    bookmark: Option<Arc<Bookmark>>,
    mut take: impl FnMut(Found<'a>) -> Result<bool, Error>,
) -> Result<Summary, Error> {
    let keys = Keys::new(&request.key, &request.range_end);
    if request.count_only {
        let (more, count) = (false, count(source, &keys, at, bookmark));
        return Ok(Summary { more, count });
    }
    // A sort without an order (ascending) is of the first `limit + 1` keys alone, as in etcd; any other sort
    // and each filter is of all.
    let limit = limit_of(request).unwrap_or(usize::MAX);
    let keys_max = match is_default_order(request) && !has_filters(request) {
        true => limit.saturating_add(usize::from(needs_sort(request))),
        false => usize::MAX,
    };
    let mut offered = 0;
    let read = select(source, request, at, keys_max, usize::MAX, |found| {
        offered += 1;
        Ok(offered <= limit && take(found)?)
    })?;
    let Some(last) = read.more_after else {
        let (more, count) = (offered > limit, read.keys as i64);
        return Ok(Summary { more, count });
    };
    let count = count(source, &keys, at, bookmark);
    add_bookmark(source, &keys, at, last, count - read.keys as i64);
    Ok(Summary { more: true, count })
}

/// How much of a range [`select`] has read.
struct Read<'a> {
    keys: usize,
    /// The last key that was read, if others follow it.
    more_after: Option<&'a [u8]>,
}

/// Reads the first `keys_max` keys of a request's range, or as many as have about `bytes_max` bytes. Gives them
/// to `take`, filtered and sorted as the request asks, until it says false.
fn select<'a>(
    source: &Source<'a>,
    request: &'a RangeRequest,
    at: i64,
    keys_max: usize,
    bytes_max: usize,
    mut take: impl FnMut(Found<'a>) -> Result<bool, Error>,
) -> Result<Read<'a>, Error> {
    let (range, is_plain) = (
        Keys::new(&request.key, &request.range_end),
        is_plain(request),
    );
    let (mut keys, mut bytes, mut last, mut more_after) = (0, 0, None, None);
    let mut decoded = Vec::new();
    visit_live(source.root, &range, at, |key| {
        if keys == keys_max || bytes >= bytes_max {
            more_after = last;
            return Ok(false);
        }
        let found = key.find(&source.rows, is_plain && request.keys_only)?;
        (keys, bytes, last) = (keys + 1, bytes + found.len(), Some(key.key));
        if is_plain {
            return take(found);
        }
        decoded.extend(Some(found.decode()?).filter(|kv| passes_filters(kv, request)));
        Ok(true)
    })?;
    sort(&mut decoded, request);
    strip_values(&mut decoded, request);
    for kv in decoded {
        if !take(Found::Decoded(kv))? {
            break;
        }
    }
    Ok(Read { keys, more_after })
}

/// Takes away what `keys_only` does not want. The lease goes, too, unless the sort is by value: then
/// etcd reads the stored key-values.
fn strip_values(kvs: &mut [KeyValueRef<'_>], request: &RangeRequest) {
    if !request.keys_only {
        return;
    }
    for kv in kvs {
        kv.value = b"";
        if request.sort_target != SortTarget::Value as i32 {
            kv.lease = 0;
        }
    }
}

fn passes_filters(kv: &KeyValueRef<'_>, request: &RangeRequest) -> bool {
    let within =
        |value: i64, min: i64, max: i64| (max == 0 || value <= max) && (min == 0 || value >= min);
    within(
        kv.mod_revision,
        request.min_mod_revision,
        request.max_mod_revision,
    ) && within(
        kv.create_revision,
        request.min_create_revision,
        request.max_create_revision,
    )
}

fn needs_sort(request: &RangeRequest) -> bool {
    request.sort_target != SortTarget::Key as i32 || request.sort_order == SortOrder::Descend as i32
}

/// Sorts as asked; equal ones stay in the order of their keys.
fn sort(kvs: &mut [KeyValueRef<'_>], request: &RangeRequest) {
    if !needs_sort(request) {
        return;
    }
    let descending = request.sort_order == SortOrder::Descend as i32;
    let target = SortTarget::try_from(request.sort_target).unwrap_or(SortTarget::Key);
    kvs.sort_by(|a, b| {
        let order = match target {
            SortTarget::Key => a.key.cmp(b.key),
            SortTarget::Version => a.version.cmp(&b.version),
            SortTarget::Create => a.create_revision.cmp(&b.create_revision),
            SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
            SortTarget::Value => a.value.cmp(b.value),
        };
        if descending { order.reverse() } else { order }
    });
}

#[cfg(test)]
mod tests;
