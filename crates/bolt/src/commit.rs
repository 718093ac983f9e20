//! Makes a write transaction durable.
//!
//! A commit encodes all changed pages, writes them to free places, and syncs them. Then it writes
//! the meta page that refers to them, syncs that, and publishes the new state.
//!
//! Invariants:
//! - A page that the state before or the state of a reader uses is never overwritten.
//! - A failure before the first sync changes nothing: the places of the new pages become free
//!   again. After a later failure it is not known what the disk has, and the database refuses all
//!   further writes.

use crate::bucket_node::BucketNode;
use crate::error::{Error, Problem};
use crate::freelist::Freed;
use crate::inner::{Inner, Writer};
use crate::meta::{Meta, NO_FREELIST};
use crate::mmap::Mmap;
use crate::new_pages::{NewPage, NewPages, Places};
use crate::page::Header;
use crate::spill::spill_root;
use crate::state::CommittedState;
use crate::tx_memory::TxMemory;
use std::sync::Arc;

/// As in bbolt, a file that grows doubles its length up to this many bytes, and then grows by this
/// many.
const GROWTH_BYTES: u64 = 16 << 20;

/// The length that a file has at least after it has grown.
const LEN_MIN: u64 = 32 << 10;

/// What a commit has done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CommitStats {
    /// The id of the transaction.
    pub txid: u64,
    /// Number of pages that were written, without the meta page.
    pub written_pages: u64,
    /// Number of pages of the state before that the new state does not use.
    pub freed_pages: u64,
    /// [`crate::Db::size`] after the commit.
    pub size: u64,
    /// [`crate::Db::size_in_use`] after the commit.
    pub size_in_use: u64,
}

/// Where a commit writes its pages: to the first free pages that are large enough, or to the end of the
/// file. Only the vacuum sets the fields.
#[derive(Debug, Default)]
pub(crate) struct Placement {
    /// Whether the high-water mark is lowered if the last pages of the file are free after the commit.
    pub(crate) shrinks: bool,
    /// Free pages that are kept for pages with overflow pages, so that no other page takes a part of them.
    pub(crate) for_runs: Places,
    /// Other free pages that are not used: the first page and the number of pages.
    pub(crate) avoid: Option<(u64, u64)>,
}

/// Commits a transaction that has changed the bucket `root`, which contains the top-level buckets.
pub(crate) fn commit(
    db: &Inner,
    writer: &mut Writer,
    mut memory: TxMemory,
    mut root: BucketNode,
    placement: Placement,
) -> Result<CommitStats, Error> {
    let before = memory.base.meta;
    let Placement {
        shrinks,
        mut for_runs,
        avoid,
    } = placement;
    let buffer = std::mem::take(&mut writer.spare_pages);
    for_runs
        .values()
        .copied()
        .for_each(|(start, len)| writer.free.take(start, len));
    let (spilled, high_water, buffer, mut pages, allocated) = writer.free.without(avoid, |free| {
        let mut new = NewPages::new(&before, free, &mut for_runs, buffer);
        let spilled = spill_root(&mut root, &mut memory, &mut new);
        (
            spilled,
            new.high_water,
            new.buffer,
            new.pages,
            new.allocated,
        )
    });
    writer.free.add_all(for_runs.values().copied());
    pages.sort_unstable_by_key(|page| page.id);
    let written = spilled.and_then(|root_page| {
        free_old_pages(&mut memory)?;
        grow(db, writer, high_water)?;
        write_pages(db, &buffer, &pages)?;
        Ok((root_page, larger_map(db, &memory.base, high_water)?))
    });
    let (root_page, map) = written.inspect_err(|_| writer.free.add_all(allocated))?;
    if !pages.is_empty() {
        db.file
            .sync_data()
            .map_err(db.sync_failed("syncing pages"))?;
    }

    let free_tail = match shrinks {
        false => high_water,
        true => writer.free.free_tail_start(high_water),
    };
    let meta = Meta {
        page_size: before.page_size,
        root: root_page,
        root_sequence: root.sequence,
        freelist: NO_FREELIST,
        high_water: free_tail,
        txid: before.txid + 1,
    };
    write_meta(db, &meta)?;

    // The transaction is committed. What follows cannot fail.
    if free_tail < high_water {
        writer.free.take(free_tail, high_water - free_tail);
    }
    for page in &pages {
        map.forget(page.id);
    }
    let written_pages = buffer.len() as u64 / u64::from(meta.page_size);
    // The memory of an unusually large commit is not kept.
    if buffer.capacity() as u64 <= GROWTH_BYTES {
        writer.spare_pages = buffer;
    }
    let state = Arc::new(CommittedState { map, meta });
    Ok(publish(db, writer, memory, state, written_pages))
}

