//! The sink for long answers: notes where stored key-values are, and copies them while the receiver takes them.

use super::Found;
use crate::view::{Located, View};
use bytes::Bytes;
use prost::encoding::{encode_varint, encoded_len_varint};
use quorate_bolt::Extent;
use std::sync::Arc;

/// The `kvs` of an answer, each with its field key and length.
pub enum Kvs {
    /// In full.
    Encoded(Vec<u8>),
    /// To be taken from the view.
    Spliced(Splice),
}

impl Kvs {
    /// Adds a key-value of `view`. Those of one answer are all stored or all decoded. `expected`: about how many
    /// there will be.
    pub(super) fn push(&mut self, found: &Found<'_>, view: &Arc<View>, expected: usize) {
        match (&mut *self, found) {
            (Kvs::Spliced(splice), Found::Stored { place, .. }) => splice.push(*place),
            (Kvs::Encoded(fields), Found::Stored { place, .. }) if fields.is_empty() => {
                let mut splice = Splice {
                    view: view.clone(),
                    items: Vec::with_capacity(expected),
                    memory: Vec::new(),
                    next: 0,
                    left: 0,
                };
                splice.push(*place);
                *self = Kvs::Spliced(splice);
            }
            (Kvs::Encoded(fields), _) => found.put(fields),
            (Kvs::Spliced(_), Found::Decoded(_)) => unreachable!("a stored key-value came before"),
        }
    }

    /// All of them in one buffer. Stored ones are copied once, into a buffer of their size.
    pub fn into_bytes(self) -> Bytes {
        match self {
            Kvs::Encoded(fields) => fields.into(),
            Kvs::Spliced(mut splice) => splice.next_chunk(usize::MAX).unwrap_or_default(),
        }
    }
}

/// Stored key-values, taken from their view in bounded chunks.
pub struct Splice {
    view: Arc<View>,
    items: Vec<Item>,
    /// Values that are not in the file yet.
    memory: Vec<Bytes>,
    next: usize,
    left: u64,
}

/// Where a value is: in the file, or (by its place) among those in memory. Sixteen bytes, since there
/// can be very many.
struct Item {
    offset: u64,
    len: u32,
    in_file: bool,
}

/// Field 2 of a RangeResponse, length-delimited.
pub(super) const KVS_FIELD: u8 = 2 << 3 | 2;

fn kvs_field_len(len: usize) -> u64 {
    (1 + encoded_len_varint(len as u64) + len) as u64
}

pub(super) fn put_kvs_field(out: &mut Vec<u8>, stored: &[u8]) {
    out.reserve(kvs_field_len(stored.len()) as usize);
    out.push(KVS_FIELD);
    encode_varint(stored.len() as u64, out);
    out.extend_from_slice(stored);
}

impl Splice {
    fn push(&mut self, value: Located<'_>) {
        let item = match value {
            Located::File(extent) => Item {
                offset: extent.offset,
                len: extent.len,
                in_file: true,
            },
            Located::Memory(value) => {
                self.memory.push(value.clone());
                Item {
                    offset: self.memory.len() as u64 - 1,
                    len: u32::try_from(value.len()).expect("a value fits a log entry"),
                    in_file: false,
                }
            }
        };
        self.left += kvs_field_len(item.len as usize);
        self.items.push(item);
    }

    /// Bytes still to come.
    pub fn left(&self) -> u64 {
        self.left
    }

    /// About `budget` bytes more (at least one key-value); `None` at the end.
    pub fn next_chunk(&mut self, budget: usize) -> Option<Bytes> {
        if self.next == self.items.len() {
            assert_eq!(self.left, 0, "the lengths were summed over the same rows");
            return None;
        }
        let mut out = Vec::with_capacity(budget.min(self.left as usize));
        while let Some(item) = self.items.get(self.next) {
            let len = item.len as usize;
            if !out.is_empty() && out.len() + len + 11 > budget {
                break;
            }
            let stored = if item.in_file {
                let (offset, len) = (item.offset, item.len);
                self.view.file.value_at(Extent { offset, len })
            } else {
                &self.memory[item.offset as usize][..]
            };
            put_kvs_field(&mut out, stored);
            self.next += 1;
        }
        self.left -= out.len() as u64;
        Some(out.into())
    }
}
