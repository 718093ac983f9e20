//! [`MemoryStorage`]: a [`Storage`] that keeps entries in memory.
//!
//! A member keeps the recent entries of its log on disk here as well, so that replicating and
//! applying entries never reads the disk.
//!
//! Invariant: `entries[i].index == compacted.index + 1 + i`.

use crate::storage::{Storage, StorageError};
use crate::types::{ConfState, Entry, EntryId, HardState, Snapshot};
use bytes::Bytes;
use std::collections::VecDeque;

/// Durable entries of a log, from the compacted ones on, in memory.
#[derive(Clone, Debug, Default)]
pub struct MemoryStorage {
    hard_state: HardState,
    /// The configuration with which a member starts, if it is not that of `snapshot`.
    start_conf_state: Option<ConfState>,
    snapshot: Snapshot,
    /// The newest entry that has been compacted, or that a snapshot has replaced.
    compacted: EntryId,
    entries: VecDeque<Entry>,
    /// For each entry, the bytes of data in all entries before it, compacted ones included.
    offsets: VecDeque<u64>,
}

impl MemoryStorage {
    /// An empty log.
    pub fn new() -> MemoryStorage {
        MemoryStorage::default()
    }

    /// Sets the hard state with which a member starts.
    pub fn set_hard_state(&mut self, hard_state: HardState) {
        self.hard_state = hard_state;
    }

    /// Sets the configuration with which a member starts: that of the application, which may be
    /// newer than that of the snapshot. The snapshot keeps its own.
    pub fn set_conf_state(&mut self, conf_state: ConfState) {
        self.start_conf_state = Some(conf_state);
    }

    /// The hard state that was set last.
    pub fn hard_state(&self) -> HardState {
        self.hard_state
    }

    /// The newest snapshot; an empty one if there is none.
    pub fn last_snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    /// The number of entries in memory.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether there is no entry in memory.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The entries in memory.
    pub fn iter(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter()
    }

    /// The bytes of data in the entries in memory that come after `after`, up to and including `last`.
    pub fn bytes_between(&self, after: u64, last: u64) -> u64 {
        self.offset_after(last)
            .saturating_sub(self.offset_after(after))
    }

    /// The lowest index after which the entries in memory up to `last` have at most `bytes` of data.
    pub fn index_before(&self, last: u64, bytes: u64) -> u64 {
        let from = self.offset_after(last).saturating_sub(bytes);
        self.compacted.index + self.offsets.partition_point(|offset| *offset < from) as u64
    }

    fn offset_after(&self, index: u64) -> u64 {
        let next = position(index.saturating_sub(self.compacted.index));
        match (
            self.offsets.get(next),
            self.offsets.back().zip(self.entries.back()),
        ) {
            (Some(offset), _) => *offset,
            (None, Some((offset, last))) => offset + last.data.len() as u64,
            (None, None) => 0,
        }
    }

    /// Replaces the whole log with a snapshot, which must be newer than the present one.
    pub fn apply_snapshot(&mut self, snapshot: Snapshot) -> Result<(), StorageError> {
        let have = self.snapshot.metadata.index;
        if have != 0 && have >= snapshot.metadata.index {
            return Err(StorageError::SnapshotOutOfDate);
        }
        self.compacted = EntryId {
            term: snapshot.metadata.term,
            index: snapshot.metadata.index,
        };
        self.entries.clear();
        self.offsets.clear();
        self.start_conf_state = None;
        self.snapshot = snapshot;
        Ok(())
    }

    /// Replaces the snapshot with one of the application's state at `index`, an index of the log.
    /// The entries stay until [`MemoryStorage::compact`]. Without a `conf_state` the snapshot gets
    /// the configuration of the one before.
    pub fn create_snapshot(
        &mut self,
        index: u64,
        conf_state: Option<ConfState>,
        data: Bytes,
    ) -> Result<&Snapshot, StorageError> {
        if index <= self.snapshot.metadata.index {
            return Err(StorageError::SnapshotOutOfDate);
        }
        self.snapshot.metadata.term = self.term(index)?;
        self.snapshot.metadata.index = index;
        if let Some(conf_state) = conf_state {
            self.snapshot.metadata.conf_state = conf_state;
        }
        self.snapshot.data = data;
        Ok(&self.snapshot)
    }

