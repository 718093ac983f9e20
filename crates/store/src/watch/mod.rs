//! Watchers: what each wants, up to where it was told, and which of them lag.
//!
//! [`Hub`] is stepped by the loop that applies. After each published batch it is given the new rows
//! ([`Hub::notify`]), matches them once per class of watchers, encodes them once, and hands them to the
//! outboxes of the streams. Watchers whose stream has no room, and those of a class with more events
//! than the loop may read, lag: they catch up ([`catch_up`]) in bounded steps that any thread may run.
//!
//! Promises to a watcher, as etcd's: events in the order of history, none left out, none twice, all
//! of a revision together (in several messages where fragments were asked for); a watcher below the
//! compact revision is canceled with it.
//!
//! No call takes longer than about a millisecond, however many watchers there are: what is left is
//! done by the next calls of [`Hub::advance`], while [`Hub::has_work`] says that there is some.
//!
//! Invariants: a synced watcher was told of everything up to `told`, and of the round that is being
//! sent if it was served ([`notify`]); memory is bounded by the outboxes' limits, the ring's, the
//! backlog's, and one step's events.

mod budget;
pub mod catch_up;
mod class;
mod events;
mod inbox;
mod intervals;
mod kept_views;
mod lagging;
mod large;
mod matcher;
mod notify;
mod outbox;
mod progress;
mod ring;
mod watched_rows;
mod watchers;

pub use class::{Class, WatchedKeys};
pub use events::{Events, Piece};
pub use inbox::{Inbox, Request, Wanted};
pub use large::LargeReader;
pub use outbox::{Message, NO_WATCH_ID, Outbox, StreamId};

use crate::view::View;
use budget::{Budget, cost};
use catch_up::{Bounds, Step};
use inbox::News;
use notify::Publication;
use progress::Progress;
use quorate_api as api;
use quorate_api::etcdserverpb::WatchCreateRequest;
use quorate_api::etcdserverpb::watch_create_request::FilterType;
use ring::Ring;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use watchers::{NewWatcher, Standing, Stream, Watchers};

/// Settings of a hub.
#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// How often a watcher that asked for it is told that nothing happened, in milliseconds.
    pub progress_interval_ms: u64,
    /// Bounds of a step of catching up.
    pub bounds: Bounds,
}

/// Numbers for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Open streams.
    pub streams: usize,
    /// Watchers.
    pub watchers: usize,
    /// Watchers that lag.
    pub lagging: usize,
    /// Events handed to outboxes since the start.
    pub events: u64,
}

/// All watchers of a member.
pub struct Hub {
    config: Config,
    inbox: Arc<Inbox>,
    /// The stream whose news was taken last; the next one in turn goes on.
    heard: StreamId,
    /// News of that stream that a turn's budget did not reach.
    unheard: Option<News>,
    watchers: Watchers,
    /// What was published and is not told yet.
    publication: Publication,
    ring: Ring,
    kept_views: kept_views::KeptViews,
    /// All synced watchers were told of everything up to this revision.
    told: i64,
    /// The newest revision that was published.
    newest: i64,
    /// Streams with lagging watchers, in the order in which these are read for.
    turns: VecDeque<StreamId>,
    next_step: u64,
    /// Steps that have measured a part of a message, by their ids. The oldest goes on first.
    measured: BTreeMap<u64, Step>,
    /// Whether the last step was the first one for its watchers.
    begun_step: bool,
    progress: Progress,
    events: u64,
    /// What each kind of work may cost in a call.
    turn: usize,
}

impl Hub {
    /// A hub for watchers that begin after `revision`.
    pub fn new(config: Config, revision: i64) -> Hub {
        Hub {
            config,
            inbox: Arc::default(),
            heard: 0,
            unheard: None,
            watchers: Watchers::default(),
            publication: Publication::default(),
            ring: Ring::new(revision + 1),
            kept_views: Default::default(),
            told: revision,
            newest: revision,
            turns: VecDeque::new(),
            next_step: 0,
            measured: BTreeMap::new(),
            begun_step: false,
            progress: Progress::default(),
            events: 0,
            turn: budget::TURN,
        }
    }

    fn turn(&self) -> Budget {
        Budget::new(self.turn)
    }

    /// Where the connections put what they have for the hub.
    pub fn inbox(&self) -> Arc<Inbox> {
        self.inbox.clone()
    }

    /// Goes on with everything that is under way, for about a millisecond of each kind of work.
    pub fn advance(&mut self, view: &Arc<View>, now_ms: u64) {
        self.tell(&mut self.turn());
        self.take_news(view, now_ms);
        self.forget_closed(&mut self.turn());
        self.answer_progress(&mut self.turn());
    }

    /// Whether [`Hub::advance`] has something to do at once.
    pub fn has_work(&self) -> bool {
        self.publication.is_waiting()
            || self.unheard.is_some()
            || self.inbox.has_news()
            || self.watchers.first_closed().is_some()
            || self.progress.has_answers()
    }

    fn take_news(&mut self, view: &Arc<View>, now_ms: u64) {
        let mut budget = self.turn();
        while !budget.is_spent()
            && let Some((id, news)) = self.next_news()
        {
            self.heard = id;
            budget.spend(cost::SEND);
            self.unheard = self.hear(id, news, view, now_ms, &mut budget);
        }
    }

    fn next_news(&mut self) -> Option<(StreamId, News)> {
        match self.unheard.take() {
            Some(news) => Some((self.heard, news)),
            None => self.inbox.next(self.heard),
        }
    }

