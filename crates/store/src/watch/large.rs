//! The events of one message that are too many for memory.
//!
//! A message begins with its length, so the events are read twice: steps of catching up measure them, each
//! some rows, and the client's connection reads them again as the client takes them, from the same view.
//!
//! Invariant: a connection looks at [`READ_ROWS`] rows at most at a time, and finds an event among them. So
//! measuring notes where each read begins, always at an event; the rows between two reads are skipped.

use super::catch_up::Bounds;
use super::class::Class;
use super::events::{Event, Previous};
use super::watched_rows;
use crate::Error;
use crate::revision::{Revision, RowKey};
use crate::view::View;
use bytes::Bytes;
use std::sync::Arc;

/// Most rows of a read.
pub(super) const READ_ROWS: usize = 1000;

/// Bytes of events beyond which a read takes no further one.
const READ_BYTES: usize = 64 * 1024;

/// The events that a class of watchers wants of some revisions.
#[derive(Clone)]
struct Wanted {
    class: Arc<Class>,
    view: Arc<View>,
    /// See [`Previous::compacted_too`].
    compacted_too: bool,
    /// The first main revision beyond them.
    end: i64,
}

/// Some of these events, which are encoded at a time.
struct Read {
    /// The row of the first one.
    first: Revision,
    len: usize,
}

/// Some of these events, to be sent as one message.
struct Fragment {
    first_read: usize,
    count: usize,
    len: usize,
}

/// How the events are cut into reads, and these into fragments.
#[derive(Default)]
struct Cuts {
    reads: Vec<Read>,
    fragments: Vec<Fragment>,
    /// How many rows were looked at before the last read's.
    rows_before: usize,
}

/// Events that were measured.
pub struct Large {
    wanted: Wanted,
    reads: Arc<[Read]>,
    fragments: Vec<Fragment>,
}

impl Cuts {
    /// Adds the event of a row that was looked at after `rows_before` others.
    fn push(&mut self, row: Revision, rows_before: usize, len: usize, fragment_bytes: usize) {
        let fragment = self.fragments.last_mut();
        let fragment = fragment.filter(|fragment| fragment.len + len < fragment_bytes);
        let read = self.reads.last_mut();
        let read = read.filter(|read| {
            fragment.is_some()
                && read.len < READ_BYTES
                && rows_before - self.rows_before < READ_ROWS
        });
        match read {
            Some(read) => read.len += len,
            None => {
                self.reads.push(Read { first: row, len });
                self.rows_before = rows_before;
            }
        }
        match fragment {
            Some(fragment) => {
                fragment.count += 1;
                fragment.len += len;
            }
            None => self.fragments.push(Fragment {
                first_read: self.reads.len() - 1,
                count: 1,
                len,
            }),
        }
    }
}

impl Wanted {
    /// Calls `visit` with each row from a revision on, and its event if there is one, until it returns
    /// false.
    fn visit(
        &self,
        first: Revision,
        mut visit: impl FnMut(Revision, Option<Event<'_>>) -> bool,
    ) -> Result<(), Error> {
        let previous = self.class.prev_kv.then_some(Previous {
            view: &self.view,
            compacted_too: self.compacted_too,
        });
        watched_rows::visit(&self.class, &self.view, first, self.end, |row, value| {
            let event = match value {
                Some(value) => Some(Event::new(row, value, previous)?),
                None => None,
            };
            Ok(visit(row.revision, event))
        })
    }
}

/// Events that are being measured.
pub(super) struct Measuring {
    wanted: Wanted,
    cuts: Cuts,
    next: Revision,
    /// Rows that were looked at, and their events.
    rows: usize,
    events: usize,
}

/// What became of measuring some rows.
pub(super) enum Measured {
    All(Large),
    Some(Measuring),
}

impl Measuring {
    /// Of the rows from `first` on, below main revision `end`.
    pub fn new(
        class: Arc<Class>,
        view: Arc<View>,
        compacted_too: bool,
        first: Revision,
        end: i64,
    ) -> Measuring {
        Measuring {
            wanted: Wanted {
                class,
                view,
                compacted_too,
                end,
            },
            cuts: Cuts::default(),
            next: first,
            rows: 0,
            events: 0,
        }
    }