/// Makes a committed state the newest one, and keeps the memory of its transaction for the next.
fn publish(
    db: &Inner,
    writer: &mut Writer,
    mut memory: TxMemory,
    state: Arc<CommittedState>,
    written_pages: u64,
) -> CommitStats {
    let meta = state.meta;
    let freed_pages = memory.freed.iter().map(|run| run.len).sum();
    writer.free.add_pending(meta.txid, memory.freed);
    writer.other_high_water = memory.base.meta.high_water;
    memory.arena.clear();
    writer.spare_arena = memory.arena;
    let free_pages = writer.free.free_pages();
    let mut shared = db.shared();
    shared.newest = state;
    shared.free_pages = free_pages;
    CommitStats {
        txid: meta.txid,
        written_pages,
        freed_pages,
        size: meta.bytes(),
        size_in_use: meta.bytes() - free_pages * u64::from(meta.page_size),
    }
}

/// Completes and checks the list of pages that the new state does not use.
fn free_old_pages(memory: &mut TxMemory) -> Result<(), Error> {
    let (map, before) = (&memory.base.map, memory.base.meta);
    if before.has_freelist() {
        let run = map.run(before.freelist, before.high_water)?;
        memory.freed.push(Freed {
            start: before.freelist,
            len: u64::from(Header::read(run).overflow) + 1,
            written_by: 0,
        });
    }
    memory.freed.sort_unstable_by_key(|run| run.start);
    // A page can be freed twice only if branches refer to it twice: they are damaged and have no
    // checksum.
    for pair in memory.freed.windows(2) {
        if pair[0].start + pair[0].len > pair[1].start {
            return Err(map.corrupt(pair[1].start, Problem::ReachedTwice));
        }
    }
    Ok(())
}

fn write_meta(db: &Inner, meta: &Meta) -> Result<(), Error> {
    let id = meta.txid % 2;
    let page = meta.page_with(id, db.all_have_checksums);
    db.file
        .write_all_at(&page, id * u64::from(meta.page_size))
        .map_err(db.sync_failed("writing the meta page"))?;
    db.file
        .sync_data()
        .map_err(db.sync_failed("syncing the meta page"))
}

/// The length that a file gets when it needs `needed` bytes.
pub(crate) fn grown_len(needed: u64) -> u64 {
    if needed <= GROWTH_BYTES {
        needed.next_power_of_two().max(LEN_MIN)
    } else {
        needed.next_multiple_of(GROWTH_BYTES)
    }
}

/// Makes the file long enough for its high-water mark.
fn grow(db: &Inner, writer: &mut Writer, high_water: u64) -> Result<(), Error> {
    let needed = high_water * u64::from(db.page_size);
    if needed <= writer.file_len {
        return Ok(());
    }
    let generous = grown_len(needed);
    let mut grown = db.file.set_len(generous);
    if grown.is_err() && generous > needed {
        grown = db.file.set_len(needed);
    }
    let len = db.file.len();
    // A failed call may have made the file longer nevertheless.
    if let Ok(len) = len {
        writer.file_len = len;
    }
    grown.map_err(db.io("growing the file"))
}

/// Writes the new pages, which are sorted. Those that follow each other in the file are written
/// with one call.
fn write_pages(db: &Inner, buffer: &[u8], pages: &[NewPage]) -> Result<(), Error> {
    let page_size = u64::from(db.page_size);
    let next_id = |page: &NewPage| page.id + page.len as u64 / page_size;
    for pair in pages.windows(2) {
        let (left, right) = (&pair[0], &pair[1]);
        assert!(
            next_id(left) <= right.id,
            "page {} is written twice",
            right.id
        );
    }
    for neighbours in pages.chunk_by(|left, right| next_id(left) == right.id) {
        // Pages that also follow each other in the buffer become one slice.
        let together = neighbours.chunk_by(|left, right| left.at + left.len == right.at);
        let slices = together.map(|pages| {
            let (first, last) = (&pages[0], &pages[pages.len() - 1]);
            &buffer[first.at..last.at + last.len]
        });
        let slices: Vec<&[u8]> = slices.collect();
        db.file
            .write_vectored_at(&slices, neighbours[0].id * page_size)
            .map_err(db.io("writing pages"))?;
    }
    Ok(())
}

/// The mapped file for the new state: that of the state before, or if it is too small, a larger
/// one.
fn larger_map(db: &Inner, base: &CommittedState, high_water: u64) -> Result<Arc<Mmap>, Error> {
    if high_water <= base.map.pages() {
        return Ok(base.map.clone());
    }
    let least = usize::try_from(high_water * u64::from(db.page_size)).unwrap_or(usize::MAX);
    let wanted = least.saturating_mul(2);
    let map = Mmap::new(db.file.as_ref(), &db.path, db.page_size, wanted, least)
        .map_err(db.io("mapping the file"))?;
    Ok(Arc::new(map))
}
