//! Compaction of the log in memory. The log on disk is not touched by it.
//!
//! Applied entries stay for slow followers, up to a number and up to a size; a member without others keeps
//! none. A follower that needs an older entry gets a database. So that it can go on from there, the entries
//! after the database stay while it is on its way, and then until the follower has caught up.
//! Source: when etcd compacts its raft log (server.go).

use super::Consensus;
use bytes::Bytes;
use quorate_raft::Storage as _;
use std::collections::BTreeMap;

/// A compaction is due when more entries than this, or more bytes, were applied since the last one.
const DUE_ENTRIES: u64 = 100;
const DUE_BYTES: u64 = 4 << 20;
/// How long the receiver of a database may take to come closer to the end of the log, in
/// milliseconds. After that it is not waited for any more.
const CATCH_UP_MS: u64 = 30_000;

#[derive(Default)]
pub(super) struct LogCompaction {
    /// Whether a compaction is due, however few entries there are.
    is_forced: bool,
    /// Databases that were sent, by receiver; one a receiver.
    databases: BTreeMap<u64, Database>,
}

struct Database {
    /// The last entry that its receiver is known to have, or to get with the database.
    index: u64,
    /// `None`: it is on its way.
    arrived: Option<Arrived>,
}

/// The receiver of a database catches up.
struct Arrived {
    /// The fewest entries that it has lacked since.
    lacks: u64,
    /// When it is given up, unless it lacks fewer entries by then.
    until_ms: u64,
}

impl LogCompaction {
    /// A snapshot is recorded on disk: the log in memory follows.
    pub fn force(&mut self) {
        self.is_forced = true;
    }

    /// A database that covers what is up to `index` goes to a member. Whether one that went before
    /// is of use to it is not known yet, so the lower index counts.
    pub fn database_leaves(&mut self, to: u64, index: u64) {
        let database = self.databases.entry(to).or_insert(Database {
            index,
            arrived: None,
        });
        database.index = database.index.min(index);
        database.arrived = None;
    }

    /// Whether a database is on its way to a member.
    pub fn is_database_under_way(&self, to: u64) -> bool {
        let database = self.databases.get(&to);
        database.is_some_and(|database| database.arrived.is_none())
    }

    /// How sending it ended.
    pub fn database_sent(&mut self, to: u64, arrived: bool, now_ms: u64) {
        if !arrived {
            self.databases.remove(&to);
        } else if let Some(database) = self.databases.get_mut(&to) {
            database.arrived = Some(Arrived {
                lacks: u64::MAX,
                until_ms: now_ms + CATCH_UP_MS,
            });
        }
    }

    /// The last entry that no receiver of a database asks for. `matched` gives the last entry that a
    /// member is known to have; `None`: it is no member.
    fn unneeded(&mut self, now_ms: u64, last: u64, matched: impl Fn(u64) -> Option<u64>) -> u64 {
        self.databases.retain(|to, database| {
            let Some(matched) = matched(*to) else {
                return false;
            };
            let Some(arrived) = &mut database.arrived else {
                return true;
            };
            if matched >= database.index {
                database.index = matched;
                let lacks = last.saturating_sub(matched);
                if lacks < arrived.lacks {
                    let until_ms = now_ms + CATCH_UP_MS;
                    *arrived = Arrived { lacks, until_ms };
                }
            }
            now_ms < arrived.until_ms
        });
        let covered = self.databases.values().map(|database| database.index);
        covered.min().unwrap_or(u64::MAX)
    }
}

impl<T> Consensus<T> {
    /// Drops the entries in memory that no member is expected to ask for any more.
    pub(super) fn compact_log(&mut self) {
        let (applied, storage) = (self.replica.applied, self.raft.storage());
        let before = storage.last_snapshot().metadata.index;
        let is_due = std::mem::take(&mut self.log_compaction.is_forced)
            || applied > before + DUE_ENTRIES
            || storage.bytes_between(before, applied) > DUE_BYTES;
        if !is_due || applied <= before {
            return;
        }
        let (members, progress) = (self.peers.members(), self.raft.progress());
        let unneeded = self.log_compaction.unneeded(self.now_ms, applied, |id| {
            members.get(id)?;
            Some(progress.get(&id).map_or(0, |progress| progress.matched))
        });
        let kept = if self.is_alone() {
            0
        } else {
            self.config.snapshot_catch_up
        };
        let beyond_bytes = storage.index_before(applied, self.config.snapshot_catch_up_bytes);
        let last = applied.saturating_sub(kept).max(beyond_bytes).min(unneeded);
        let conf_state = self.raft.membership().conf_state();
        let storage = self.raft.storage_mut();
        let created = storage.create_snapshot(applied, Some(conf_state), Bytes::new());
        assert!(
            created.is_ok(),
            "applied entries are in the log: {created:?}"
        );
        if last >= storage.first_index() {
            let compacted = storage.compact(last);
            assert!(
                compacted.is_ok(),
                "applied entries can be let go: {compacted:?}"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_follows_a_database_stays_until_it_has_arrived() {
        let mut compaction = LogCompaction::default();
        let unneeded =
            |compaction: &mut LogCompaction, now_ms| compaction.unneeded(now_ms, 90, |_| Some(0));
        assert_eq!(unneeded(&mut compaction, 0), u64::MAX);
        compaction.database_leaves(2, 50);
        compaction.database_leaves(3, 40);
        // The commit that goes out covers more than raft asked for.
        compaction.database_leaves(3, 45);
        assert!(compaction.is_database_under_way(3));
        assert_eq!(unneeded(&mut compaction, 1_000_000), 40);
        compaction.database_sent(3, false, 1_000_000);
        assert!(!compaction.is_database_under_way(3));
        assert_eq!(unneeded(&mut compaction, 1_000_000), 50);
        compaction.database_sent(2, true, 1_000_000);
        assert!(!compaction.is_database_under_way(2));
        assert_eq!(unneeded(&mut compaction, 1_029_999), 50);
        assert_eq!(unneeded(&mut compaction, 1_030_000), u64::MAX);
    }

    #[test]
    fn the_receiver_of_a_database_is_waited_for_while_it_comes_closer() {
        let mut compaction = LogCompaction::default();
        compaction.database_leaves(2, 50);
        compaction.database_sent(2, true, 0);
        let mut unneeded =
            |now_ms, last, matched| compaction.unneeded(now_ms, last, |_| Some(matched));
        assert_eq!(unneeded(29_000, 500, 50), 50);
        // It has more, and lacks less than before.
        assert_eq!(unneeded(58_000, 600, 200), 200);
        assert_eq!(unneeded(87_000, 700, 400), 400);
        // It has more, but falls behind.
        assert_eq!(unneeded(116_000, 900, 500), 500);
        assert_eq!(unneeded(117_000, 1000, 600), u64::MAX);
    }

    #[test]
    fn nothing_stays_for_who_is_no_member_any_more() {
        let mut compaction = LogCompaction::default();
        compaction.database_leaves(2, 50);
        assert_eq!(compaction.unneeded(0, 90, |_| None), u64::MAX);
        assert!(compaction.databases.is_empty());
    }
}
