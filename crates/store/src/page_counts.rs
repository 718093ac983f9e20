//! Counts of the keys that follow the pages of a list.
//!
//! A client that lists page by page asks for one revision again and again, and each answer has the number of
//! all keys that are left. The index counts only at its newest revision; at an older one the keys are counted
//! one by one. So each page leaves a bookmark with that number, and a later page counts only the keys between
//! the bookmark and its own start: none, or those of the pages that other members have answered.
//!
//! The keys of a revision never change, so a bookmark is never wrong.

use crate::index::KeyRange;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Most bookmarks. The oldest one makes room.
const BOOKMARKS_MAX: usize = 256;
/// Most bytes of the two keys of a bookmark.
const KEY_BYTES_MAX: usize = 4096;

#[derive(Default)]
pub struct PageCounts(Mutex<VecDeque<Arc<Bookmark>>>);

/// At `revision` there are `count` keys from `start` on and below `end`.
pub(crate) struct Bookmark {
    revision: i64,
    pub start: Vec<u8>,
    end: Option<Vec<u8>>,
    pub count: i64,
}

impl PageCounts {
    fn bookmarks(&self) -> MutexGuard<'_, VecDeque<Arc<Bookmark>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes that `count` keys follow the key `last` at `revision`, below `end`.
    pub(crate) fn add(&self, revision: i64, last: &[u8], end: Option<&[u8]>, count: i64) {
        if last.len() + end.map_or(0, <[u8]>::len) > KEY_BYTES_MAX {
            return;
        }
        let (start, end) = ([last, b"\0"].concat(), end.map(<[u8]>::to_vec));
        let mut bookmarks = self.bookmarks();
        if bookmarks.len() == BOOKMARKS_MAX {
            bookmarks.pop_front();
        }
        bookmarks.push_back(Arc::new(Bookmark {
            revision,
            start,
            end,
            count,
        }));
    }

    /// The nearest bookmark at or before the start of a range.
    pub(crate) fn before(&self, revision: i64, range: KeyRange<'_>) -> Option<Arc<Bookmark>> {
        let bookmarks = self.bookmarks();
        let fits = |mark: &&Arc<Bookmark>| {
            mark.revision == revision
                && mark.end.as_deref() == range.end
                && *mark.start <= *range.start
        };
        let nearest = bookmarks.iter().filter(fits).max_by_key(|mark| &mark.start);
        // A range that ends before its start is empty, whatever lies between.
        nearest.filter(|_| range.contains(range.start)).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bookmarks_are_bounded_in_number_and_in_length() {
        let counts = PageCounts::default();
        let knows = |revision| {
            counts
                .before(
                    revision,
                    KeyRange {
                        start: b"z",
                        end: None,
                    },
                )
                .is_some()
        };
        counts.add(1, &[0; KEY_BYTES_MAX], None, 1);
        counts.add(2, &[0; KEY_BYTES_MAX + 1], None, 1);
        (1..BOOKMARKS_MAX).for_each(|_| counts.add(3, b"k", None, 1));
        assert_eq!([1, 2, 3].map(knows), [true, false, true]);
        counts.add(3, b"k", None, 1);
        assert!(!knows(1));
    }
}
