//! Write transactions and the buckets in them.

use crate::bucket_node::{BucketNode, Root};
use crate::commit::{self, CommitStats, Placement};
use crate::error::Error;
use crate::inner::{Inner, Writer};
use crate::page::{BUCKET_FLAG, KEY_BYTES_MAX, VALUE_BYTES_MAX};
use crate::state::CommittedState;
use crate::tx_memory::TxMemory;
use std::sync::{Arc, MutexGuard};

/// A write transaction. It keeps its changes in memory until [`WriteTx::commit`]; dropping it
/// discards them. After an error that is due to the file, and not to the arguments of a call, it
/// should be dropped.
pub struct WriteTx<'db> {
    pub(crate) db: &'db Inner,
    pub(crate) writer: MutexGuard<'db, Writer>,
    pub(crate) memory: TxMemory,
    pub(crate) root: BucketNode,
}

impl<'db> WriteTx<'db> {
    pub(crate) fn new(
        db: &'db Inner,
        mut writer: MutexGuard<'db, Writer>,
        base: Arc<CommittedState>,
    ) -> WriteTx<'db> {
        let arena = std::mem::take(&mut writer.spare_arena);
        let root = BucketNode::new(Root::Page(base.meta.root), base.meta.root_sequence);
        WriteTx {
            db,
            writer,
            memory: TxMemory {
                base,
                arena,
                freed: Vec::new(),
            },
            root,
        }
    }

    /// The id that the transaction will have once it is committed.
    pub fn txid(&self) -> u64 {
        self.memory.base.meta.txid + 1
    }

    /// The bucket that contains the top-level buckets.
    fn root(&mut self) -> BucketMut<'_> {
        BucketMut {
            memory: &mut self.memory,
            bucket: &mut self.root,
        }
    }

    /// The top-level bucket `name`, which is created if it does not exist.
    pub fn create_bucket_if_missing(&mut self, name: &[u8]) -> Result<BucketMut<'_>, Error> {
        self.root().into_created(name)
    }

    /// The top-level bucket `name`.
    pub fn bucket(&mut self, name: &[u8]) -> Result<Option<BucketMut<'_>>, Error> {
        self.root().into_bucket(name)
    }

    /// Deletes the top-level bucket `name` with all its contents. Returns whether it existed.
    pub fn delete_bucket(&mut self, name: &[u8]) -> Result<bool, Error> {
        self.root().delete_bucket(name)
    }

    /// Writes all changes and makes them durable. If this fails before the first sync, for instance
    /// because the disk is full ([`Error::is_storage_full`]), the database is unchanged. After a
    /// failed sync, it refuses all further writes.
    pub fn commit(self) -> Result<CommitStats, Error> {
        self.commit_to(Placement::default())
    }

    /// Like [`WriteTx::commit`], with a choice of where new pages go.
    pub(crate) fn commit_to(mut self, placement: Placement) -> Result<CommitStats, Error> {
        commit::commit(self.db, &mut self.writer, self.memory, self.root, placement)
    }
}

/// A bucket in a write transaction.
pub struct BucketMut<'tx> {
    memory: &'tx mut TxMemory,
    bucket: &'tx mut BucketNode,
}

fn check_key(key: &[u8]) -> Result<(), Error> {
    if key.is_empty() {
        return Err(Error::KeyRequired);
    }
    if key.len() > KEY_BYTES_MAX {
        return Err(Error::KeyTooLarge(key.len()));
    }
    Ok(())
}

impl<'tx> BucketMut<'tx> {
    /// The value of `key`, with the changes of this transaction; `None` if there is no such key, or
    /// if it is a bucket.
    pub fn get(&self, key: &[u8]) -> Result<Option<&[u8]>, Error> {
        Ok(match self.bucket.find(self.memory, key)? {
            Some((flags, value)) if flags & BUCKET_FLAG == 0 => Some(self.memory.get(value)),
            _ => None,
        })
    }

    /// Sets `key` to `value`. Keys have 1 to 32,768 bytes.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), Error> {
        check_key(key)?;
        if value.len() > VALUE_BYTES_MAX {
            return Err(Error::ValueTooLarge(value.len()));
        }
        self.bucket.put(self.memory, key, value, 0)
    }

    /// Removes `key`. Returns whether it existed.
    pub fn delete(&mut self, key: &[u8]) -> Result<bool, Error> {
        self.bucket.remove(self.memory, key, 0)
    }

    /// Makes the commit fill pages to 90 % instead of 50 % when it splits them. This is for buckets
    /// whose keys are put in ascending order, and applies to this transaction.
    pub fn set_append_only(&mut self, append_only: bool) {
        self.bucket.append_only = append_only;
    }

    /// The bucket's sequence number; see [`crate::Bucket::sequence`].
    pub fn sequence(&self) -> u64 {
        self.bucket.sequence
    }

    /// Sets the bucket's sequence number.
    pub fn set_sequence(&mut self, sequence: u64) {
        self.bucket.sequence = sequence;
        self.bucket.sequence_changed = true;
    }

    /// The bucket `name` in this one, which is created if it does not exist.
    pub fn create_bucket_if_missing(&mut self, name: &[u8]) -> Result<BucketMut<'_>, Error> {
        BucketMut {
            memory: self.memory,
            bucket: self.bucket,
        }
        .into_created(name)
    }

    /// The bucket `name` in this one.
    pub fn bucket(&mut self, name: &[u8]) -> Result<Option<BucketMut<'_>>, Error> {
        BucketMut {
            memory: self.memory,
            bucket: self.bucket,
        }
        .into_bucket(name)
    }

    fn into_created(self, name: &[u8]) -> Result<BucketMut<'tx>, Error> {
        check_key(name)?;
        let BucketMut { memory, bucket } = self;
        if bucket.child(memory, name)?.is_none() {
            // The commit sets the value. Until then the bucket is found in `opened`.
            bucket.put(memory, name, &[0; 0], BUCKET_FLAG)?;
            bucket.opened.insert(name.to_vec(), BucketNode::empty());
        }
        let bucket = bucket
            .child(memory, name)?
            .expect("the bucket exists or was created");
        Ok(BucketMut { memory, bucket })
    }

    fn into_bucket(self, name: &[u8]) -> Result<Option<BucketMut<'tx>>, Error> {
        let BucketMut { memory, bucket } = self;
        match bucket.child(memory, name) {
            Ok(child) => Ok(child.map(|bucket| BucketMut { memory, bucket })),
            Err(Error::IncompatibleValue) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Deletes the bucket `name` in this one with all its contents. Returns whether it existed.
    pub fn delete_bucket(&mut self, name: &[u8]) -> Result<bool, Error> {
        let Some(child) = self.bucket.child(self.memory, name)? else {
            return Ok(false);
        };
        child.load_opened_buckets(self.memory)?;
        let pages = child.pages(self.memory)?;
        self.bucket.remove(self.memory, name, BUCKET_FLAG)?;
        self.bucket.opened.remove(name);
        for origin in pages {
            self.memory.free(Some(origin));
        }
        Ok(true)
    }
}
