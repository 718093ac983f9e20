//! A store that is used as a member uses it, but in one thread.

use crate::Steps;
use bytes::Bytes;
use quorate_api::entry::{Kind, Request};
use quorate_api::etcdserverpb::RangeRequest;
use quorate_bolt::Db;
use quorate_disk::Disk;
use quorate_store::commit::commit;
use quorate_store::compaction::Planner;
use quorate_store::hash::{StoredHashes, hash_by_revision};
use quorate_store::range::{Kvs, range};
use quorate_store::{Config, Error, Store, lease};
use std::path::Path;
use std::sync::Arc;

/// Where the database lies.
pub const DATABASE: &str = "/d/db";

/// Rows that a compaction looks at in one step.
const COMPACTION_ROWS: usize = 3;

/// Bytes of an answer that are read at a time.
const ANSWER_CHUNK_BYTES: usize = 100;

/// Opens the store.
pub fn open(disk: &Arc<dyn Disk>) -> Result<(Store, Db), Error> {
    let config = Config {
        quota_bytes: 0,
        lease: lease::Config {
            min_ttl_s: 2,
            checkpoint_interval_ms: None,
        },
    };
    quorate_store::open(disk.clone(), Path::new(DATABASE), config)
}

/// A request whose kind is the next byte; `None` where no handler takes it.
pub fn next_request(steps: &mut Steps<'_>) -> Option<Request> {
    let kind = Kind::ALL[usize::from(steps.byte()) % Kind::ALL.len()];
    Request::decode(kind, &Bytes::copy_from_slice(steps.bytes())).ok()
}

/// Takes all that was applied to the file, and does the compactions that were asked for.
pub fn settle(store: &mut Store, db: &Db) -> Result<(), Error> {
    loop {
        if let Some(frozen) = store.freeze() {
            store.committed(commit(db, &frozen)?);
        }
        let Some(job) = store.next_job() else {
            return Ok(());
        };
        let mut planner = Planner::new(job);
        loop {
            let batch = planner.step(&store.publish(), COMPACTION_ROWS)?;
            if store.compact_batch(batch) {
                break;
            }
        }
    }
}

/// Reads every key, and tells the state by its newest revision and its hash.
pub fn read(store: &mut Store) -> Result<(i64, u32), Error> {
    let view = store.publish();
    let all = RangeRequest {
        key: Bytes::from_static(&[0]),
        range_end: Bytes::from_static(&[0]),
        ..RangeRequest::default()
    };
    if let (_, Kvs::Spliced(mut kvs)) = range(&view, &all)? {
        while kvs.next_chunk(ANSWER_CHUNK_BYTES).is_some() {}
    }
    // Those that compactions left do not outlive a restart.
    let hash = hash_by_revision(&view, &StoredHashes::default(), 0)?;
    Ok((view.revision, hash.hash))
}
