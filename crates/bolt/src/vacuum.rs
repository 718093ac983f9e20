//! Vacuum: gives free space back to the file system while the database is in use.
//!
//! Each step is a small write transaction. It rewrites some pages, so that the commit writes them
//! to free places nearer to the beginning of the file: pages at or after the target of the present
//! pass (see `vacuum_pass`), and neighbouring leaves that fit into fewer pages. When the last pages
//! of the file have become free, the commit lowers the high-water mark, and a later step truncates
//! the file.
//!
//! A run, which is a page with overflow pages, is moved as a whole. Its place is set aside when it is chosen,
//! so that no other page takes a part of it.

use crate::bucket_node::BucketNode;
use crate::commit::Placement;
use crate::db::Db;
use crate::error::Error;
use crate::freelist::FreeList;
use crate::mmap::Mmap;
use crate::new_pages::Places;
use crate::page::{ELEMENT_BYTES, Leaf, Page};
use crate::spill::{page_capacity, pages_when_packed};
use crate::truncate::{Excess, excess, is_compact, truncate};
use crate::tx_memory::TxMemory;
use crate::vacuum_pass::{Pass, Progress};
use crate::walk::{self, PagePlace, Visitor};
use crate::write::WriteTx;
use std::collections::{BTreeMap, BTreeSet};

/// The highest number of neighbouring leaves that are merged together.
const NEIGHBOURS_MAX: usize = 8;

/// A step may look at this many bytes for each byte that it may move.
const LOOK_FACTOR: u64 = 8;

/// The number of runs that a pass remembers.
const RUNS_MAX: usize = 1 << 16;

/// The result of [`Db::vacuum_step`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VacuumStep {
    /// Size of the pages that were moved.
    pub moved_bytes: u64,
    /// Number of bytes by which the file was truncated.
    pub cut_bytes: u64,
    /// What to do next.
    pub next: VacuumNext,
}

/// What to do after a step of the vacuum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VacuumNext {
    /// Make another step.
    #[default]
    Step,
    /// Make another step later: it can do nothing until some read transactions of older states have
    /// ended.
    Wait,
    /// Nothing: the free space is given back. A further step would begin a new vacuum.
    Done,
}

/// A page that the commit is to write to another place.
struct Rewrite {
    /// The names of the buckets that contain the page, the outermost first.
    bucket: Vec<Vec<u8>>,
    /// The first key of the page.
    key: Vec<u8>,
    id: u64,
    /// See [`crate::node::LeafNode::merge_group`].
    merge_group: u32,
}

impl Db {
    /// Makes a step of the vacuum: moves pages with about `budget_bytes` bytes (at least one page,
    /// or one page with its overflow pages) towards the beginning of the file, and truncates the
    /// file if its end is free. The step is a write transaction, so other ones wait for it.
    pub fn vacuum_step(&self, budget_bytes: usize) -> Result<VacuumStep, Error> {
        let mut tx = self.begin_write()?;
        let cut_bytes = truncate(&self.inner, &mut tx)?;
        let mut progress = std::mem::take(&mut tx.writer.vacuum);
        let (next, moved_bytes) =
            if !progress.evaluate(&tx.writer.free, tx.memory.base.meta.high_water) {
                tx.writer.vacuum = progress;
                (VacuumNext::Wait, 0)
            } else if let Some(steps_left) = progress.finishing_steps_left {
                (finishing_step(tx, progress, steps_left)?, 0)
            } else {
                (VacuumNext::Step, move_pages(tx, progress, budget_bytes)?)
            };
        Ok(VacuumStep {
            moved_bytes,
            cut_bytes,
            next,
        })
    }
}

/// Continues the present pass: chooses pages and moves them. Returns their size.
fn move_pages(
    mut tx: WriteTx<'_>,
    mut progress: Progress,
    budget_bytes: usize,
) -> Result<u64, Error> {
    let meta = tx.memory.base.meta;
    let free = &mut tx.writer.free;
    let begun = progress.pass.take();
    let mut pass = begun.unwrap_or_else(|| {
        let without_pending = !free.has_pending_up_to(meta.txid);
        progress.begin(free, meta.high_water, without_pending)
    });
    let mut plan = Plan::new(&mut pass, free, &tx.memory.base.map, budget_bytes);
    let walked = walk::walk(&tx.memory.base, &mut progress.position, &mut plan);
    let Plan {
        rewrites,
        moved,
        immovable,
        for_runs,
        ..
    } = plan;
    free.add_all(for_runs.values().copied());
    let is_complete = walked?;
    progress.immovable.extend(immovable);
    let avoid = pass.reserved;
    let commits = !rewrites.is_empty() || free.free_tail_start(meta.high_water) < meta.high_water;
    if is_complete {
        progress.completed = Some((pass, meta.txid + u64::from(commits)));
    } else {
        progress.pass = Some(pass);
    }
    tx.writer.vacuum = progress;
    if commits {
        for rewrite in rewrites.into_values() {
            rewrite_page(&mut tx.root, &tx.memory, &rewrite)?;
        }
        tx.commit_to(Placement {
            shrinks: true,
            for_runs,
            avoid,
        })?;
    }
    Ok(moved)
}

