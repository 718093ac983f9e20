//! Reading a transaction without recursion.
//!
//! Each transaction that is met waits in a queue until the ones before it are read; so all operations
//! of a branch come to lie next to each other.
//!
//! An empty operation has two bytes in a message, and takes forty times as much memory once it is read. So of
//! what a client sends, no more operations are kept than are needed to refuse the transaction.

use super::sound::{Open, check_sound};
use super::{Branches, Op, Span, Txn};
use crate::etcdserverpb::Compare;
use crate::wire::{DecodeError, Field, Fields, FromWire, MAX_LEVELS, Merged, decode_part};
use bytes::Bytes;
use prost::encoding::WireType;
use std::collections::VecDeque;

/// Fields of TxnRequest.
pub(super) const COMPARE: u32 = 1;
pub(super) const SUCCESS: u32 = 2;
pub(super) const FAILURE: u32 = 3;
/// Fields of RequestOp, which are one oneof.
pub(super) const RANGE: u32 = 1;
pub(super) const PUT: u32 = 2;
pub(super) const DELETE_RANGE: u32 = 3;
pub(super) const TXN: u32 = 4;

/// A root transaction stands in an InternalRaftRequest, whose level is the first.
const ROOT_LEVEL: usize = 2;

/// A transaction that is yet to be read.
struct Unread {
    /// Its place among the operations.
    op: usize,
    data: Merged,
    level: usize,
}

/// Reads an encoded TxnRequest of an entry: all of it.
impl FromWire for Txn {
    fn from_wire(data: &Bytes) -> Result<Txn, DecodeError> {
        read(data, usize::MAX)
    }
}

impl Txn {
    /// Reads a client's TxnRequest. Of a transaction's comparisons, and of the operations of a branch, it keeps
    /// one more than `ops_max` at most: a check that counts them finds too many. All others must be sound, too.
    pub fn of_client(data: &Bytes, ops_max: usize) -> Result<Txn, DecodeError> {
        read(data, ops_max.saturating_add(1))
    }
}

fn read(data: &Bytes, kept_max: usize) -> Result<Txn, DecodeError> {
    let mut reader = Reader {
        kept_max,
        txn: Txn::default(),
        unread: VecDeque::new(),
    };
    reader.txn.root = reader.branches(&Merged::new(data.clone()), ROOT_LEVEL)?;
    while let Some(next) = reader.unread.pop_front() {
        let branches = reader.branches(&next.data, next.level)?;
        reader.txn.ops[next.op] = Op::Txn(branches);
    }
    Ok(reader.txn)
}

struct Reader {
    /// Comparisons, and operations of a branch, that are kept.
    kept_max: usize,
    txn: Txn,
    unread: VecDeque<Unread>,
}

impl Reader {
    fn branches(&mut self, data: &Merged, level: usize) -> Result<Branches, DecodeError> {
        at_level(level)?;
        let compares = self.txn.compares.len();
        let success = self.txn.ops.len();
        let mut has_failure = false;
        for part in data.parts() {
            let mut fields = Fields(part);
            while let Some(field) = fields.next()? {
                match (field.number, field.wire) {
                    (COMPARE, WireType::LengthDelimited) => {
                        at_level(level + 1)?;
                        let compare: Compare = decode_part(part, field.value)?;
                        if self.txn.compares.len() - compares < self.kept_max {
                            self.txn.compares.push(compare);
                        }
                    }
                    (SUCCESS, WireType::LengthDelimited) => {
                        self.op(success, part, &field, level + 1)?;
                    }
                    (FAILURE, WireType::LengthDelimited) => has_failure = true,
                    _ => {}
                }
            }
        }
        let failure = self.txn.ops.len();
        // The two kinds of operations may alternate: the second pass takes the other one.
        for part in data.parts().filter(|_| has_failure) {
            let mut fields = Fields(part);
            while let Some(field) = fields.next()? {
                if (field.number, field.wire) == (FAILURE, WireType::LengthDelimited) {
                    self.op(failure, part, &field, level + 1)?;
                }
            }
        }
        let span = |start: usize, end: usize| Span {
            start: start as u32,
            end: end as u32,
        };
        Ok(Branches {
            compares: span(compares, self.txn.compares.len()),
            success: span(success, failure),
            failure: span(failure, self.txn.ops.len()),
        })
    }

    /// Appends the RequestOp in `field`, a part of `data` that is nested `level` deep, to the branch that begins
    /// at `txn.ops[branch]`. Beyond `kept_max` operations it is only checked. The RequestOp's last field counts;
    /// a field that comes twice in a row is merged.
    fn op(
        &mut self,
        branch: usize,
        data: &Bytes,
        field: &Field<'_>,
        level: usize,
    ) -> Result<(), DecodeError> {
        at_level(level)?;
        if self.txn.ops.len() - branch >= self.kept_max {
            return check_sound(data, Open::Op(Fields(field.value)), level);
        }
        let mut set: Option<(u32, Merged)> = None;
        let mut fields = Fields(field.value);
        while let Some(field) = fields.next()? {
            if field.wire != WireType::LengthDelimited || !(RANGE..=TXN).contains(&field.number) {
                continue;
            }
            let content = data.slice_ref(field.value);
            match &mut set {
                Some((number, before)) if *number == field.number => before.add(content),
                other => {
                    let content = Merged::new(content);
                    if let Some((number, before)) = other.replace((field.number, content)) {
                        replaced(number, &before, level + 1)?;
                    }
                }
            }
        }
        let op = match set {
            None => Op::Nothing,
            Some((TXN, content)) => {
                self.unread.push_back(Unread {
                    op: self.txn.ops.len(),
                    data: content,
                    level: level + 1,
                });
                Op::Nothing // until its turn comes
            }
            Some((number, content)) => simple(number, &content.finish()?, level + 1)?,
        };
        self.txn.ops.push(op);
        Ok(())
    }
}

/// Looks at an operation whose place in a RequestOp another one takes: it must be sound as well.
fn replaced(number: u32, data: &Merged, level: usize) -> Result<(), DecodeError> {
    for part in data.parts() {
        match number {
            TXN => {
                at_level(level)?;
                check_sound(part, Open::Txn(Fields(part)), level)?;
            }
            number => drop(simple(number, part, level)?),
        }
    }
    Ok(())
}

pub(super) fn at_level(level: usize) -> Result<(), DecodeError> {
    match level > MAX_LEVELS {
        true => Err(DecodeError::TooDeep),
        false => Ok(()),
    }
}

/// Reads an operation that holds no others.
pub(super) fn simple(number: u32, data: &Bytes, level: usize) -> Result<Op, DecodeError> {
    at_level(level)?;
    Ok(match number {
        RANGE => Op::Range(Box::new(decode_part(data, data)?)),
        PUT => Op::Put(decode_part(data, data)?),
        DELETE_RANGE => Op::DeleteRange(decode_part(data, data)?),
        other => unreachable!("field {other} of a RequestOp is no simple operation"),
    })
}