    /// Does what a stream's connection has said; returns what is left where the budget ends before.
    fn hear(
        &mut self,
        id: StreamId,
        mut news: News,
        view: &Arc<View>,
        now_ms: u64,
        budget: &mut Budget,
    ) -> Option<News> {
        if let Some(outbox) = news.opened.take() {
            self.open(id, outbox, now_ms);
        }
        while let Some(request) = news.requests.pop_front() {
            budget.spend(cost::SEND);
            match request.what {
                Wanted::Watcher(create) => self.create_within(id, &create, view, budget),
                Wanted::Cancel(watch_id) => self.cancel(id, watch_id, budget),
                Wanted::Progress => self.request_progress(id),
            }
            if budget.is_spent() && !news.requests.is_empty() {
                return Some(news);
            }
        }
        match news.closed {
            true => self.close(id),
            false => self.writable(id),
        }
        None
    }

    /// Opens a stream.
    pub fn open(&mut self, id: StreamId, outbox: Box<dyn Outbox>, now_ms: u64) {
        let stream = Stream::new(outbox, now_ms + self.progress_interval(id));
        let fresh = self.watchers.streams.insert(id, stream).is_none();
        assert!(fresh, "a stream's id is drawn once");
    }

    /// Closes a stream and cancels its watchers; nothing is sent. [`Hub::advance`] removes the watchers.
    pub fn close(&mut self, id: StreamId) {
        if let Some(stream) = self.watchers.close(id) {
            self.progress.forget(id, &stream);
        }
    }

    fn forget_closed(&mut self, budget: &mut Budget) {
        while !budget.is_spent()
            && let Some(watcher) = self.watchers.first_closed()
        {
            budget.spend(self.watchers.cost(watcher));
            self.watchers.remove(watcher);
        }
    }

    /// Makes a watcher, or says why not.
    pub fn create(&mut self, id: StreamId, request: &WatchCreateRequest, view: &Arc<View>) {
        self.create_within(id, request, view, &mut self.turn());
    }

    fn create_within(
        &mut self,
        stream_id: StreamId,
        request: &WatchCreateRequest,
        view: &Arc<View>,
        budget: &mut Budget,
    ) {
        let revision = self.newest;
        let Some(stream) = self.watchers.streams.get_mut(&stream_id) else {
            return;
        };
        let (class, watch_id) = match class_of(request).and_then(|class| {
            let watch_id = stream.draw_id(request.watch_id)?;
            Ok((class, watch_id))
        }) {
            Ok(new) => new,
            Err(reason) => {
                let reason = reason.to_owned();
                return stream.outbox.send(Message::Refused { reason, revision });
            }
        };
        stream.outbox.send(Message::Created { watch_id, revision });
        if request.progress_notify {
            self.progress.add(stream_id, stream);
        }
        let new = NewWatcher {
            stream: stream_id,
            watch_id,
            class,
            progress_notify: request.progress_notify,
        };
        let from = match request.start_revision {
            0 => revision + 1,
            start => start,
        };
        if request.start_revision > revision {
            let standing = Standing::Waiting { from, asked: true };
            let watcher = self.watchers.add(new, standing);
            return budget.spend(self.watchers.cost(watcher));
        }
        let watcher = self.watchers.add(new, Standing::Lagging { from });
        self.settle(vec![watcher], from, view, budget);
    }

    /// Cancels a watcher as asked; an unknown one is ignored.
    fn cancel(&mut self, stream_id: StreamId, watch_id: i64, budget: &mut Budget) {
        let Some(stream) = self.watchers.streams.get(&stream_id) else {
            return;
        };
        if let Some(watcher) = stream.watchers.get(&watch_id).copied() {
            let revision = self.newest;
            let message = Message::Canceled { watch_id, revision };
            stream.outbox.send(message);
            budget.spend(self.watchers.cost(watcher));
            self.watchers.remove(watcher);
            self.answer_progress_of(stream_id);
        }
    }

    /// Ends a stream whose watchers want what cannot be read.
    fn fail(&mut self, id: StreamId, error: &crate::Error) {
        if let Some(stream) = self.watchers.streams.get(&id) {
            stream.outbox.fail(error);
            self.close(id);
        }
    }

    /// Whether all that was published is told.
    fn is_level(&self) -> bool {
        self.told == self.newest && !self.publication.is_waiting()
    }

    /// Numbers for metrics.
    pub fn counts(&self) -> Counts {
        Counts {
            streams: self.watchers.streams.len(),
            watchers: self.watchers.len(),
            lagging: self.watchers.lagging(),
            events: self.events,
        }
    }
}

/// What a request wants to be told of, or etcd's reason for refusing it.
fn class_of(request: &WatchCreateRequest) -> Result<Class, &'static str> {
    if request.start_revision < 0 {
        return Err(api::Error::Compacted.text());
    }
    let start = match &request.key[..] {
        [] => vec![0],
        key => key.to_vec(),
    };
    let keys = match &request.range_end[..] {
        [] => WatchedKeys::One,
        [0] => WatchedKeys::All,
        end if *start >= *end => return Err("mvcc: watcher range is empty"),
        end => WatchedKeys::Below(end.to_vec()),
    };
    let filter = |kind: FilterType| request.filters.contains(&(kind as i32));
    Ok(Class {
        start,
        keys,
        no_put: filter(FilterType::Noput),
        no_delete: filter(FilterType::Nodelete),
        prev_kv: request.prev_kv,
        fragment: request.fragment,
    })
}

#[cfg(test)]
mod tests;
