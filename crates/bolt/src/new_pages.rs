//! The pages that a commit writes: finds a free place for each of them, and encodes it.

use crate::arena::BytesRef;
use crate::checksum::{self, pages_for};
use crate::freelist::FreeList;
use crate::meta::Meta;
use crate::node::Item;
use crate::page::{BRANCH, ELEMENT_BYTES, HEADER_BYTES, Header, LEAF};
use crate::tx_memory::TxMemory;

/// New places, each a first page and a number of pages, by the id of the page that is moved there.
pub(crate) type Places = std::collections::BTreeMap<u64, (u64, u64)>;

/// A child of a branch that is to be written: its first key and its page.
#[derive(Clone, Copy)]
pub(crate) struct ChildPage {
    pub(crate) key: BytesRef,
    pub(crate) id: u64,
}

/// A page that a commit writes, with its overflow pages.
pub(crate) struct NewPage {
    pub(crate) id: u64,
    /// Offset in [`NewPages::buffer`].
    pub(crate) at: usize,
    pub(crate) len: usize,
}

/// Allocates and encodes the pages that a commit writes.
pub(crate) struct NewPages<'a> {
    free: &'a mut FreeList,
    txid: u64,
    pub(crate) page_size: usize,
    /// The high-water mark of the new state.
    pub(crate) high_water: u64,
    /// See [`crate::commit::Placement::for_runs`].
    for_runs: &'a mut Places,
    /// The page from which the node was loaded that is being written.
    pub(crate) origin: Option<u64>,
    pub(crate) buffer: Vec<u8>,
    pub(crate) pages: Vec<NewPage>,
    /// The runs that were allocated from `free`. They become free again if the commit fails.
    pub(crate) allocated: Vec<(u64, u64)>,
}

impl<'a> NewPages<'a> {
    /// No pages yet for the transaction after `before`. `buffer` provides memory.
    pub(crate) fn new(
        before: &Meta,
        free: &'a mut FreeList,
        for_runs: &'a mut Places,
        mut buffer: Vec<u8>,
    ) -> NewPages<'a> {
        buffer.clear();
        NewPages {
            free,
            txid: before.txid + 1,
            page_size: before.page_size as usize,
            high_water: before.high_water,
            for_runs,
            origin: None,
            buffer,
            pages: Vec::new(),
            allocated: Vec::new(),
        }
    }

    /// Finds a place for a run of `pages` pages.
    fn allocate(&mut self, pages: u64) -> u64 {
        let kept = self.allocate_kept(pages);
        if let Some(id) = kept.or_else(|| self.free.allocate(pages, u64::MAX)) {
            self.allocated.push((id, pages));
            return id;
        }
        let id = self.high_water;
        self.high_water += pages;
        id
    }

    /// Takes pages of the place that is kept for the present node, which may be split into several.
    fn allocate_kept(&mut self, pages: u64) -> Option<u64> {
        let origin = self.origin?;
        let (start, len) = *self.for_runs.get(&origin)?;
        match len.checked_sub(pages)? {
            0 => self.for_runs.remove(&origin),
            left => self.for_runs.insert(origin, (start + pages, left)),
        };
        Some(start)
    }

    /// Adds a page with `used` bytes. `fill` writes these, except for the header.
    fn add(&mut self, flags: u16, count: usize, used: usize, fill: impl FnOnce(&mut [u8])) -> u64 {
        let pages = pages_for(used, self.page_size);
        let id = self.allocate(pages);
        let at = self.buffer.len();
        let len = pages as usize * self.page_size;
        self.buffer.resize(at + len, 0);
        let run = &mut self.buffer[at..];
        let overflow = u32::try_from(pages - 1).expect("a run has less than 2^32 pages");
        Header {
            id,
            flags,
            count,
            overflow,
        }
        .write(run);
        fill(&mut run[..used]);
        checksum::write(run, self.txid);
        self.pages.push(NewPage { id, at, len });
        id
    }

    pub(crate) fn add_leaf(&mut self, memory: &TxMemory, items: &[Item]) -> u64 {
        let used = HEADER_BYTES + items.iter().map(Item::size).sum::<usize>();
        self.add(LEAF, items.len(), used, |page| {
            write_items(memory, items, page)
        })
    }

    pub(crate) fn add_branch(&mut self, memory: &TxMemory, children: &[ChildPage]) -> u64 {
        let keys: usize = children.iter().map(|child| child.key.len()).sum();
        let used = HEADER_BYTES + children.len() * ELEMENT_BYTES + keys;
        self.add(BRANCH, children.len(), used, |page| {
            let mut data = HEADER_BYTES + children.len() * ELEMENT_BYTES;
            for (index, child) in children.iter().enumerate() {
                let key = memory.get(child.key);
                let at = HEADER_BYTES + index * ELEMENT_BYTES;
                page[at..at + 4].copy_from_slice(&((data - at) as u32).to_le_bytes());
                page[at + 4..at + 8].copy_from_slice(&(key.len() as u32).to_le_bytes());
                page[at + 8..at + 16].copy_from_slice(&child.id.to_le_bytes());
                page[data..data + key.len()].copy_from_slice(key);
                data += key.len();
            }
            assert_eq!(data, page.len(), "the branch has the computed size");
        })
    }
}

/// Writes the elements and the data of a leaf after its header.
pub(crate) fn write_items(memory: &TxMemory, items: &[Item], page: &mut [u8]) {
    let mut data = HEADER_BYTES + items.len() * ELEMENT_BYTES;
    for (index, item) in items.iter().enumerate() {
        let (key, value) = (memory.get(item.key), memory.get(item.value));
        assert!(!key.is_empty(), "no key is empty");
        let at = HEADER_BYTES + index * ELEMENT_BYTES;
        let pos = u32::try_from(data - at).expect("a leaf is shorter than 4 GiB");
        page[at..at + 4].copy_from_slice(&item.flags.to_le_bytes());
        page[at + 4..at + 8].copy_from_slice(&pos.to_le_bytes());
        page[at + 8..at + 12].copy_from_slice(&(key.len() as u32).to_le_bytes());
        page[at + 12..at + 16].copy_from_slice(&(value.len() as u32).to_le_bytes());
        page[data..data + key.len()].copy_from_slice(key);
        data += key.len();
        page[data..data + value.len()].copy_from_slice(value);
        data += value.len();
    }
    assert_eq!(data, page.len(), "the leaf has the computed size");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kept_place_is_for_the_pages_of_its_node_alone() {
        let (mut free, mut places) = (
            FreeList::default(),
            Places::from([(50, (10, 4)), (60, (20, 2))]),
        );
        let before = Meta {
            page_size: 4096,
            root: 2,
            root_sequence: 0,
            freelist: 0,
            high_water: 100,
            txid: 1,
        };
        let mut new = NewPages::new(&before, &mut free, &mut places, Vec::new());
        let ids = [(60, 1), (60, 1), (70, 2), (50, 3)].map(|(origin, pages)| {
            new.origin = Some(origin);
            new.allocate(pages)
        });
        assert_eq!(ids, [20, 21, 100, 10]);
        assert_eq!(places, Places::from([(50, (13, 1))]));
    }
}
