//! Snapshots of the log: records of the entries from which this member starts again.
//!
//! A snapshot is taken at the first applied entry at which one is due, as in etcd (server.go), with the
//! members as of that entry. Consensus gets it when a durable backend commit covers the entry.

use super::Position;
use crate::exchange::ToConsensus;
use crate::replica::Replica;
use quorate_api::entry;
use quorate_raft::{EntryKind, MemoryStorage, Storage as _};

#[derive(Default)]
pub(super) struct LogSnapshots {
    /// The index of the last snapshot that was taken.
    last: u64,
    /// Whether a snapshot is due however few entries it covers.
    is_forced: bool,
    /// The snapshot that waits for a backend commit.
    waiting: Option<Position>,
    /// The versions that readers of entries need, by index. Only tests write such entries.
    versions: Vec<(u64, String)>,
}

impl LogSnapshots {
    /// For a log that ends with a snapshot at `index`.
    pub fn at(index: u64) -> LogSnapshots {
        LogSnapshots {
            last: index,
            ..Default::default()
        }
    }

    /// For the log that a start has found.
    pub fn of(log: &MemoryStorage) -> LogSnapshots {
        let requests = log.iter().filter(|entry| entry.kind == EntryKind::Normal);
        let versions = requests.filter_map(|e| Some((e.index, entry::version_needed(&e.data)?)));
        LogSnapshots {
            versions: versions.collect(),
            ..LogSnapshots::at(log.first_index() - 1)
        }
    }

    pub fn wants_commit(&self) -> bool {
        self.waiting.is_some()
    }

    fn is_due(&self, applied: u64, count: u64) -> bool {
        let enough = if self.is_forced { 0 } else { count };
        self.waiting.is_none() && applied > self.last.saturating_add(enough)
    }
}

impl<T> Replica<T> {
    /// The versions that readers of the entries after the newest snapshot record need.
    pub fn log_versions(&self) -> Vec<String> {
        let versions = self.backend.log_snapshots.versions.iter();
        let needed = versions.filter(|(index, _)| *index > self.consensus.snapshot_index);
        needed.map(|(_, version)| version.clone()).collect()
    }

    pub(in crate::replica) fn log_needs_version(&mut self, index: u64, version: &str) {
        let versions = &mut self.backend.log_snapshots.versions;
        versions.retain(|(index, _)| *index > self.consensus.snapshot_index);
        versions.push((index, version.to_owned()));
    }

    pub(in crate::replica) fn force_log_snapshot(&mut self) {
        self.backend.log_snapshots.is_forced = true;
    }

    pub(super) fn plan_log_snapshot(&mut self) {
        let (snapshots, applied) = (&mut self.backend.log_snapshots, self.store.applied().index);
        if snapshots.is_due(applied, self.config.snapshot_count)
            && applied > self.store.durable_index()
        {
            snapshots.is_forced = false;
            snapshots.last = applied;
            snapshots.waiting = Some(Position::of(&self.store));
        }
    }

    pub(super) fn report_log_snapshot(&mut self) {
        let (waiting, durable) = (
            &mut self.backend.log_snapshots.waiting,
            self.store.durable_index(),
        );
        if let Some(position) = waiting.take_if(|position| position.applied.index <= durable) {
            self.outbox
                .reports
                .push(ToConsensus::SnapshotCovered(position.snapshot()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_is_due_beyond_a_count_or_when_it_is_forced() {
        let mut snapshots = LogSnapshots::at(5);
        assert!(!snapshots.is_due(15, 10));
        assert!(snapshots.is_due(16, 10));
        snapshots.is_forced = true;
        assert!(!snapshots.is_due(5, 10));
        assert!(snapshots.is_due(6, 10));
    }
}
