//! Changes the copied snapshot to the database of the new cluster: members, consistent index and,
//! with `--bump-revision`, a higher revision up to which everything is compacted.

use super::member_files::{NewCluster, TERM};
use crate::database::{self, Wait};
use crate::error::Failure;
use crate::log;
use quorate_bolt::{Options, ReadTx};
use quorate_store::buckets::{BucketId, Edits};
use quorate_store::membership::Membership;
use quorate_store::revision::{RESTORED_REVISION_MAX, Revision, RowKey};
use std::ops::Bound;
use std::path::Path;

/// The changes to make.
pub struct Edit<'a> {
    pub cluster: &'a NewCluster,
    /// By how much to increase the newest revision.
    pub bump: Option<u64>,
    /// Whether the file's hash was verified.
    pub is_verified: bool,
    /// How much address space to reserve for the database.
    pub map_bytes: u64,
}

impl Edit<'_> {
    /// Makes all changes in one transaction.
    pub fn apply(&self, path: &Path) -> Result<(), Failure> {
        let options = Options {
            initial_map_size: usize::try_from(self.map_bytes).unwrap_or(usize::MAX),
            find_free_pages: !self.is_verified,
            ..Options::default()
        };
        let db = database::open(path, &options, Wait::Forever).map_err(Failure::unopened)?;
        let read = db.begin_read();
        let mut edits = Edits::default();
        log::info!("Trimming membership information from the backend...");
        for bucket in [BucketId::Members, BucketId::MembersRemoved] {
            for key in keys(&read, bucket)? {
                edits.delete(bucket, &key);
            }
        }
        let raised = match self.bump {
            Some(amount) => Some(raise(&read, amount, &mut edits)?),
            None => None,
        };
        let mut members = Membership::default();
        for member in self.cluster.members() {
            members.put(member.clone(), &mut edits);
        }
        let index = self.cluster.last_index();
        edits.put(BucketId::Meta, b"consistent_index", &index.to_be_bytes());
        edits.put(BucketId::Meta, b"term", &TERM.to_be_bytes());
        drop(read);

        let mut tx = db.begin_write()?;
        if let Some(row) = raised {
            let mut rows = tx.create_bucket_if_missing(quorate_store::view::KEY_BUCKET)?;
            rows.set_append_only(true);
            rows.put(&row.encode(), b"")?;
        }
        for (bucket, key, value) in edits.iter() {
            let mut bucket = tx.create_bucket_if_missing(bucket.name().as_bytes())?;
            match value {
                Some(value) => bucket.put(key, value)?,
                None => {
                    bucket.delete(key)?;
                }
            }
        }
        tx.commit()?;
        Ok(())
    }
}

/// All keys of a bucket. The bucket may be missing.
fn keys(file: &ReadTx, bucket: BucketId) -> Result<Vec<Vec<u8>>, Failure> {
    let mut keys = Vec::new();
    if let Some(bucket) = file.bucket(bucket.name().as_bytes())? {
        let mut cursor = bucket.range(Bound::Unbounded)?;
        while let Some((key, _)) = cursor.next()? {
            keys.push(key.to_vec());
        }
    }
    Ok(keys)
}

/// Returns the row with the increased revision, and schedules the compaction there.
fn raise(file: &ReadTx, amount: u64, edits: &mut Edits) -> Result<RowKey, Failure> {
    let newest = match file.bucket(quorate_store::view::KEY_BUCKET)? {
        Some(rows) => rows.last()?,
        None => None,
    };
    let latest = match newest {
        Some((key, _)) => RowKey::decode(key)?.revision.main,
        None => 0,
    };
    let raised = i64::try_from(amount)
        .ok()
        .and_then(|amount| latest.checked_add(amount))
        .filter(|raised| *raised <= RESTORED_REVISION_MAX);
    let raised = raised.ok_or_else(|| {
        Failure::Reason(format!(
            "revision {latest} cannot be increased by {amount}: the highest is {RESTORED_REVISION_MAX}"
        ))
    })?;
    log::info!(
        "bumping latest revision",
        "latest-revision" => latest,
        "bump-amount" => amount,
        "new-latest-revision" => raised,
    );
    log::info!("marking revision compacted", "revision" => raised);
    let row = RowKey {
        revision: Revision::new(raised, 0),
        tombstone: false,
    };
    edits.put(BucketId::Meta, b"scheduledCompactRev", &row.encode());
    Ok(row)
}
