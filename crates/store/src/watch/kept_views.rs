//! Views that are kept for the previous values of events.
//!
//! A synced watcher whose events are too many for the replica's round gets them by steps, a moment later. A
//! compaction in between would take the previous values away, and Kubernetes takes a missing one for an error.
//! So these steps read the view that the events were published with. A view keeps an old state of the file in
//! use, so they are bounded in number and in time.

use crate::view::View;
use std::collections::VecDeque;
use std::sync::Arc;

pub(super) const VIEWS_MAX: usize = 16;
pub(super) const KEPT_MS: u64 = 5_000;

#[derive(Default)]
pub(super) struct KeptViews(VecDeque<Kept>);

struct Kept {
    /// The first revision that the view is kept for.
    from: i64,
    view: Arc<View>,
    /// Set by the first tick.
    until_ms: Option<u64>,
}

impl KeptViews {
    pub fn keep(&mut self, from: i64, view: &Arc<View>) {
        if self.find(from).is_none() && self.0.len() < VIEWS_MAX {
            let (view, until_ms) = (view.clone(), None);
            self.0.push_back(Kept {
                from,
                view,
                until_ms,
            });
        }
    }

    /// The view with which the revision was published.
    pub fn find(&self, revision: i64) -> Option<&Arc<View>> {
        let has_it = |kept: &&Kept| (kept.from..=kept.view.revision).contains(&revision);
        self.0.iter().find(has_it).map(|kept| &kept.view)
    }

    pub fn tick(&mut self, now_ms: u64) {
        self.0
            .retain_mut(|kept| now_ms < *kept.until_ms.get_or_insert(now_ms + KEPT_MS));
    }
}
