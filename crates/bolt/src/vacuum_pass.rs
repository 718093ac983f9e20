//! The passes of the vacuum: what each one is to move, and when there is nothing left to gain.
//!
//! A pass visits the whole tree once, in several steps (see `vacuum`). It has a target: the
//! high-water mark that the database would have without free pages. Pages at or after the target
//! are moved before it.
//!
//! A run, which is a page with overflow pages, needs consecutive free pages. If there are not
//! enough before the target, the next pass reserves a range for it: the one with the fewest pages
//! in use. It moves these elsewhere and keeps the range free.
//!
//! A pass that has gained nothing counts as idle, and after [`IDLE_PASSES`] of them the vacuum
//! ends. But pages that readers of older states need cannot be used, and may be the reason why
//! nothing was gained. So a pass is evaluated only when all pages that were freed by its end are
//! free, and counts as idle only if that was so at its beginning as well. What the vacuum gains in
//! the end thus does not depend on when these readers finish.
//!
//! The vacuum ends: the high-water mark can fall, or runs can be moved before the target, only so
//! often, and [`IDLE_PASSES`] and [`RESERVING_PASSES`] limit the other passes.

use crate::freelist::FreeList;
use crate::vacuum_range::{emptiest_range, overlaps};
use crate::walk::Position;
use std::collections::{BTreeMap, BTreeSet};

/// The number of passes without a gain after which the vacuum ends.
const IDLE_PASSES: u32 = 2;

/// The number of passes without a gain that may reserve a range.
const RESERVING_PASSES: u32 = 8;

/// The highest number of pages in a reserved range, unless a single run is longer.
const RESERVED_PAGES_MAX: u64 = 4096;

/// The number of steps after the last pass that only commit and truncate: one for each meta page,
/// and one to truncate.
const FINISHING_STEPS: u32 = 3;

/// How far the vacuum has come between two steps.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// Where the pass continues.
    pub(crate) position: Position,
    /// The present pass; `None` before the first one and after each one.
    pub(crate) pass: Option<Pass>,
    /// A pass that is complete and not evaluated yet, and the id of the last transaction that
    /// belonged to it.
    pub(crate) completed: Option<(Pass, u64)>,
    /// Runs that could not be moved out of a reserved range since the last gain.
    pub(crate) immovable: BTreeSet<u64>,
    /// The number of steps after the last pass that are left; `None` until that pass has ended.
    pub(crate) finishing_steps_left: Option<u32>,
    idle_passes: u32,
    reserving_passes: u32,
    /// The lowest high-water mark that was reached so far; `None` before the first pass.
    lowest: Option<u64>,
}

/// One visit of the whole tree.
#[derive(Clone, Debug)]
pub(crate) struct Pass {
    /// Pages at or after this one are to be moved before it.
    pub(crate) target: u64,
    /// The range that is reserved for runs: its first page and the number of pages.
    pub(crate) reserved: Option<(u64, u64)>,
    /// Whether the whole reserved range was free when the pass began.
    reserved_was_free: bool,
    /// Whether there were no pending pages when the pass began.
    began_without_pending: bool,
    /// The number of pages of the longest run that could not be moved before the target, and of all
    /// such runs.
    stuck_run: u64,
    stuck_pages: u64,
    /// Whether a run was moved before the target.
    pub(crate) runs_moved: bool,
    /// Runs before the target, or some of them, with their numbers of pages. A reserved range must
    /// not overlap with them.
    pub(crate) runs_before_target: BTreeMap<u64, u64>,
}

impl Pass {
    /// The reserved range, if pages are to be moved out of it.
    pub(crate) fn range_to_clear(&self) -> Option<(u64, u64)> {
        self.reserved.filter(|_| !self.reserved_was_free)
    }

    /// Notes that a run of `pages` pages cannot be moved before the target.
    pub(crate) fn add_stuck_run(&mut self, pages: u64) {
        self.stuck_run = self.stuck_run.max(pages);
        self.stuck_pages += pages;
    }
}

impl Progress {
    /// Begins a pass over a database with this high-water mark.
    pub(crate) fn begin(
        &mut self,
        free: &FreeList,
        high_water: u64,
        without_pending: bool,
    ) -> Pass {
        self.position = Position::default();
        self.lowest.get_or_insert(high_water);
        Pass {
            target: high_water - free.free_pages() - free.pending_pages(),
            reserved: None,
            reserved_was_free: false,
            began_without_pending: without_pending,
            stuck_run: 0,
            stuck_pages: 0,
            runs_moved: false,
            runs_before_target: BTreeMap::new(),
        }
    }

    /// Whether the high-water mark is lower than ever before, if free pages at the end of the file
    /// are not counted.
    fn is_gain(&self, free_tail: u64) -> bool {
        self.lowest.is_none_or(|lowest| free_tail < lowest)
    }

    /// Evaluates a completed pass, and begins the next one or the finishing steps. Returns `false`
    /// if it must wait, because pages are pending without which the pass might have gained something.
    pub(crate) fn evaluate(&mut self, free: &FreeList, high_water: u64) -> bool {
        let Some((pass, last_txid)) = self.completed.take() else {
            return true;
        };
        let free_tail = free.free_tail_start(high_water);
        let without_pending = !free.has_pending_up_to(last_txid);
        if self.is_gain(free_tail) {
            self.lowest = Some(free_tail);
            self.immovable.clear();
            self.idle_passes = 0;
            self.reserving_passes = 0;
        } else if !without_pending {
            self.completed = Some((pass, last_txid));
            return false;
        } else if pass.began_without_pending {
            self.idle_passes += 1;
        }
        if pass.runs_moved {
            // The next pass finds out where the runs are now.
            self.idle_passes = 0;
            self.reserving_passes = 0;
        }
        let mut next = self.begin(free, high_water, without_pending);
        if pass.stuck_run > 0 && !pass.runs_moved && self.reserving_passes < RESERVING_PASSES {
            self.reserving_passes += u32::from(pass.began_without_pending);
            next.reserved = self.reserve(&pass, free, next.target);
            if let Some((start, len)) = next.reserved {
                next.reserved_was_free = free.is_free(start, len);
                self.idle_passes = 0;
            }
        }
        if self.idle_passes >= IDLE_PASSES {
            *self = Progress {
                finishing_steps_left: Some(FINISHING_STEPS),
                ..Progress::default()
            };
        } else {
            self.pass = Some(next);
        }
        true
    }

    /// Chooses a range of pages before `target` that is reserved for the runs which `pass` could not
    /// move, as described above. Returns its first page and the number of pages.
    fn reserve(&self, pass: &Pass, free: &FreeList, target: u64) -> Option<(u64, u64)> {
        let runs = pass.runs_before_target.iter();
        let obstacles: Vec<(u64, u64)> = runs
            .map(|(start, len)| (*start, *len))
            .filter(|(start, len)| *len >= pass.stuck_run || self.immovable.contains(start))
            .collect();
        // The present range stays reserved as long as it can still be used.
        let present = pass.reserved.filter(|&(start, len)| {
            len >= pass.stuck_run && start + len <= target && !overlaps(&obstacles, start, len)
        });
        if present.is_some() {
            return present;
        }
        // First tries a range for all of these runs, and then shorter ones.
        let mut len = pass.stuck_pages.min(RESERVED_PAGES_MAX);
        while len >= pass.stuck_run {
            let range = emptiest_range(free, &obstacles, len, target);
            if range.is_some() {
                return range;
            }
            len /= 2;
        }
        emptiest_range(free, &obstacles, pass.stuck_run, target)
    }
}
