//! Connects the member with the transport between members, and sends databases through it.

use super::consensus_loop::{Call, Mail};
use super::mailbox::Origin;
use super::{Pace, Shared};
use crate::peers::{Failure, LocalMember, Refusal, SnapshotSource, SnapshotTaken};
use quorate_node::bolt::ReadTx;
use quorate_node::boot::Directories;
use quorate_node::consensus::Input;
use quorate_node::disk::Disk;
use quorate_node::raft::Message;
use quorate_node::{Error, Received, SnapshotFate, store};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};

/// Implements [`LocalMember`].
pub(super) struct PeerHost {
    pub(super) shared: Arc<Shared>,
    pub(super) disk: Arc<dyn Disk>,
    pub(super) directories: Directories,
    pub(super) store: store::Config,
    /// Only one database is opened at a time.
    pub(super) opening: Arc<Mutex<()>>,
}

impl LocalMember for PeerHost {
    fn receive(&self, messages: Vec<Message>) -> Vec<Message> {
        let entries = messages.iter().flat_map(|message| &message.entries);
        let bytes = entries.map(|entry| entry.data.len()).sum();
        let (consensus, mail) = (
            &self.shared.consensus,
            Mail::Input(Input::Messages(messages)),
        );
        let pushed = consensus.mailbox.push(Origin::Member, mail, bytes);
        consensus.run_waiting();
        match pushed {
            Err((Mail::Input(Input::Messages(messages)), error))
                if error != quorate_api::Error::Stopped =>
            {
                messages
            }
            _ => Vec::new(),
        }
    }

    fn received_snapshot(&self, message: Message, database: PathBuf, taken: SnapshotTaken) {
        if self.shared.stopping.load(Ordering::Acquire) {
            return answer(taken, Err(Refusal::Stopping));
        }
        let index = message.snapshot.as_ref().map_or(0, |s| s.metadata.index);
        let (disk, directories, config) = (self.disk.clone(), self.directories.clone(), self.store);
        let (shared, opening) = (self.shared.clone(), self.opening.clone());
        // Opening a database reads every page, which can take long.
        let opened = std::thread::Builder::new()
            .name("received".into())
            .spawn(move || {
                let _alone = opening.lock().unwrap_or_else(PoisonError::into_inner);
                match Received::open(&disk, &directories, index, config) {
                    Ok(received) => answer(
                        taken,
                        offer(&shared, message, received, || remove(&*disk, &database)),
                    ),
                    Err(error) => answer(taken, Err(unusable(&*disk, &database, &error))),
                }
            });
        // If the thread cannot be started, `taken` is dropped, which reports the failure.
        if let Err(error) = opened {
            tracing::error!("error" = %error, "no thread to open a received database");
        }
    }

    fn is_removed(&self, id: u64) -> bool {
        self.shared.view.load().membership.is_removed(id)
    }

    fn unreachable(&self, id: u64) {
        // If the mailbox is full, the next lost message reports it again.
        let mail = Mail::Input(Input::Unreachable(id));
        let _said_again = self.shared.consensus.mailbox.send(Origin::Member, mail, 0);
    }

    fn snapshot_sent(&self, id: u64, ok: bool) {
        // Raft sends nothing else to this member until it knows the outcome.
        let mail = Mail::Input(Input::SnapshotSent(id, ok));
        self.shared.consensus.mailbox.tell(mail);
    }

    fn peer_activity_changed(&self, id: u64, is_active: bool) {
        let mail = Mail::Input(Input::PeerActive(id, is_active));
        self.shared.consensus.mailbox.tell(mail);
    }

    fn runs_quorate(&self, id: u64, is_so: bool) {
        self.shared.quorate_peers.rcu(|known| {
            let mut known = BTreeSet::clone(known);
            if is_so {
                known.insert(id);
            } else {
                known.remove(&id);
            }
            known
        });
    }

    fn failed(&self, failure: Failure) {
        match failure {
            Failure::Removed => self.shared.fail(Error::Removed),
        }
    }
}

