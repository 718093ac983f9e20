//! From published rows to events in the streams' outboxes, in rounds that can be interrupted anywhere.
//!
//! A round takes some revisions of what was published, finds the classes that they concern, and then
//! serves the synced watchers of one class after the other. Where a call's budget ends, the next call goes
//! on at the same row, class and watcher.
//!
//! Invariants:
//! - No watcher becomes synced while a round is under way, so a synced watcher that is not served yet
//!   wants all of the round.
//! - Watchers that wait for a revision are synced before the round with it: a round ends below the
//!   lowest revision that is waited for.
//! - Rows are published with their view, where the values before them are still found, even if a
//!   compaction was applied together with them.

use super::Hub;
use super::budget::{Budget, cost};
use super::events::{Encoded, Events, Previous};
use super::intervals::Place;
use super::outbox::{Message, StreamId};
use super::ring::Ring;
use super::watchers::Standing;
use crate::Error;
use crate::rows::Row;
use crate::view::{View, decode};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Most rows of a round, but that a revision is never cut.
const ROUND_ROWS: usize = 1024;
/// Ranges that are matched with a row before the budget is looked at.
const MATCHED_AT_ONCE: usize = 1024;
/// Most events that are encoded for a class by the loop; watchers of a class with more catch up by steps.
pub(super) const INLINE_EVENTS: usize = 256;
/// Most bytes of such events, if there is more than one.
pub(super) const INLINE_BYTES: usize = 256 * 1024;
/// Most watchers that are told with one message.
const RECIPIENTS: usize = 512;
/// Rows that may wait behind the batch that is being told. Beyond that all watchers catch up by steps.
const BACKLOG_ROWS: usize = 64 * 1024;
/// Bytes of their values, likewise.
const BACKLOG_BYTES: usize = 64 * 1024 * 1024;

/// What was published together.
struct Batch {
    rows: Vec<Row>,
    /// The rows before this one were told.
    next: usize,
    view: Arc<View>,
    /// A database took the place of another one, and revisions came with it that are in no row here.
    jump: bool,
}

/// What was published and is not told yet.
#[derive(Default)]
pub(super) struct Publication {
    batches: VecDeque<Batch>,
    /// Rows, and bytes of their values, in all batches but the first.
    waiting_rows: usize,
    waiting_bytes: usize,
    round: Option<Round>,
}

/// Some revisions of the first batch on their way to the watchers.
struct Round {
    /// The row up to which the round goes.
    end: usize,
    /// What is told once the round is over.
    revision: i64,
    /// The next row to be matched, and where among the ranges that is to go on.
    matching: (usize, Option<Place>),
    matched: BTreeMap<usize, Matched>,
    /// After a jump: the classes from this one on have missed everything from this revision on.
    jumped_over: Option<(usize, i64)>,
    sending: Option<Sending>,
    /// The rows and the events that were encoded last, without and with values before them: many
    /// classes want the same events.
    encoded: [Option<(Vec<usize>, Arc<Events>)>; 2],
}

/// The rows that a class wants.
struct Matched {
    /// The first of their revisions.
    from: i64,
    /// `None` where there are too many for the loop.
    rows: Option<Vec<usize>>,
}

/// A class that is being served.
struct Sending {
    class: usize,
    from: i64,
    /// `None` where its watchers have to catch up by steps.
    events: Option<Result<Arc<Events>, Error>>,
}

impl Publication {
    pub fn is_waiting(&self) -> bool {
        !self.batches.is_empty()
    }

    /// Up to which revision the round that is under way tells.
    pub fn told_next(&self) -> Option<i64> {
        Some(self.round.as_ref()?.revision)
    }

    fn push(&mut self, batch: Batch) {
        if self.is_waiting() {
            self.waiting_rows += batch.rows.len();
            self.waiting_bytes += batch.bytes();
        }
        self.batches.push_back(batch);
    }

    fn finish_batch(&mut self) {
        self.batches.pop_front();
        if let Some(first) = self.batches.front() {
            self.waiting_rows -= first.rows.len();
            self.waiting_bytes -= first.bytes();
        }
    }
}

impl Batch {
    fn bytes(&self) -> usize {
        self.rows.iter().map(|row| row.value.len()).sum()
    }
}

impl Hub {
    /// Tells watchers of rows that were just published in `view`, in order.
    pub fn notify(&mut self, rows: Vec<Row>, view: &Arc<View>) {
        if rows.is_empty() {
            return;
        }
        self.publish(rows, view, false);
    }

    /// The newest view is `view`, and the rows between the last one published and it were not seen: a
    /// database that was received took the store's place. Everybody catches up on views of the new file.
    /// A watcher whose next revision was compacted meanwhile finds that out there.
    pub fn jumped(&mut self, view: &Arc<View>) {
        if view.revision > self.newest {
            self.publish(Vec::new(), view, true);
        }
    }