    /// Drops the entries up to and including `index`. They must be applied.
    pub fn compact(&mut self, index: u64) -> Result<(), StorageError> {
        if index <= self.compacted.index {
            return Err(StorageError::Compacted);
        }
        let term = self.term(index)?;
        let count = position(index - self.compacted.index);
        self.entries.drain(..count);
        self.offsets.drain(..count);
        // Gives memory back when the log has shrunk to a quarter.
        if self.entries.capacity() > 4 * self.entries.len().max(256) {
            self.entries.shrink_to(2 * self.entries.len());
            self.offsets.shrink_to(2 * self.offsets.len());
        }
        self.compacted = EntryId { term, index };
        Ok(())
    }

    /// Appends `entries` and removes what the log has from their first index on. Entries that are
    /// already compacted are skipped. Panics if they leave a gap in the log or are not consecutive.
    pub fn append(&mut self, entries: &[Entry]) {
        let Some(first) = entries.first() else {
            return;
        };
        let skipped = (self.compacted.index + 1).saturating_sub(first.index);
        let Some(entries) = entries
            .get(position(skipped)..)
            .filter(|rest| !rest.is_empty())
        else {
            return;
        };
        let start = entries[0].index;
        assert!(
            start <= self.last_index() + 1,
            "missing log entry [last: {}, append at: {start}]",
            self.last_index()
        );
        self.entries
            .truncate(position(start - self.compacted.index - 1));
        self.offsets.truncate(self.entries.len());
        let mut offset = self.offset_after(start - 1);
        for (entry, index) in entries.iter().zip(start..) {
            assert_eq!(entry.index, index, "entries to append are not consecutive");
            self.entries.push_back(entry.clone());
            self.offsets.push_back(offset);
            offset += entry.data.len() as u64;
        }
    }
}

/// The difference of two indexes of the log, as a position in `entries`.
fn position(distance: u64) -> usize {
    usize::try_from(distance).expect("a distance within a log in memory fits the address space")
}

impl Storage for MemoryStorage {
    fn initial_state(&self) -> (HardState, ConfState) {
        let of_snapshot = &self.snapshot.metadata.conf_state;
        let conf_state = self.start_conf_state.as_ref().unwrap_or(of_snapshot);
        (self.hard_state, conf_state.clone())
    }

    fn entries(&self, lo: u64, hi: u64, max_size: u64) -> Result<Vec<Entry>, StorageError> {
        if lo <= self.compacted.index {
            return Err(StorageError::Compacted);
        }
        if hi > self.last_index() + 1 || lo > hi {
            return Err(StorageError::Unavailable);
        }
        let from = position(lo - self.compacted.index - 1);
        let to = position(hi - self.compacted.index - 1);
        let mut size = 0u64;
        let mut found = Vec::new();
        for entry in self.entries.range(from..to) {
            size = size.saturating_add(entry.encoded_len());
            if size > max_size && !found.is_empty() {
                break;
            }
            found.push(entry.clone());
        }
        Ok(found)
    }

    fn term(&self, index: u64) -> Result<u64, StorageError> {
        if index < self.compacted.index {
            return Err(StorageError::Compacted);
        }
        if index == self.compacted.index {
            return Ok(self.compacted.term);
        }
        let entry = self.entries.get(position(index - self.compacted.index - 1));
        entry
            .map(|entry| entry.term)
            .ok_or(StorageError::Unavailable)
    }

    fn first_index(&self) -> u64 {
        self.compacted.index + 1
    }

    fn last_index(&self) -> u64 {
        self.compacted.index + self.entries.len() as u64
    }

    fn snapshot(&self) -> Result<Snapshot, StorageError> {
        Ok(self.snapshot.clone())
    }
}

#[cfg(test)]
mod tests;