/// One of the steps after the last pass. Each commits a meta page with the lower high-water mark.
/// When both meta pages have it, the next step truncates the file. With `steps_left` 0, nothing
/// more is committed.
fn finishing_step(
    mut tx: WriteTx<'_>,
    mut progress: Progress,
    steps_left: u32,
) -> Result<VacuumNext, Error> {
    let excess = excess(tx.db, &tx);
    let is_last = steps_left == 0 || is_compact(&tx);
    if is_last && excess == Excess::None {
        return Ok(VacuumNext::Done);
    }
    progress.finishing_steps_left = Some(steps_left.saturating_sub(1));
    tx.writer.vacuum = progress;
    match excess {
        Excess::Unused => Ok(VacuumNext::Step),
        Excess::UsedByReaders if is_last => Ok(VacuumNext::Wait),
        Excess::None | Excess::UsedByReaders => {
            tx.commit_to(Placement {
                shrinks: true,
                ..Placement::default()
            })?;
            Ok(VacuumNext::Step)
        }
    }
}

/// Marks a page, so that the commit writes it to another place.
fn rewrite_page(root: &mut BucketNode, memory: &TxMemory, page: &Rewrite) -> Result<(), Error> {
    let mut bucket = root;
    for name in &page.bucket {
        bucket.append_only = true;
        bucket = bucket.child(memory, name)?.ok_or(Error::BucketMissing)?;
    }
    bucket.append_only = true;
    bucket.rewrite(memory, &page.key, page.id, page.merge_group)
}

/// Chooses the pages that a step moves.
struct Plan<'a> {
    pass: &'a mut Pass,
    free: &'a mut FreeList,
    map: &'a Mmap,
    /// The number of pages without overflow pages for which there is room before the target.
    room: u64,
    /// The number of bytes that may be moved, and those that were chosen or looked at.
    budget: u64,
    moved: u64,
    looked_at: u64,
    /// The chosen pages, by id.
    rewrites: BTreeMap<u64, Rewrite>,
    neighbours: Neighbours,
    /// The places of the chosen runs, which are taken out of `free`.
    for_runs: Places,
    /// Runs in the range that is to be cleared for which there is no other place.
    immovable: BTreeSet<u64>,
}

impl<'a> Plan<'a> {
    fn new(
        pass: &'a mut Pass,
        free: &'a mut FreeList,
        map: &'a Mmap,
        budget_bytes: usize,
    ) -> Plan<'a> {
        let reserved = pass.reserved.map_or(0, |(start, len)| {
            free.free_pages_below(start + len) - free.free_pages_below(start)
        });
        Plan {
            room: free.free_pages_below(pass.target).saturating_sub(reserved),
            pass,
            free,
            map,
            budget: budget_bytes as u64,
            moved: 0,
            looked_at: 0,
            rewrites: BTreeMap::new(),
            neighbours: Neighbours::default(),
            for_runs: Places::default(),
            immovable: BTreeSet::new(),
        }
    }

    /// Whether a page lies after the target or in the range that is to be cleared.
    fn must_move(&self, id: u64, pages: u64) -> bool {
        let range = self.pass.range_to_clear();
        let in_range = range.is_some_and(|(start, len)| id < start + len && start < id + pages);
        id >= self.pass.target || in_range
    }

    fn rewrite(&mut self, page: Rewrite, pages: u64) {
        if self.rewrites.insert(page.id, page).is_none() {
            self.moved += pages * self.map.page_size() as u64;
        }
    }

    /// Chooses a run, if there is a place for it.
    fn choose_run(&mut self, page: Rewrite, pages: u64) {
        // Damaged branches can lead to a page twice.
        if self.for_runs.contains_key(&page.id) {
            return;
        }
        // For a run after the target, every place nearer to the beginning of the file is a gain.
        let is_after_target = page.id >= self.pass.target;
        let (end, avoid) = if is_after_target {
            (page.id, None)
        } else {
            (self.pass.target, self.pass.range_to_clear())
        };
        let place = self.free.without(avoid, |free| free.allocate(pages, end));
        let comes_before_target = place.is_some_and(|start| start + pages <= self.pass.target);
        match (is_after_target, comes_before_target) {
            (true, true) => self.pass.runs_moved = true,
            (true, false) => self.pass.add_stuck_run(pages),
            (false, false) => drop(self.immovable.insert(page.id)),
            (false, true) => {}
        }
        if let Some(start) = place {
            self.room = self.room.saturating_sub(pages - 1);
            self.for_runs.insert(page.id, (start, pages));
            self.rewrite(page, pages);
        }
    }
}

