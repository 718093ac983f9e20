//! Catching up: what a class of watchers missed, read from a view in bounded steps.
//!
//! A step is a function of its view and position alone, so any thread may run it.
//!
//! What a step found goes into one message. A client that takes fragments puts them together again, and
//! takes what comes between them for a part, so all fragments of a message leave together. Where that is
//! more than may be held in memory, the step measures it, and it is read while the client takes it.

use super::class::Class;
use super::events::{Encoded, Events, Previous};
use super::large::{Measured, Measuring};
use super::watched_rows;
use crate::Error;
use crate::revision::{Revision, RowKey};
use crate::view::View;
use std::sync::Arc;

/// Bounds of one step.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// Most rows to look at.
    pub rows: usize,
    /// Most events, beyond which only the rest of a revision is taken.
    pub events: usize,
    /// Most bytes of events, likewise. Watchers that take fragments get all that the other bounds allow.
    pub bytes: usize,
    /// Most bytes of events that go into one message and are held in memory. Beyond it they are measured,
    /// and read again when they are sent.
    pub message_bytes: usize,
    /// Fragments of such a message, for watchers that take fragments, are below it.
    pub fragment_bytes: usize,
}

/// A step to be run.
pub struct Step {
    /// Names the step.
    pub id: u64,
    /// What its watchers want.
    pub class: Arc<Class>,
    /// The first main revision that they were not told of.
    pub from: i64,
    /// Where it is read.
    pub view: Arc<View>,
    /// See [`Previous::compacted_too`].
    pub(super) compacted_too: bool,
    /// Events that are being measured.
    pub(super) measuring: Option<Measuring>,
}

/// What a step found.
pub struct Found {
    pub(super) step: u64,
    pub(super) from: i64,
    /// An error says that the database is damaged where the step has read.
    pub(super) missed: Result<Missed, Error>,
}

/// What watchers missed.
pub(super) enum Missed {
    Events {
        events: Events,
        /// The first main revision beyond them.
        next: i64,
    },
    /// The first revision that they want was compacted away, by the compaction at this one.
    Compacted(i64),
    /// The step goes on: it measures events that are too many for memory.
    Measured(Box<Step>),
}

/// Runs a step.
pub fn run(mut step: Step, bounds: Bounds) -> Found {
    let (id, from) = (step.id, step.from);
    let compact_revision = step.view.compact_revision;
    let missed = match step.measuring.take() {
        Some(measuring) => measure(step, measuring, bounds),
        None if from < compact_revision => Ok(Missed::Compacted(compact_revision)),
        None => gather(step, bounds),
    };
    Found {
        step: id,
        from,
        missed,
    }
}

fn measure(step: Step, measuring: Measuring, bounds: Bounds) -> Result<Missed, Error> {
    Ok(match measuring.go_on(bounds)? {
        Measured::All(large) => Missed::Events {
            next: large.last_revision() + 1,
            events: Events::Large(large),
        },
        Measured::Some(measuring) => Missed::Measured(Box::new(Step {
            measuring: Some(measuring),
            ..step
        })),
    })
}

/// A step's events. A revision's events stay together: it ends between two main revisions.
struct Gathered<'a> {
    events: Encoded,
    previous: Option<Previous<'a>>,
    bounds: Bounds,
    /// Whether all of the step's events stay together.
    fragment: bool,
    looked_at: usize,
    /// Main revision of the last row that was looked at.
    last: i64,
    /// How many events are of revisions before it, and the last of these revisions.
    before: (usize, i64),
}

impl<'a> Gathered<'a> {
    fn new(step: &'a Step, bounds: Bounds) -> Gathered<'a> {
        let previous = step.class.prev_kv.then_some(Previous {
            view: &step.view,
            compacted_too: step.compacted_too,
        });
        Gathered {
            events: Encoded::default(),
            previous,
            bounds,
            fragment: step.class.fragment,
            looked_at: 0,
            last: step.from - 1,
            before: (0, step.from - 1),
        }
    }

    /// Whether the step ends before a row of this revision.
    fn ends_before(&mut self, main: i64) -> bool {
        let is_full = self.looked_at >= self.bounds.rows
            || self.events.count() >= self.bounds.events
            || (self.events.len() >= self.bounds.bytes && !self.fragment);
        if main > self.last {
            if is_full {
                return true;
            }
            self.before = (self.events.count(), self.last);
            self.last = main;
        }
        self.looked_at += 1;
        false
    }

    /// Adds an event. Returns false where it is one too many to be held in memory.
    fn push(&mut self, row: RowKey, value: &[u8]) -> Result<bool, Error> {
        self.events.push(row, value, self.previous)?;
        let (before, _) = self.before;
        let is_alone = match self.fragment {
            true => self.events.count() == 1,
            false => self.events.count() == before + 1,
        };
        Ok(is_alone || self.events.len() <= self.bounds.message_bytes)
    }
}

/// Encodes what the watchers missed, as far as the bounds allow.
fn gather(step: Step, bounds: Bounds) -> Result<Missed, Error> {
    let (class, view) = (&step.class, &step.view);
    let mut gathered = Gathered::new(&step, bounds);
    let (mut next, mut is_too_large) = (view.revision + 1, false);
    let from = Revision::new(step.from, 0);
    watched_rows::visit(class, view, from, next, |row, value| {
        if gathered.ends_before(row.revision.main) {
            next = row.revision.main;
            return Ok(false);
        }
        if let Some(value) = value {
            is_too_large = !gathered.push(row, value)?;
        }
        Ok(!is_too_large)
    })?;
    let Gathered {
        mut events,
        before: (before, last),
        last: revision,
        ..
    } = gathered;
    if is_too_large {
        if class.fragment {
            let measuring = Measuring::new(
                class.clone(),
                view.clone(),
                step.compacted_too,
                from,
                view.revision + 1,
            );
            return measure(step, measuring, bounds);
        }
        if before == 0 {
            let from = Revision::new(revision, 0);
            let measuring = Measuring::new(
                class.clone(),
                view.clone(),
                step.compacted_too,
                from,
                revision + 1,
            );
            return measure(step, measuring, bounds);
        }
        events.truncate(before, last);
        next = revision;
    }
    let events = Events::Encoded(events);
    Ok(Missed::Events { events, next })
}
