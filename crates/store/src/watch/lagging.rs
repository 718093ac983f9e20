//! Watchers that lag, and the steps that bring them up to date.
//!
//! Streams have turns: a step is for the watcher of a stream that lags for the longest time, and for
//! others that want the same and were told the same. So a stream with many lagging watchers delays its
//! own and nobody else's. A stream without room has no turn until [`Hub::writable`] says that it has some.
//!
//! Invariant: a watcher is in one step at most.

use super::Hub;
use super::budget::{Budget, cost};
use super::catch_up::{Bounds, Found, Missed, Step};
use super::events::{Events, Previous};
use super::notify::{inline, recipients_of};
use super::outbox::{Message, StreamId};
use super::watchers::Standing;
use crate::Error;
use crate::view::{View, decode};
use std::sync::Arc;

/// Most watchers that a step reads for.
const READERS: usize = 512;
/// Most watchers that are asked whether they can join a step.
const ASKED: usize = 1024;
/// Most streams that are looked at for one that a step can be for.
pub(super) const STREAMS_ASKED: usize = 1024;
/// Messages that are being measured at a time. Each keeps a state of the database's file.
pub(super) const MEASURED_MAX: usize = 16;

impl Hub {
    /// A watcher was told of everything below `from`, and there is more.
    pub(super) fn lag(&mut self, watcher: usize, from: i64) {
        self.watchers.move_to(watcher, Standing::Lagging { from });
        self.writable(self.watchers.get(watcher).stream);
    }

    /// A stream that had no room has some: its lagging watchers get their turn.
    pub fn writable(&mut self, stream_id: StreamId) {
        if let Some(stream) = self.watchers.streams.get_mut(&stream_id)
            && !stream.lagging.is_empty()
            && !std::mem::replace(&mut stream.in_turn, true)
        {
            self.turns.push_back(stream_id);
        }
    }

    /// Whether there may be a step to run.
    pub fn has_steps(&self) -> bool {
        !self.turns.is_empty() || !self.measured.is_empty()
    }

    /// The next step of catching up, where there is one to run. Steps that go on with something have
    /// every other turn, and all turns once there are [`MEASURED_MAX`] of them. `None` as well where many
    /// streams had no room: others may have some.
    pub fn next_step(&mut self, view: &Arc<View>) -> Option<Step> {
        let goes_on = std::mem::take(&mut self.begun_step) || self.measured.len() >= MEASURED_MAX;
        let first = if goes_on { self.go_on() } else { None };
        first
            .or_else(|| self.begin_step(view))
            .or_else(|| self.go_on())
    }

    /// The oldest step that measures something.
    fn go_on(&mut self) -> Option<Step> {
        self.measured.pop_first().map(|(_, step)| step)
    }

    fn begin_step(&mut self, view: &Arc<View>) -> Option<Step> {
        for _ in 0..STREAMS_ASKED {
            let stream_id = self.turns.pop_front()?;
            let Some(stream) = self.watchers.streams.get_mut(&stream_id) else {
                continue;
            };
            stream.in_turn = false;
            let Some(first) = stream.lagging.values().next().copied() else {
                continue;
            };
            if !stream.outbox.has_room() {
                continue;
            }
            let class = self.watchers.get(first).class;
            let Standing::Lagging { from } = self.watchers.get(first).standing else {
                unreachable!("a stream's lagging watchers lag");
            };
            self.next_step += 1;
            let step = self.next_step;
            self.watchers.move_to(first, Standing::Reading { step });
            self.join_step(step, class, from);
            self.writable(stream_id);
            self.begun_step = true;
            // Below the compact revision a watcher is canceled, whatever is kept.
            let kept = self
                .kept_views
                .find(from)
                .filter(|_| from >= view.compact_revision);
            return Some(Step {
                id: step,
                class: self.watchers.class(class).clone(),
                from,
                view: kept.unwrap_or(view).clone(),
                compacted_too: kept.is_some(),
                measuring: None,
            });
        }
        None
    }

    /// Takes others into a step that lag alike and whose streams have room.
    fn join_step(&mut self, step: u64, class: usize, from: i64) {
        let (mut joined, mut stayed) = (1, 0);
        while joined < READERS
            && joined + stayed < ASKED
            && let Some(watcher) = self.watchers.lags_alike(class, from, stayed)
        {
            let stream = self.watchers.stream_of(watcher);
            if stream.is_some_and(|stream| stream.outbox.has_room()) {
                self.watchers.move_to(watcher, Standing::Reading { step });
                joined += 1;
            } else {
                stayed += 1;
            }
        }
    }

    /// Bounds for the steps.
    pub fn bounds(&self) -> Bounds {
        self.config.bounds
    }

    /// Bytes of events that taking in what a step found will send.
    pub fn bytes_for(&self, found: &Found) -> u64 {
        let bytes = match &found.missed {
            Ok(Missed::Events { events, .. }) => events.len(),
            Ok(Missed::Compacted(_) | Missed::Measured(_)) | Err(_) => 0,
        };
        (self.watchers.readers(found.step).len() * bytes) as u64
    }