impl Visitor for Plan<'_> {
    fn visit(
        &mut self,
        place: &PagePlace<'_>,
        page: Result<(&[u8], Page<'_>), Error>,
    ) -> Result<(), Error> {
        let (run, page) = page?;
        let page_size = self.map.page_size();
        let pages = (run.len() / page_size) as u64;
        self.looked_at += run.len() as u64;
        let key = match page {
            Page::Leaf(leaf) if leaf.count() == 0 => Ok(&[][..]),
            Page::Leaf(leaf) => leaf.key(0),
            Page::Branch(branch) => branch.key(0),
        };
        let key = key.map_err(|problem| self.map.corrupt(place.id, problem))?;
        let rewrite = |id, key: &[u8], merge_group| Rewrite {
            bucket: place.bucket.to_vec(),
            key: key.to_vec(),
            id,
            merge_group,
        };
        if pages > 1 {
            self.neighbours.clear();
            if self.must_move(place.id, pages) {
                self.choose_run(rewrite(place.id, key, 0), pages);
            } else if self.pass.runs_before_target.len() < RUNS_MAX {
                self.pass.runs_before_target.insert(place.id, pages);
            }
            return Ok(());
        }
        if self.must_move(place.id, 1) && (self.rewrites.len() as u64) < self.room {
            self.rewrite(rewrite(place.id, key, 0), 1);
        }
        match page {
            Page::Leaf(leaf) if place.parent != 0 && leaf.count() > 0 => {
                let merged = self.neighbours.add(place, &leaf, key, page_size);
                for (id, key) in merged {
                    let merge_group = self.neighbours.merge_groups;
                    self.rewrite(rewrite(id, &key, merge_group), 1);
                }
            }
            Page::Leaf(_) | Page::Branch(_) => self.neighbours.clear(),
        }
        Ok(())
    }

    fn is_done(&self) -> bool {
        self.moved >= self.budget || self.looked_at >= self.budget.saturating_mul(LOOK_FACTOR)
    }
}

/// The last leaves that were visited one after the other below the same branch.
#[derive(Default)]
struct Neighbours {
    parent: u64,
    leaves: Vec<Neighbour>,
    /// The number of groups of leaves that were merged so far.
    merge_groups: u32,
}

struct Neighbour {
    id: u64,
    key: Vec<u8>,
    /// The size of each element.
    sizes: Vec<usize>,
}

impl Neighbours {
    fn clear(&mut self) {
        self.leaves.clear();
    }

    /// Adds a leaf. If the leaves then fit into fewer pages, returns the id and the first key of
    /// each of them: they are to be merged as group `merge_groups`.
    fn add(
        &mut self,
        place: &PagePlace<'_>,
        leaf: &Leaf<'_>,
        key: &[u8],
        page_size: usize,
    ) -> Vec<(u64, Vec<u8>)> {
        if self.parent != place.parent {
            self.parent = place.parent;
            self.leaves.clear();
        }
        let sizes = (0..leaf.count()).map(|index| {
            let (_, key_len, value_len) = leaf.entry_at(index);
            ELEMENT_BYTES + key_len + value_len
        });
        self.leaves.push(Neighbour {
            id: place.id,
            key: key.to_vec(),
            sizes: sizes.collect(),
        });
        let count = self.leaves.len();
        if count < 2 {
            return Vec::new();
        }
        let sizes: Vec<usize> = self
            .leaves
            .iter()
            .flat_map(|leaf| leaf.sizes.iter().copied())
            .collect();
        let total: usize = sizes.iter().sum();
        if total < (count - 1) * page_capacity(page_size)
            && pages_when_packed(&sizes, page_size) < count
        {
            self.merge_groups += 1;
            let leaves = std::mem::take(&mut self.leaves).into_iter();
            return leaves.map(|leaf| (leaf.id, leaf.key)).collect();
        }
        if count == NEIGHBOURS_MAX {
            self.leaves.remove(0);
        }
        Vec::new()
    }
}
