//! The key-values in answers to clients, from the moment when entries are applied until the answers are
//! encoded.
//!
//! A transaction of a hundred bytes may ask for hundreds of megabytes, and thousands of such transactions may
//! be committed together. So entries are applied only while the answers to those before them hold less than
//! [`crate::Config::max_answer_bytes`]. To encode an answer takes no client's help, so the rest never waits for
//! one.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Counts the key-values of all answers that are not encoded yet.
#[derive(Default)]
pub(super) struct Answers {
    bytes: Arc<AtomicU64>,
}

impl Answers {
    /// Counts the answers of a round, until what this returns is dropped. Entries wait while there are
    /// `bytes_max` or more.
    pub fn hold(&self, bytes: u64, bytes_max: u64) -> Option<HeldAnswers> {
        if bytes == 0 {
            return None;
        }
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        Some(HeldAnswers {
            all: self.bytes.clone(),
            bytes,
            bytes_max,
        })
    }

    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }
}

/// Stands for the key-values in the answers of a round. To be dropped when all of them are encoded.
#[derive(Debug)]
pub struct HeldAnswers {
    all: Arc<AtomicU64>,
    bytes: u64,
    bytes_max: u64,
}

impl HeldAnswers {
    /// Says that all of them are encoded. Returns whether entries had to wait for this, and need not any
    /// longer: then the replica must get [`super::Input::Wake`].
    pub fn give_back(&mut self) -> bool {
        let bytes = std::mem::take(&mut self.bytes);
        let before = self.all.fetch_sub(bytes, Ordering::Relaxed);
        before >= self.bytes_max && before - bytes < self.bytes_max
    }
}

impl Drop for HeldAnswers {
    fn drop(&mut self) {
        self.give_back();
    }
}
