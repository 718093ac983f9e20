use super::*;
use crate::keyvalue::KeyValueRef;
use quorate_disk::faulty::FaultyDisk;

const PATH: &str = "/db";

/// Opens a store whose file has these rows, all of the key "k".
fn open_with(rows: &[RowKey]) -> Result<i64, Error> {
    open_with_marks(rows, 1, &[])
}

/// Like [`open_with`], with this version in all rows, and these revisions in the bucket `meta`.
fn open_with_marks(rows: &[RowKey], version: i64, marks: &[(&str, RowKey)]) -> Result<i64, Error> {
    let disk: Arc<dyn Disk> = Arc::new(FaultyDisk::new(1));
    let db = Db::open(disk.clone(), Path::new(PATH), &Options::default())?;
    let mut tx = db.begin_write()?;
    let mut bucket = tx.create_bucket_if_missing(KEY_BUCKET)?;
    for row in rows {
        let mut value = Vec::new();
        let kv = KeyValueRef {
            key: b"k",
            create_revision: 2,
            mod_revision: row.revision.main,
            version,
            ..KeyValueRef::default()
        };
        kv.encode(&mut value);
        bucket.put(&row.encode(), &value)?;
    }
    let mut meta = tx.create_bucket_if_missing(b"meta")?;
    for (name, mark) in marks {
        meta.put(name.as_bytes(), &mark.encode())?;
    }
    tx.commit()?;
    drop(db);
    let config = Config {
        quota_bytes: 0,
        lease: lease::Config {
            min_ttl_s: 1,
            checkpoint_interval_ms: None,
        },
    };
    let (store, _) = open(disk, Path::new(PATH), config)?;
    Ok(store.revision())
}

#[test]
fn two_changes_of_one_revision_are_an_error() {
    let row = |main, tombstone| RowKey {
        revision: Revision::new(main, 0),
        tombstone,
    };
    let sound = open_with(&[row(2, false), row(3, true), row(4, false)]);
    assert_eq!(sound.unwrap(), 4);
    let error = open_with(&[row(2, false), row(3, false), row(3, true)]).unwrap_err();
    let text = "is not newer than the row before";
    assert!(error.to_string().contains(text), "{error}");
}

#[test]
fn numbers_near_the_end_of_63_bits_are_an_error() {
    let row = |main| RowKey {
        revision: Revision::new(main, 0),
        tombstone: false,
    };
    let in_each_place = |number| {
        [
            open_with(&[row(number)]),
            open_with_marks(&[row(2)], number, &[]),
            open_with_marks(&[], 1, &[("scheduledCompactRev", row(number))]),
            open_with_marks(&[], 1, &[("finishedCompactRev", row(number))]),
        ]
    };
    for opened in in_each_place(OPENED_REVISION_MAX) {
        opened.unwrap();
    }
    for opened in in_each_place(OPENED_REVISION_MAX + 1) {
        let error = opened.unwrap_err().to_string();
        assert!(error.contains("too high to count on from"), "{error}");
    }
}
