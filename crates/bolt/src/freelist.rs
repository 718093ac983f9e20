//! The list of free pages, and of pending ones: freed pages that readers of older states still
//! need.
//!
//! A run is a number of consecutive pages. Invariants:
//! - No committed state that is the newest one, or that has a reader, uses a page in `free`. Runs
//!   in `free` do not touch each other.
//! - A pending run belongs to the states from the transaction that wrote it to the one before the
//!   transaction that freed it. Only readers of these states need it.
//! - No page is in two runs.
//!
//! The list is not stored in the file. Opening a database finds the free pages.
//!
//! Source: bbolt 1.4 internal/freelist for when a page may be released.

use std::collections::BTreeMap;

/// The number of size classes of free runs. Class k has the runs of 2^k pages or more.
const CLASSES: usize = 24;

/// The pages `start..start + len`, which a transaction has freed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Freed {
    pub(crate) start: u64,
    pub(crate) len: u64,
    /// The id of the transaction that wrote the pages; 0 if it is unknown.
    pub(crate) written_by: u64,
}

/// The pages that one transaction has freed and that readers still need.
#[derive(Clone, Debug, Default)]
struct Pending {
    runs: Vec<Freed>,
    /// The state of the newest reader for which `runs` was checked.
    newest_reader: Option<u64>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct FreeList {
    /// The length of each free run, by its first page.
    free: BTreeMap<u64, u64>,
    free_pages: u64,
    /// The pending pages, by the id of the transaction that freed them.
    pending: BTreeMap<u64, Pending>,
    pending_pages: u64,
    /// Every free run that starts below `no_fit_below[k]` is shorter than 2^k pages. So a search
    /// for a longer run begins there.
    no_fit_below: [u64; CLASSES],
}

/// The size class of a run: the largest k with 2^k <= len.
fn class(len: u64) -> usize {
    ((63 - len.leading_zeros()) as usize).min(CLASSES - 1)
}

impl FreeList {
    /// The number of free pages.
    pub(crate) fn free_pages(&self) -> u64 {
        self.free_pages
    }

    /// The number of pending pages.
    pub(crate) fn pending_pages(&self) -> u64 {
        self.pending_pages
    }

    /// The first page and the length of each free run, in ascending order.
    pub(crate) fn runs(&self) -> impl DoubleEndedIterator<Item = (u64, u64)> {
        self.free.iter().map(|(start, len)| (*start, *len))
    }

    /// Whether pages are pending that transaction `txid` or an earlier one has freed.
    pub(crate) fn has_pending_up_to(&self, txid: u64) -> bool {
        self.pending
            .keys()
            .next()
            .is_some_and(|oldest| *oldest <= txid)
    }

    /// All pending runs.
    pub(crate) fn pending_runs(&self) -> impl Iterator<Item = Freed> {
        self.pending
            .values()
            .flat_map(|pending| pending.runs.iter().copied())
    }

    /// The number of free pages below `end`.
    pub(crate) fn free_pages_below(&self, end: u64) -> u64 {
        self.free
            .range(..end)
            .map(|(start, len)| (*len).min(end - start))
            .sum()
    }

    /// Adds a run of free pages.
    pub(crate) fn add(&mut self, start: u64, len: u64) {
        assert!(start >= 2 && len > 0, "meta pages are never free");
        self.free_pages += len;
        let mut start = start;
        let mut len = len;
        if let Some((&before, &before_len)) = self.free.range(..start).next_back() {
            assert!(before + before_len <= start, "page {start} is free already");
            if before + before_len == start {
                self.free.remove(&before);
                start = before;
                len += before_len;
            }
        }
        if let Some((&next, &next_len)) = self.free.range(start..).next() {
            assert!(start + len <= next, "page {next} is free already");
            if start + len == next {
                self.free.remove(&next);
                len += next_len;
            }
        }
        self.free.insert(start, len);
        for low in &mut self.no_fit_below[..=class(len)] {
            *low = (*low).min(start);
        }
    }

