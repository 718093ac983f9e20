//! Keeps account of answers that are read from one view of the database while the client takes
//! them: snapshots, long ranges, and the events of a large revision.
//!
//! The pages of a view cannot be reused, so the file grows and a defragmentation has to wait.
//! Therefore an answer ends if its client takes nothing for [`STALLED_MAX`], and a defragmentation
//! can name the answer that it waits for.

use crate::transport::PeerAddress;
use quorate_go::duration;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// An answer ends if its client takes nothing for this time.
pub const STALLED_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Snapshot,
    /// An answer of KV.Range.
    Range,
    /// The events of a revision that are too many for memory.
    Events,
}

/// Describes an answer for logs and errors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    kind: Kind,
    client: Option<PeerAddress>,
}

impl fmt::Display for Description {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.kind {
            Kind::Snapshot => "a snapshot",
            Kind::Range => "a range",
            Kind::Events => "the events of a large revision",
        })?;
        match &self.client {
            Some(client) => write!(f, " that {client} takes"),
            None => Ok(()),
        }
    }
}

/// The answers that clients are taking.
pub struct LongAnswers {
    started: Instant,
    open: Mutex<Open>,
}

#[derive(Default)]
struct Open {
    last_id: u64,
    answers: BTreeMap<u64, Answer>,
}

struct Answer {
    description: Description,
    began: Instant,
    /// When the client took the last part, in milliseconds since [`LongAnswers::started`].
    taken_ms: Arc<AtomicU64>,
    end: Box<dyn FnOnce() + Send>,
}

impl Default for LongAnswers {
    fn default() -> LongAnswers {
        LongAnswers {
            started: Instant::now(),
            open: Mutex::default(),
        }
    }
}

impl LongAnswers {
    fn open(&self) -> MutexGuard<'_, Open> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn ms_at(&self, now: Instant) -> u64 {
        now.saturating_duration_since(self.started).as_millis() as u64
    }

    /// Registers an answer until the returned value is dropped. `end` is called if the client takes
    /// nothing for too long, and must release the view.
    pub fn begin(
        self: &Arc<Self>,
        kind: Kind,
        client: Option<PeerAddress>,
        end: impl FnOnce() + Send + 'static,
    ) -> LongAnswer {
        let began = Instant::now();
        let taken_ms = Arc::new(AtomicU64::new(self.ms_at(began)));
        let mut open = self.open();
        open.last_id += 1;
        let id = open.last_id;
        let answer = Answer {
            description: Description { kind, client },
            began,
            taken_ms: taken_ms.clone(),
            end: Box::new(end),
        };
        open.answers.insert(id, answer);
        LongAnswer {
            all: self.clone(),
            id,
            taken_ms,
        }
    }

    /// Ends the answers whose clients took nothing for too long.
    pub fn end_stalled(&self, now: Instant) {
        let now_ms = self.ms_at(now);
        let is_stalled = |answer: &Answer| {
            let taken_ms = answer.taken_ms.load(Ordering::Relaxed);
            now_ms.saturating_sub(taken_ms) > STALLED_MAX.as_millis() as u64
        };
        let stalled: Vec<Answer> = {
            let mut open = self.open();
            let ids: Vec<u64> = open
                .answers
                .iter()
                .filter(|(_, answer)| is_stalled(answer))
                .map(|(id, _)| *id)
                .collect();
            ids.iter()
                .filter_map(|id| open.answers.remove(id))
                .collect()
        };
        for answer in stalled {
            tracing::warn!(
                "answer" = %answer.description,
                "began-ago" = %duration::format(now - answer.began),
                "limit" = %duration::format(STALLED_MAX),
                "ended an answer of which the client took nothing"
            );
            (answer.end)();
        }
    }

    /// The oldest answer and its begin, if it began before `than`.
    pub fn older(&self, than: Instant) -> Option<(Description, Instant)> {
        let open = self.open();
        let (_, oldest) = open.answers.first_key_value()?;
        (oldest.began < than).then_some((oldest.description.clone(), oldest.began))
    }
}

pub struct LongAnswer {
    all: Arc<LongAnswers>,
    id: u64,
    taken_ms: Arc<AtomicU64>,
}

impl LongAnswer {
    /// To be called whenever the client takes a part.
    pub fn taken(&self) {
        let now_ms = self.all.ms_at(Instant::now());
        self.taken_ms.store(now_ms, Ordering::Relaxed);
    }
}

impl Drop for LongAnswer {
    fn drop(&mut self) {
        let ended = self.all.open().answers.remove(&self.id);
        // Dropping it may release a view of the database, so the lock is released before.
        drop(ended);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::channel;

    #[test]
    fn an_answer_ends_if_its_client_takes_nothing() {
        let answers = Arc::new(LongAnswers::default());
        let (sender, ended) = channel();
        let (of_range, of_snapshot) = (sender.clone(), sender);
        let stalled = answers.begin(Kind::Range, None, move || {
            of_range.send(Kind::Range).unwrap();
        });
        let taken = answers.begin(Kind::Snapshot, Some(PeerAddress::Unix), move || {
            of_snapshot.send(Kind::Snapshot).unwrap();
        });
        let limit = Instant::now() + STALLED_MAX;
        answers.end_stalled(limit - Duration::from_secs(1));
        assert!(ended.try_recv().is_err());
        let later_ms = answers.ms_at(limit + Duration::from_secs(1));
        taken.taken_ms.store(later_ms, Ordering::Relaxed);
        answers.end_stalled(limit + Duration::from_secs(1));
        assert_eq!(ended.try_iter().collect::<Vec<_>>(), [Kind::Range]);
        drop(stalled);
        let (description, _) = answers.older(Instant::now()).unwrap();
        assert_eq!(description.to_string(), "a snapshot that @ takes");
        drop(taken);
        assert_eq!(answers.older(Instant::now()), None);
    }
}
