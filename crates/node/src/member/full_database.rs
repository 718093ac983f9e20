//! What a member does whose database's disk is full while its log, on another one, can be written.
//!
//! It goes on applying until the rows that wait for a commit reach their cap. From then on it can
//! neither answer writes nor take part in more than keeping the log: as leader it asks one voter after
//! the other to take over, and leads until one does. It takes a bounded number of bytes of entries that
//! it cannot apply. What it refuses is sent again once it has applied the rest, or a database in its place.

use super::Member;
use quorate_raft::{Message, encoded_len};

#[derive(Default)]
pub(super) struct FullDatabase {
    is_full: bool,
    /// Bytes of entries that were taken since nothing can be applied.
    taken: u64,
    /// Voters that this leader has asked to take over.
    asked: Vec<u64>,
}

impl<T> Member<T> {
    /// The commit that is under way finds no space, and is tried again.
    pub fn commit_finds_no_space(&mut self) {
        self.full_database.is_full = true;
    }

    /// The database can be written.
    pub(super) fn database_has_space(&mut self) {
        self.full_database = FullDatabase::default();
    }

    /// Whether what is committed waits for space in the database.
    pub(super) fn cannot_apply(&self) -> bool {
        self.full_database.is_full && !self.apply_queue.is_empty() && !self.may_apply()
    }

    /// The voter to be asked next to take over from this member, those with the longest logs first. After
    /// the last one it begins anew, since one of them may have space by then.
    pub(super) fn next_voter_to_ask(&mut self) -> Option<u64> {
        let next = self.voter_with_longest_log(&self.full_database.asked);
        let asked = &mut self.full_database.asked;
        match next {
            Some(id) => asked.push(id),
            None => asked.clear(),
        }
        next
    }

    /// Whether this member should not lead: its log cannot be written, or nothing be applied.
    pub(super) fn is_stuck(&self) -> bool {
        self.log.is_stuck() || self.cannot_apply()
    }

    /// Whether there is room for an append's entries until something can be applied again.
    pub(super) fn has_room_for_append(&mut self, append: &Message) -> bool {
        if append.entries.is_empty() || !self.cannot_apply() {
            return true;
        }
        let taken = self.full_database.taken + encoded_len(&append.entries);
        let has_room = taken <= self.config.commit_bytes_cap as u64;
        if has_room {
            self.full_database.taken = taken;
        }
        has_room
    }
}
