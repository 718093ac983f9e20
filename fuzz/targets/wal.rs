//! Whatever lies in a log's segments, opening them gives a log or an error, and a log can be used on.
//!
//! The input is a list of steps that write the segments: records, whose checksums are right, and bytes as
//! they are. What opens is appended to, and is there when it is opened again, also after a power cut.

#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use quorate_disk::faulty::FaultyDisk;
use quorate_disk::{Disk, Mode};
use quorate_fuzz::{Steps, limit_memory};
use quorate_raft::types::{ConfState, Entry, EntryKind, HardState};
use quorate_wal::walpb::{RecordType, Snapshot, encode_snapshot};
use quorate_wal::{
    Damage, Next, Options, Reader, Recovered, SegmentName, Wal, WalError, raftpb, start_record,
    verify,
};
use std::path::Path;
use std::sync::Arc;

const DIR: &str = "/wal";

const OPTIONS: Options = Options {
    segment_bytes: 1024,
    unsafe_no_sync: false,
};

const SECTOR_BYTES: usize = 512;

/// The highest sequence number of a segment here.
const SEQ_MAX: u64 = u64::MAX >> 1;

fuzz_target!(init: limit_memory(), |input: &[u8]| {
    let mut steps = Steps::new(input);
    let power_cut = steps.byte();
    let disk = FaultyDisk::new(1);
    disk.create_dir_all(Path::new(DIR)).expect("it is empty");
    write_segments(&disk, &mut steps);

    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    if let Ok(mut reader) = Reader::open_all(&*shared, Path::new(DIR)) {
        while let Ok(Next::Record(_)) = reader.next() {}
    }
    let Ok(Some(at)) = start_record(&*shared, Path::new(DIR)) else {
        return;
    };
    let is_sound = verify(&*shared, Path::new(DIR), &at).is_ok();
    let Ok((wal, found)) = Wal::open(&shared, Path::new(DIR), &at, OPTIONS) else {
        return;
    };
    assert!(is_sound, "what opens is what a check takes for sound");
    // What was read is durable from here on.
    let disk = match power_cut % 3 {
        0 => disk,
        _ => disk.crash(u64::from(power_cut)),
    };
    drop(wal);
    use_on(&(Arc::new(disk) as Arc<dyn Disk>), &at, found);
});

/// A segment that is being written.
#[derive(Default)]
struct Segment {
    bytes: Vec<u8>,
    /// The rolling checksum up to here.
    crc: u32,
    /// Index of the last entry.
    last_index: u64,
}

impl Segment {
    fn record(&mut self, number: u64, data: &[u8]) {
        if number != RecordType::Crc.number() {
            self.crc = crc32c::crc32c_append(self.crc, data);
        }
        let mut record = vec![1 << 3, number as u8 & 0x7f, 2 << 3];
        put_varint(&mut record, u64::from(self.crc));
        if !data.is_empty() {
            record.push(3 << 3 | 2);
            put_varint(&mut record, data.len() as u64);
            record.extend(data);
        }
        let padding = record.len().wrapping_neg() % 8;
        let flag = if padding == 0 {
            0
        } else {
            0x80 | padding as u64
        };
        let length = record.len() as u64 | flag << 56;
        self.bytes.extend(length.to_le_bytes());
        self.bytes.extend(record);
        self.bytes.resize(self.bytes.len() + padding, 0);
    }

    fn entry(&mut self, steps: &mut Steps<'_>) {
        self.last_index = steps.near(&[self.last_index.wrapping_add(1)]);
        let entry = Entry {
            term: steps.near(&[1]),
            index: self.last_index,
            kind: EntryKind::Normal,
            data: Bytes::copy_from_slice(steps.bytes()),
        };
        let mut data = Vec::new();
        raftpb::put_entry(&mut data, &entry);
        self.record(RecordType::Entry.number(), &data);
    }

    fn state(&mut self, steps: &mut Steps<'_>) {
        let state = HardState {
            term: steps.near(&[1]),
            vote: 0,
            commit: steps.near(&[self.last_index]),
        };
        let mut data = Vec::new();
        raftpb::put_hard_state(&mut data, &state);
        self.record(RecordType::State.number(), &data);
    }

    fn snapshot(&mut self, steps: &mut Steps<'_>) {
        let snapshot = Snapshot {
            index: steps.near(&[0, self.last_index]),
            term: steps.near(&[0, 1]),
            conf_state: None,
        };
        let data = encode_snapshot(&snapshot);
        self.record(RecordType::Snapshot.number(), &data);
    }
}

fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Does the steps. All segments but the last one are durable, since a segment is synced before the next
/// one begins.
fn write_segments(disk: &FaultyDisk, steps: &mut Steps<'_>) {
    let mut name = SegmentName { seq: 0, index: 0 };
    let mut segment = Segment::default();
    loop {
        let step = steps.next_step();
        match step.map(|step| step % 16) {
            Some(0..4) => segment.entry(steps),
            Some(4) => segment.state(steps),
            Some(5) => segment.snapshot(steps),
            Some(6) => segment.record(RecordType::Metadata.number(), b"metadata"),
            Some(7) => segment.record(RecordType::Crc.number(), b""),
            Some(8) => {
                let number = steps.byte();
                segment.record(u64::from(number), steps.bytes());
            }
            Some(9) => segment.bytes.extend(steps.bytes()),
            // A sector that never arrived.
            Some(10) => {
                let start = segment.bytes.len() / SECTOR_BYTES * SECTOR_BYTES;
                segment.bytes[start..].fill(0);
            }
            Some(11) => {
                let len = segment.bytes.len().next_multiple_of(SECTOR_BYTES);
                segment.bytes.resize(len, 0);
            }
            Some(12) => {
                let len = segment.bytes.len();
                segment
                    .bytes
                    .truncate(len.saturating_sub(usize::from(steps.byte())));
            }
            Some(13) => {
                let at = steps.short();
                if let Some(byte) = segment.bytes.get_mut(at) {
                    *byte ^= steps.byte();
                }
            }
            // The next segment, or the end.
            _ => {
                let path = Path::new(DIR).join(name.to_string());
                let file = disk
                    .open(&path, Mode::Create)
                    .expect("the directory is there");
                file.write_all_at(&segment.bytes, 0).expect("there is room");
                if step.is_none() {
                    return;
                }
                file.sync_all().expect("the disk is sound");
                disk.sync_dir(Path::new(DIR)).expect("the disk is sound");
                // The highest numbers are never reached: no segment could follow.
                name.seq = steps.near(&[name.seq + 1]) & SEQ_MAX;
                name.index = steps.near(&[segment.last_index.wrapping_add(1)]);
                segment.bytes.clear();
                segment.record(RecordType::Crc.number(), b"");
                segment.record(RecordType::Metadata.number(), b"metadata");
            }
        }
    }
}

/// Opens a log that was opened before, appends to it, and opens it again.
fn use_on(disk: &Arc<dyn Disk>, at: &Snapshot, before: Recovered) {
    let open = |at: &Snapshot| {
        let opened = Wal::open(disk, Path::new(DIR), at, OPTIONS);
        opened.expect("the log was opened before")
    };
    let (mut wal, found) = open(at);
    assert_eq!(
        found,
        Recovered {
            repaired: None,
            ..before.clone()
        }
    );
    let indexes = found.entries.iter().map(|entry| entry.index);
    assert!(indexes.eq((at.index..=u64::MAX).skip(1).take(found.entries.len())));

    // Raft takes no entry of the highest index, so no log has one, nor needs a segment behind it.
    let index = wal.last_index().saturating_add(1);
    if index == u64::MAX {
        return;
    }
    let state = HardState {
        term: found.hard_state.term.max(1),
        vote: 7,
        commit: index,
    };
    let entry = Entry {
        term: state.term,
        index,
        kind: EntryKind::Normal,
        data: Bytes::from_static(&[7; 600]),
    };
    let appended = wal.append(Some(&state), std::slice::from_ref(&entry));
    assert!(appended.expect("there is room"), "an entry must be synced");
    wal.sync().expect("the disk is sound");
    drop(wal);

    let mut entries = before.entries;
    entries.push(entry);
    let (mut wal, found) = open(at);
    assert_eq!((found.hard_state, &found.entries), (state, &entries));
    let snapshot = Snapshot {
        index,
        term: state.term,
        conf_state: Some(ConfState::default()),
    };
    if wal.save_snapshot_record(&snapshot).expect("there is room") {
        drop(wal);
        let start = start_record(&**disk, Path::new(DIR));
        assert_eq!(start.expect("the log is sound"), Some(snapshot.clone()));
        match Wal::open(disk, Path::new(DIR), &snapshot, OPTIONS) {
            Ok((_, found)) => assert_eq!(found.entries, []),
            // A record of the same index was there, which raft never lets happen.
            Err(WalError::SnapshotMismatch { .. }) => {}
            // The name of a segment lies about its first entry, and the log is read from that segment now.
            Err(WalError::Damaged {
                damage: Damage::EntryGap { .. },
                ..
            }) => {}
            Err(error) => panic!("{error}"),
        }
    }
}