    /// Allocates `len` consecutive pages that end at `end` or before it: the lowest ones possible.
    pub(crate) fn allocate(&mut self, len: u64, end: u64) -> Option<u64> {
        assert!(len > 0, "nothing to allocate");
        let class = class(len);
        let mut all_short = true;
        let mut found = None;
        for (&start, &run) in self.free.range(self.no_fit_below[class]..) {
            if start + len > end {
                break;
            }
            if run >= len {
                found = Some((start, run));
                break;
            }
            all_short &= run >> class == 0;
            if all_short {
                self.no_fit_below[class] = start + 1;
            }
        }
        let (start, run) = found?;
        self.free.remove(&start);
        if run > len {
            self.free.insert(start + len, run - len);
            // `no_fit_below` stays valid: the rest of the run is shorter and starts later than the
            // run did.
        }
        self.free_pages -= len;
        Some(start)
    }

    /// Runs `f` on the list without the pages of `avoid`, which has a first page and a number of pages.
    pub(crate) fn without<T>(
        &mut self,
        avoid: Option<(u64, u64)>,
        f: impl FnOnce(&mut FreeList) -> T,
    ) -> T {
        let avoided = avoid.map(|(start, len)| self.take_free_of(start, len));
        let outcome = f(self);
        self.add_all(avoided.unwrap_or_default());
        outcome
    }

    pub(crate) fn add_all(&mut self, runs: impl IntoIterator<Item = (u64, u64)>) {
        runs.into_iter()
            .for_each(|(start, len)| self.add(start, len));
    }

    /// Whether all pages `start..start + len` are free.
    pub(crate) fn is_free(&self, start: u64, len: u64) -> bool {
        let run = self.free.range(..=start).next_back();
        run.is_some_and(|(run, run_len)| run + run_len >= start + len)
    }

    /// Removes all free pages in `start..start + len` from the list, and returns them as runs.
    pub(crate) fn take_free_of(&mut self, start: u64, len: u64) -> Vec<(u64, u64)> {
        let end = start + len;
        let first = self
            .free
            .range(..=start)
            .next_back()
            .map_or(start, |(run, _)| *run);
        let inside: Vec<(u64, u64)> = self
            .free
            .range(first..end)
            .map(|(run, run_len)| ((*run).max(start), (run + run_len).min(end)))
            .filter(|(from, to)| from < to)
            .map(|(from, to)| (from, to - from))
            .collect();
        for &(from, len) in &inside {
            self.take(from, len);
        }
        inside
    }

    /// Removes the pages `start..start + len` from the list. All of them must be free.
    pub(crate) fn take(&mut self, start: u64, len: u64) {
        let (&run, &run_len) = self
            .free
            .range(..=start)
            .next_back()
            .expect("the pages are free");
        assert!(run + run_len >= start + len, "the pages are free");
        self.free.remove(&run);
        if run < start {
            self.free.insert(run, start - run);
        }
        if start + len < run + run_len {
            self.free.insert(start + len, run + run_len - start - len);
        }
        self.free_pages -= len;
    }

    /// The first page of the free run that ends at `high_water`; `high_water` if there is no such
    /// run.
    pub(crate) fn free_tail_start(&self, high_water: u64) -> u64 {
        match self.free.iter().next_back() {
            Some((&start, &len)) if start + len == high_water => start,
            _ => high_water,
        }
    }

    /// Adds the pages that transaction `txid` has freed. They become free when no reader needs
    /// them.
    pub(crate) fn add_pending(&mut self, txid: u64, runs: Vec<Freed>) {
        if runs.is_empty() {
            return;
        }
        self.pending_pages += runs.iter().map(|run| run.len).sum::<u64>();
        let before = self.pending.insert(
            txid,
            Pending {
                runs,
                newest_reader: None,
            },
        );
        assert!(before.is_none(), "each transaction frees once");
    }

    /// Frees the pending pages that no reader needs. `readers` are the ids of the states that have
    /// readers, in ascending order.
    pub(crate) fn release(&mut self, readers: &[u64]) {
        let mut released = Vec::new();
        self.pending.retain(|&txid, pending| {
            // The states from `txid` on do not use the pages.
            let older = readers.partition_point(|reader| *reader < txid);
            let newest = older.checked_sub(1).map(|index| readers[index]);
            match newest {
                None => released.append(&mut pending.runs),
                Some(reader) if pending.newest_reader != Some(reader) => {
                    pending.newest_reader = Some(reader);
                    pending.runs.retain(|run| {
                        let needed = run.written_by <= reader;
                        if !needed {
                            released.push(*run);
                        }
                        needed
                    });
                }
                Some(_) => {}
            }
            !pending.runs.is_empty()
        });
        for run in released {
            self.pending_pages -= run.len;
            self.add(run.start, run.len);
        }
    }
}

#[cfg(test)]
mod tests;