    /// Takes in what a step found.
    pub fn found(&mut self, found: Found, view: &Arc<View>) {
        let readers = self.watchers.readers(found.step).to_vec();
        match found.missed {
            Ok(Missed::Events { events, next }) => {
                let revision = (next - 1).max(events.last_revision());
                let (told, full) = self.deliver(readers, &Arc::new(events), revision);
                full.into_iter().for_each(|w| self.lag(w, found.from));
                self.settle(told, next, view, &mut self.turn());
            }
            Ok(Missed::Compacted(compact_revision)) => {
                for watcher in readers {
                    let (stream_id, watch_id) = self.watchers.name(watcher);
                    self.watchers.remove(watcher);
                    if let Some(stream) = self.watchers.streams.get(&stream_id) {
                        stream.outbox.send(Message::Compacted {
                            watch_id,
                            compact_revision,
                        });
                    }
                    self.answer_progress_of(stream_id);
                }
            }
            Ok(Missed::Measured(step)) if !readers.is_empty() => {
                self.measured.insert(step.id, *step);
            }
            Ok(Missed::Measured(_)) => {}
            Err(error) => self.fail_all(&readers, &error),
        }
    }

    fn fail_all(&mut self, watchers: &[usize], error: &Error) {
        let streams: Vec<StreamId> = watchers.iter().map(|w| self.watchers.name(*w).0).collect();
        for stream_id in streams {
            self.fail(stream_id, error);
        }
    }

    /// Sends events to those of the watchers whose streams have room; these, and the others.
    fn deliver(
        &mut self,
        mut watchers: Vec<usize>,
        events: &Arc<Events>,
        revision: i64,
    ) -> (Vec<usize>, Vec<usize>) {
        if events.is_empty() {
            return (watchers, Vec::new());
        }
        let (mut told, mut full) = (Vec::new(), Vec::new());
        watchers.sort_unstable_by_key(|watcher| self.watchers.name(*watcher));
        let most = recipients_of(events);
        let of_streams: Vec<&[usize]> = watchers
            .chunk_by(|a, b| self.watchers.get(*a).stream == self.watchers.get(*b).stream)
            .flat_map(|same| same.chunks(most))
            .collect();
        for same in of_streams {
            let stream_id = self.watchers.get(same[0]).stream;
            let stream = self.watchers.streams.get(&stream_id);
            if stream.is_some_and(|stream| stream.outbox.has_room()) {
                self.send(stream_id, same, events, revision);
                told.extend_from_slice(same);
            } else {
                full.extend_from_slice(same);
            }
        }
        (told, full)
    }

    /// Puts watchers of one class, which were told of everything below `next`, where they belong.
    pub(super) fn settle(
        &mut self,
        watchers: Vec<usize>,
        next: i64,
        view: &Arc<View>,
        budget: &mut Budget,
    ) {
        let Some(first) = watchers.first() else {
            return;
        };
        let class = self.watchers.get(*first).class;
        let under_way = self.publication.told_next();
        if next > under_way.unwrap_or(self.told) {
            let standing = match under_way {
                None if next == self.told + 1 => Standing::Synced,
                _ => Standing::Waiting {
                    from: next,
                    asked: false,
                },
            };
            return self.stand(&watchers, standing, budget);
        }
        let recent = match under_way {
            None if next >= view.compact_revision => self.recent_events(class, next, view, budget),
            _ => None,
        };
        match recent {
            Some(Ok(events)) => {
                let (told, full) = self.deliver(watchers, &Arc::new(events), self.told);
                full.into_iter().for_each(|watcher| self.lag(watcher, next));
                self.stand(&told, Standing::Synced, budget);
            }
            Some(Err(error)) => self.fail_all(&watchers, &error),
            None => watchers.into_iter().for_each(|w| self.lag(w, next)),
        }
    }

    /// Moves watchers that are not behind any more.
    pub(super) fn stand(&mut self, watchers: &[usize], standing: Standing, budget: &mut Budget) {
        for watcher in watchers {
            budget.spend(self.watchers.cost(*watcher));
            self.watchers.move_to(*watcher, standing);
            self.answer_progress_of(self.watchers.get(*watcher).stream);
        }
    }

    /// What a class missed, where the ring reaches back that far and it is little. Without it, a watcher
    /// would never catch up with writes that go on while steps run.
    fn recent_events(
        &self,
        class: usize,
        from: i64,
        view: &Arc<View>,
        budget: &mut Budget,
    ) -> Option<Result<Events, Error>> {
        let (rows, class) = (self.ring.since(from)?, self.watchers.class(class));
        let mut looked_at = 0;
        let wanted = rows.inspect(|_| looked_at += 1).filter(|row| {
            let key = decode(row.key, &row.value).expect("the store has just encoded this row");
            class.wants(row.key.tombstone) && class.contains(key.key)
        });
        let previous = class.prev_kv.then_some(Previous {
            view,
            compacted_too: false,
        });
        let events = inline(wanted, previous, budget);
        budget.spend(looked_at * cost::ROW);
        events
    }

    /// Whether a watcher lags.
    pub fn has_lagging(&self) -> bool {
        self.watchers.lagging() > 0
    }
}