    /// Looks at as many rows as a step may. It is done at the end of the revision with which the bounds of a
    /// step are reached.
    pub fn go_on(mut self, bounds: Bounds) -> Result<Measured, Error> {
        let (mut looked_at, mut next, mut end) = (0, None, self.wanted.end);
        let cuts = &mut self.cuts;
        let (rows, events, mut last) = (&mut self.rows, &mut self.events, self.next.main);
        self.wanted.visit(self.next, |revision, event| {
            let is_full = *rows >= bounds.rows || *events >= bounds.events;
            if is_full && revision.main > last {
                end = revision.main;
                return false;
            }
            if looked_at == bounds.rows {
                next = Some(revision);
                return false;
            }
            last = revision.main;
            looked_at += 1;
            if let Some(event) = event {
                cuts.push(revision, *rows, event.field_len(), bounds.fragment_bytes);
                *events += 1;
            }
            *rows += 1;
            true
        })?;
        Ok(match next {
            Some(next) => Measured::Some(Measuring { next, ..self }),
            None => Measured::All(Large {
                wanted: Wanted { end, ..self.wanted },
                reads: self.cuts.reads.into(),
                fragments: self.cuts.fragments,
            }),
        })
    }
}

impl Large {
    pub(super) fn count(&self) -> usize {
        self.fragments.iter().map(|fragment| fragment.count).sum()
    }

    pub(super) fn len(&self) -> usize {
        self.fragments.iter().map(|fragment| fragment.len).sum()
    }

    /// The last revision that was looked at.
    pub(super) fn last_revision(&self) -> i64 {
        self.wanted.end - 1
    }

    pub(super) fn whole(&self) -> LargeReader {
        self.reader(0, self.len())
    }

    pub(super) fn fragments(&self) -> impl Iterator<Item = LargeReader> {
        let fragments = self.fragments.iter();
        fragments.map(|fragment| self.reader(fragment.first_read, fragment.len))
    }

    fn reader(&self, first_read: usize, len: usize) -> LargeReader {
        LargeReader {
            wanted: self.wanted.clone(),
            reads: self.reads.clone(),
            next_read: first_read,
            left: len,
            encoded: Bytes::new(),
        }
    }
}

/// Reads events piece by piece.
pub struct LargeReader {
    wanted: Wanted,
    reads: Arc<[Read]>,
    next_read: usize,
    /// Bytes that are still to be given.
    left: usize,
    /// Encoded events that were not given yet.
    encoded: Bytes,
}

impl LargeReader {
    /// Bytes that are still to be given.
    pub fn len(&self) -> usize {
        self.left
    }

    /// Whether all was given.
    pub fn is_empty(&self) -> bool {
        self.left == 0
    }

    /// The next bytes, at most `budget`; none once all was given.
    pub fn next_chunk(&mut self, budget: usize) -> Result<Bytes, Error> {
        if self.encoded.is_empty() && self.left > 0 {
            self.encoded = self.encode(&self.reads[self.next_read])?;
            self.next_read += 1;
        }
        let chunk = self.encoded.split_to(budget.min(self.encoded.len()));
        self.left -= chunk.len();
        Ok(chunk)
    }

    /// The events of a read, which are as long as they were when they were measured.
    fn encode(&self, read: &Read) -> Result<Bytes, Error> {
        let mut encoded = Vec::with_capacity(read.len);
        self.wanted.visit(read.first, |_, event| {
            if let Some(event) = event {
                event.write(&mut encoded);
            }
            encoded.len() < read.len
        })?;
        if encoded.len() != read.len {
            let row = RowKey {
                revision: read.first,
                tombstone: false,
            };
            let what = "the events from here on changed their length while they were sent";
            return Err(Error::corrupt("key", &row.encode(), what));
        }
        Ok(encoded.into())
    }
}