    fn publish(&mut self, rows: Vec<Row>, view: &Arc<View>, jump: bool) {
        self.newest = view.revision;
        self.publication.push(Batch {
            rows,
            next: 0,
            view: view.clone(),
            jump,
        });
        let waiting = &mut self.publication;
        if waiting.waiting_rows > BACKLOG_ROWS || waiting.waiting_bytes > BACKLOG_BYTES {
            waiting.batches.truncate(1);
            (waiting.waiting_rows, waiting.waiting_bytes) = (0, 0);
            waiting.push(Batch {
                rows: Vec::new(),
                next: 0,
                view: view.clone(),
                jump: true,
            });
        }
        self.tell(&mut self.turn());
        self.answer_progress(&mut self.turn());
    }

    /// Goes on telling what was published.
    pub(super) fn tell(&mut self, budget: &mut Budget) {
        while !budget.is_spent() {
            let Some(mut round) = self
                .publication
                .round
                .take()
                .or_else(|| self.begin_round(budget))
            else {
                return;
            };
            if !(self.match_rows(&mut round, budget) && self.serve(&mut round, budget)) {
                self.publication.round = Some(round);
                return;
            }
            self.told = round.revision;
            let batch = self.publication.batches.front_mut();
            let batch = batch.expect("a round is one of the first batch");
            batch.next = round.end;
            if batch.next == batch.rows.len() {
                self.publication.finish_batch();
            }
        }
    }

    /// Syncs the watchers that wait for the next revision, and cuts a round. `None` where there is
    /// nothing to be told, or where the budget ends before.
    fn begin_round(&mut self, budget: &mut Budget) -> Option<Round> {
        let batch = self.publication.batches.front()?;
        let (jump, newest) = (batch.jump, batch.view.revision);
        let next = match batch.rows.get(batch.next) {
            Some(row) => row.key.revision.main,
            None => newest,
        };
        while let Some((from, watcher)) = self.watchers.first_waiting()
            && from <= next
        {
            if budget.is_spent() {
                return None;
            }
            match jump {
                true => {
                    budget.spend(cost::MOVE);
                    self.lag(watcher, from);
                }
                false => self.stand(&[watcher], Standing::Synced, budget),
            }
        }
        let batch = self.publication.batches.front()?;
        let mut round = Round {
            end: batch.rows.len(),
            revision: newest,
            matching: (batch.next, None),
            matched: BTreeMap::new(),
            jumped_over: None,
            sending: None,
            encoded: [None, None],
        };
        if jump {
            round.jumped_over = Some((0, self.told + 1));
            self.ring = Ring::new(newest + 1);
            return Some(round);
        }
        // No revision is cut, and none that is waited for is taken.
        let rows = &batch.rows;
        let mut below = i64::MAX;
        if let Some(row) = rows.get(batch.next + ROUND_ROWS) {
            below = row.key.revision.main.max(next + 1);
        }
        if let Some((waited_for, _)) = self.watchers.first_waiting() {
            below = below.min(waited_for);
        }
        round.end = rows.partition_point(|row| row.key.revision.main < below);
        if let Some(later) = rows.get(round.end) {
            round.revision = later.key.revision.main - 1;
        }
        Some(round)
    }

    /// Finds the classes that the round's rows concern; `false` where the budget ends before.
    fn match_rows(&mut self, round: &mut Round, budget: &mut Budget) -> bool {
        let Some(batch) = self.publication.batches.front() else {
            return true;
        };
        let (mut at, mut after) = std::mem::take(&mut round.matching);
        while at < round.end {
            if budget.is_spent() {
                round.matching = (at, after);
                return false;
            }
            let row = &batch.rows[at];
            if after.is_none() {
                self.ring.push(row);
            }
            let key = decode(row.key, &row.value).expect("the store has just encoded this row");
            let (mut hits, visits) = (Vec::new(), self.watchers.matcher.visits());
            let matcher = &mut self.watchers.matcher;
            after = matcher.matching(key.key, after.as_ref(), MATCHED_AT_ONCE, |id| hits.push(id));
            budget.spend(1 + (matcher.visits() - visits) as usize + hits.len());
            for class in hits {
                if self.watchers.class(class).wants(row.key.tombstone) {
                    let from = row.key.revision.main;
                    let matched = round.matched.entry(class).or_insert_with(|| Matched {
                        from,
                        rows: Some(Vec::new()),
                    });
                    matched.push(at);
                }
            }
            at += usize::from(after.is_none());
        }
        round.matching = (at, None);
        true
    }

    /// Tells the synced watchers of all classes that were matched; `false` where the budget ends before.
    fn serve(&mut self, round: &mut Round, budget: &mut Budget) -> bool {
        loop {
            if budget.is_spent() {
                return false;
            }
            let sending = match &round.sending {
                Some(sending) => sending,
                None => {
                    let next = match &mut round.jumped_over {
                        Some((class, from)) if *class < self.watchers.classes_end() => {
                            *class += 1;
                            let (from, rows) = (*from, None);
                            Some((*class - 1, Matched { from, rows }))
                        }
                        _ => round.matched.pop_first(),
                    };
                    let Some((class, matched)) = next else {
                        return true;
                    };
                    if self.watchers.unserved(class).is_empty() {
                        budget.spend(1);
                        continue;
                    }
                    let from = matched.from;
                    let events = self.encode(class, matched, &mut round.encoded, budget);
                    if let Some(batch) = self.publication.batches.front()
                        && events.is_none()
                        && !batch.jump
                        && self.watchers.class(class).prev_kv
                    {
                        self.kept_views.keep(from, &batch.view);
                    }
                    round.sending.insert(Sending {
                        class,
                        from,
                        events,
                    })
                }
            };
            if !self.serve_next(sending, budget) {
                self.watchers.all_served(sending.class);
                round.sending = None;
            }
        }
    }