/// Reports the outcome to the task that received the snapshot.
fn answer(taken: SnapshotTaken, outcome: Result<(), Refusal>) {
    let _gone = taken.send(outcome);
}

/// Gives consensus a snapshot, and waits for the answer to its sender. A database that is not used is freed here.
fn offer(
    shared: &Shared,
    message: Message,
    received: Box<Received>,
    remove_file: impl FnOnce(),
) -> Result<(), Refusal> {
    let (sender, fate) = sync_channel(1);
    let step: Call = Box::new(move |consensus| {
        let _is_waiting = sender.send(consensus.step_snapshot(message, received)?);
        Ok(())
    });
    shared.consensus.mailbox.tell(Mail::Call(step));
    match fate.recv() {
        Ok(SnapshotFate::Taken | SnapshotFate::NotNeeded(_)) => Ok(()),
        // The sender comes back with a newer one, again and again while the replica is held up.
        Ok(SnapshotFate::Busy(_)) => {
            remove_file();
            Err(Refusal::Busy)
        }
        Err(_) => Err(Refusal::Stopping),
    }
}

/// Removes a received database that cannot be opened. If it is in use, the same snapshot came
/// twice, and the member is taking over the first one.
fn unusable(disk: &dyn Disk, database: &Path, error: &Error) -> Refusal {
    let path = database.display().to_string();
    if error.is_locked() {
        tracing::info!("path" = path, "the received database is in use already");
        return Refusal::Busy;
    }
    tracing::error!("path" = path, "error" = %error, "a received database is not used");
    remove(disk, database);
    Refusal::Unusable(error.to_string())
}

fn remove(disk: &dyn Disk, database: &Path) {
    if let Err(error) = disk.remove(database) {
        tracing::warn!("path" = %database.display(), "error" = %error, "failed to remove a received database");
    }
}

/// The number of pieces that are read ahead.
const PIECES: usize = 2;

/// Reads a database on a thread of its own.
pub(super) struct Database {
    file: ReadTx,
    shared: Arc<Shared>,
    pieces: Option<Receiver<io::Result<Vec<u8>>>>,
    piece: Vec<u8>,
    /// The bytes of the piece that were sent.
    used: usize,
    offset: u64,
}

impl Database {
    pub(super) fn new(file: ReadTx, shared: Arc<Shared>) -> Database {
        Database {
            file,
            shared,
            pieces: None,
            piece: Vec::new(),
            used: 0,
            offset: 0,
        }
    }

    fn begin(&self) -> io::Result<Receiver<io::Result<Vec<u8>>>> {
        let (sender, pieces) = sync_channel(PIECES);
        let file = self.file.clone();
        let mut pace = Pace::new(self.shared.clone());
        std::thread::Builder::new()
            .name("database".into())
            .spawn(move || {
                let copied = file.write_to(&mut |piece| {
                    pace.sent(piece.len() as u64);
                    let gone = |_| io::Error::from(io::ErrorKind::BrokenPipe);
                    sender.send(Ok(piece.to_vec())).map_err(gone)
                });
                if let Err(error) = copied {
                    let _gone = sender.send(Err(io::Error::other(error.to_string())));
                }
            })?;
        Ok(pieces)
    }
}

impl SnapshotSource for Database {
    fn len(&self) -> u64 {
        self.file.size()
    }

    fn read_at(&mut self, offset: u64, mut into: &mut [u8]) -> io::Result<()> {
        if offset != self.offset {
            return Err(io::Error::other("a database is read in order"));
        }
        if self.pieces.is_none() {
            self.pieces = Some(self.begin()?);
        }
        while !into.is_empty() {
            if self.used == self.piece.len() {
                let next = self.pieces.as_ref().and_then(|pieces| pieces.recv().ok());
                self.piece = next.ok_or(io::ErrorKind::UnexpectedEof)??;
                self.used = 0;
            }
            let count = into.len().min(self.piece.len() - self.used);
            let (now, later) = into.split_at_mut(count);
            now.copy_from_slice(&self.piece[self.used..self.used + count]);
            self.used += count;
            self.offset += count as u64;
            into = later;
        }
        Ok(())
    }
}