    fn encode(
        &mut self,
        class: usize,
        matched: Matched,
        encoded: &mut [Option<(Vec<usize>, Arc<Events>)>; 2],
        budget: &mut Budget,
    ) -> Option<Result<Arc<Events>, Error>> {
        let (rows, batch) = (matched.rows?, self.publication.batches.front()?);
        let prev_kv = self.watchers.class(class).prev_kv;
        let known = &mut encoded[usize::from(prev_kv)];
        if let Some((of, events)) = known
            && *of == rows
        {
            return Some(Ok(events.clone()));
        }
        let previous = prev_kv.then_some(Previous {
            view: &batch.view,
            compacted_too: true,
        });
        let events = inline(rows.iter().map(|at| &batch.rows[*at]), previous, budget)?;
        Some(events.map(|events| {
            let events = Arc::new(events);
            *known = Some((rows, events.clone()));
            events
        }))
    }

    /// Tells the next watchers of the class, all of one stream. `false` where all were told.
    fn serve_next(&mut self, sending: &Sending, budget: &mut Budget) -> bool {
        let unserved = self.watchers.unserved(sending.class);
        let Some(first) = unserved.first() else {
            return false;
        };
        let stream_id = self.watchers.get(*first).stream;
        let most = match &sending.events {
            Some(Ok(events)) => recipients_of(events),
            _ => RECIPIENTS,
        };
        let same = unserved.iter().take(most);
        let same = same.take_while(|watcher| self.watchers.get(**watcher).stream == stream_id);
        let members: Vec<usize> = same.copied().collect();
        let Some(stream) = self.watchers.streams.get(&stream_id) else {
            // Its watchers are about to be taken off their lists.
            budget.spend(members.len());
            self.watchers.served(sending.class, members.len());
            return true;
        };
        match &sending.events {
            Some(Ok(events)) if stream.outbox.has_room() => {
                budget.spend(members.len() * cost::SEND);
                self.send(stream_id, &members, events, events.last_revision());
                self.watchers.served(sending.class, members.len());
            }
            Some(Err(error)) => {
                budget.spend(cost::SEND);
                self.fail(stream_id, error);
            }
            _ => {
                budget.spend(members.len() * cost::MOVE);
                for watcher in members {
                    self.lag(watcher, sending.from);
                }
            }
        }
        true
    }

    /// Hands events to a stream, for some of its watchers, which are of one class.
    pub(super) fn send(
        &mut self,
        stream_id: StreamId,
        watchers: &[usize],
        events: &Arc<Events>,
        revision: i64,
    ) {
        let (mut to, mut fragment) = (Vec::with_capacity(watchers.len()), false);
        for watcher in watchers {
            let class = self.watchers.get(*watcher).class;
            fragment = self.watchers.class(class).fragment;
            let watcher = self.watchers.get_mut(*watcher);
            watcher.told_lately = true;
            to.push(watcher.watch_id);
        }
        self.events += events.count() as u64 * to.len() as u64;
        if let Some(stream) = self.watchers.streams.get(&stream_id) {
            stream.outbox.send(Message::Events {
                revision,
                to,
                events: events.clone(),
                fragment,
            });
        }
    }
}

impl Matched {
    fn push(&mut self, row: usize) {
        match &mut self.rows {
            Some(rows) if rows.len() < INLINE_EVENTS => rows.push(row),
            rows => *rows = None,
        }
    }
}

/// How many watchers of a stream are sent these events before its room is looked at again.
pub(super) fn recipients_of(events: &Events) -> usize {
    (INLINE_BYTES / events.len().max(1)).clamp(1, RECIPIENTS)
}

/// Encodes events, unless they are too many for the loop.
pub(super) fn inline<'a>(
    rows: impl Iterator<Item = &'a Row>,
    previous: Option<Previous<'_>>,
    budget: &mut Budget,
) -> Option<Result<Events, Error>> {
    let (mut events, mut are_few, mut failure) = (Encoded::default(), true, None);
    for row in rows {
        failure = events.push(row.key, &row.value, previous).err();
        let is_large = events.count() > 1 && events.len() > INLINE_BYTES;
        are_few = !is_large && events.count() <= INLINE_EVENTS;
        if failure.is_some() || !are_few {
            break;
        }
    }
    // Events that turn out to be too many have cost as much.
    budget.spend(events.count() * cost::EVENT + events.len() / cost::COPIED_BYTES);
    match failure {
        Some(error) => Some(Err(error)),
        None => are_few.then_some(Ok(Events::Encoded(events))),
    }
}
