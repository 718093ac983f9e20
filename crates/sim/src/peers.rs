//! What goes between members: messages, databases, and who belongs to the cluster.

use crate::cluster::{Cluster, Event};
use crate::machine::{Input, ProcessId, Work, directories, settings_of_store};
use crate::network::{Fate, Slot};
use crate::oracle::{Violation, ensure};
use crate::sabotage::{self, Sabotage};
use quorate_node::disk::{Disk, Mode};
use quorate_node::raft::{Message, MessageKind};
use quorate_node::wal::snap;
use quorate_node::{Error, Machine as _, Note, Received, SnapshotToSend, consensus};
use std::io;
use std::sync::Arc;

/// Bytes of a received database that are written at a time.
const PIECE_BYTES: usize = 16 * 1024;
/// Lost messages that the sender's transport notices, of a thousand.
const NOTICED: u64 = 100;

impl Cluster {
    /// Lets a message go.
    pub(crate) fn send(&mut self, from: Slot, message: Message) {
        if self.sabotage == Some(Sabotage::UnconfirmedRead)
            && let Some(answer) = sabotage::confirmation(&message)
        {
            self.take_input(from, Input::message(answer));
        }
        if self.sabotage == Some(Sabotage::StubbornLeader)
            && self.stubborn_leader_drops(from, &message)
        {
            return;
        }
        let Some(to) = self.reached_at(message.to) else {
            return;
        };
        let repeats = self.sabotage == Some(Sabotage::RepeatedProposal);
        let fate = match self.network.connects(from, to) {
            true => self.network.send(&mut self.random, &message, repeats),
            false => Fate::default(),
        };
        if fate.breaks || fate.delays_us.is_empty() && self.random.chance(NOTICED) {
            let delay_us = self.random.around(2_000);
            let input = Input::Consensus(consensus::Input::Unreachable(message.to));
            self.later(from, delay_us, Work::Input(input));
        }
        for delay_us in fate.delays_us {
            let message = message.clone();
            self.schedule
                .after(delay_us, Event::Deliver { from, to, message });
        }
    }

    /// For [`Sabotage::StubbornLeader`]: whether `message` is a `TimeoutNow` while the disk of the sender's log
    /// hangs. Also keeps heartbeats, to be repeated.
    fn stubborn_leader_drops(&mut self, from: Slot, message: &Message) -> bool {
        let now_us = self.now_us();
        let machine = &mut self.machines[from];
        if message.kind == MessageKind::Heartbeat {
            machine.heartbeats.insert(message.to, message.clone());
        }
        message.kind == MessageKind::TimeoutNow && machine.log_hangs_until_us > now_us
    }

    /// For the same: heartbeats of a leader whose log's disk hangs go on, whatever it does.
    pub(crate) fn beat_on(&mut self, slot: Slot) {
        if self.machines[slot].log_hangs_until_us > self.now_us() {
            let heartbeats = self.machines[slot].heartbeats.clone();
            for message in heartbeats.into_values() {
                self.send(slot, message);
            }
        }
    }

    /// The machine at the address under which a member is known: its own, or the one that took the
    /// place of it.
    fn reached_at(&self, id: u64) -> Option<Slot> {
        let address = self.machines[self.slot_of(id)?].address;
        let starts = |machine: &crate::machine::Machine| machine.life > 0;
        let at_address = |machine| starts(machine) && machine.address == address;
        self.machines.iter().rposition(at_address)
    }

    /// A message arrives.
    pub(crate) fn deliver(
        &mut self,
        from: Slot,
        to: Slot,
        message: Message,
    ) -> Result<(), Violation> {
        if self.machines[to].process.is_none() || !self.network.connects(from, to) {
            return Ok(());
        }
        if message.to != self.machines[to].id {
            return self.refuse_mismatch(from, to, &message);
        }
        let now_us = self.now_us();
        self.trace.event(
            now_us,
            format_args!(
                "{to} < {from} {} term {} index {} entries {} commit {} reject {}",
                message.kind,
                message.term,
                message.index,
                message.entries.len(),
                message.commit,
                message.reject
            ),
        );
        self.later(to, 0, Work::Input(Input::message(message)));
        Ok(())
    }

    /// A message came to a machine that took the place of another member's. The answer says so, and the
    /// sender goes on; only a member that was removed may take an answer for the news of its removal.
    fn refuse_mismatch(
        &mut self,
        from: Slot,
        to: Slot,
        message: &Message,
    ) -> Result<(), Violation> {
        let now_us = self.now_us();
        self.counts.mismatches += 1;
        self.trace.event(
            now_us,
            format_args!("{to} < {from} is for {:x}", message.to),
        );
        let id = self.machines[from].id;
        let is_removed = self
            .newest_view()
            .is_some_and(|view| view.membership.is_removed(id));
        ensure!(
            self.sabotage != Some(Sabotage::MismatchIsRemoval) || is_removed,
            "membership",
            "member {from} ends as one that was removed, since a message of it for {:x} came to \
             another member; nobody has removed it",
            message.to
        );
        Ok(())
    }

    /// Reads a database out and lets it go.
    pub(crate) fn send_snapshot(&mut self, from: Slot, snapshot: SnapshotToSend) {
        let SnapshotToSend { message, file } = snapshot;
        let mut database = Vec::new();
        let read = file.write_to(&mut |piece| {
            database.extend_from_slice(piece);
            Ok(())
        });
        read.expect("a sound file can be read");
        drop(file);
        let life = self.machines[from].life;
        let to = self.reached_at(message.to);
        let lost = self.random.chance(self.network.weather.loss);
        match to.filter(|to| self.network.connects(from, *to) && !lost) {
            None => self.report_snapshot_outcome((from, life), message.to, false),
            Some(to) => {
                let delay_us = self.random.around(20_000);
                self.schedule.after(
                    delay_us,
                    Event::DeliverSnapshot {
                        from: (from, life),
                        to,
                        message,
                        database,
                    },
                );
            }
        }
    }

    /// A database arrives. A process lets the next one go to a member only once it knows what became of
    /// the last: otherwise a member would get one after the other while it opens the first.
    pub(crate) fn deliver_snapshot(
        &mut self,
        from: ProcessId,
        to: Slot,
        message: Message,
        database: Vec<u8>,
    ) -> Result<(), Violation> {
        let machine = &self.machines[to];
        if machine.process.is_none()
            || machine.id != message.to
            || !self.network.connects(from.0, to)
        {
            self.report_snapshot_outcome(from, message.to, false);
            return Ok(());
        }
        ensure!(
            !self.takes_in_from(to, from),
            "snapshots",
            "member {} sends member {to} a database while {to} still takes in the last one",
            from.0
        );
        let work = Work::Receive {
            from,
            message,
            database,
        };
        self.later(to, 0, work);
        Ok(())
    }

    /// Whether a member is about to store, open or take over a database of this process.
    fn takes_in_from(&self, slot: Slot, sender: ProcessId) -> bool {
        let is_of_sender = |of: Option<(ProcessId, u64)>| of.is_some_and(|(of, _)| of == sender);
        let machine = &self.machines[slot];
        let threads = machine.process.iter().flat_map(|process| &process.threads);
        let coming = self.schedule.events().filter_map(|event| match event {
            Event::Work { slot: at, work, .. } if *at == slot => Some(work),
            _ => None,
        });
        threads
            .flat_map(|thread| thread.senders())
            .map(Some)
            .any(is_of_sender)
            || machine
                .deferred
                .iter()
                .chain(coming)
                .map(Work::sender)
                .any(is_of_sender)
    }

    /// Stores a database that arrived. Its sender hears of it once raft has taken it: until then it must
    /// not ask this member for what follows the database.
    pub(crate) fn receive_snapshot(
        &mut self,
        slot: Slot,
        from: ProcessId,
        message: Message,
        database: &[u8],
    ) -> Result<(), Error> {
        self.arm(slot);
        let disk = self.machines[slot].disk.clone();
        let index = index_of(&message);
        let dir = directories().snap();
        let part = snap::database_tmp_path(&dir, index);
        let saved = save(&*disk, &part, database);
        match saved {
            Ok(()) => {
                let path = snap::database_path(&dir, index);
                // One that is there already is as good, and may be in use.
                if disk.exists(&path).map_err(failing("look for", &path))? {
                    disk.remove(&part).map_err(failing("remove", &part))?;
                } else {
                    snap::publish_database(&*disk, &dir, index)?;
                }
                self.disarm(slot)?;
                if self.sabotage == Some(Sabotage::EarlyAnswer) {
                    self.snapshot_taken(from, message.to);
                }
                let delay_us = self.random.around(self.scenario.tempo.open_us);
                self.later(slot, delay_us, Work::OpenReceived { from, message });
            }
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                disk.remove(&part).map_err(failing("remove", &part))?;
                self.disarm(slot)?;
                self.report_snapshot_outcome(from, message.to, false);
            }
            Err(error) => return Err(failing("write", &part)(error)),
        }
        Ok(())
    }

    /// Raft has taken a database. The sender may not hear of it.
    pub(crate) fn snapshot_taken(&mut self, from: ProcessId, to: u64) {
        let heard = !self.random.chance(self.network.weather.loss);
        self.report_snapshot_outcome(from, to, heard);
    }

    /// Opens a received database and checks it.
    pub(crate) fn open_received(
        &mut self,
        slot: Slot,
        from: ProcessId,
        message: Message,
    ) -> Result<(), Error> {
        let disk: Arc<dyn Disk> = self.machines[slot].disk.clone();
        let index = index_of(&message);
        let path = snap::database_path(&directories().snap(), index);
        // The log stage tidies up behind the member, which may have caught up from the log.
        let is_old = self.machines[slot].running().consensus.status().committed >= index;
        if is_old && !disk.exists(&path).map_err(failing("look for", &path))? {
            self.snapshot_taken(from, message.to);
            return Ok(());
        }
        let opened = Received::open(&disk, &directories(), index, settings_of_store());
        let received = match opened {
            // It came twice: the one that came first is on its way into the member.
            Err(error) if error.is_locked() => {
                self.report_snapshot_outcome(from, message.to, false);
                return Ok(());
            }
            opened => opened?,
        };
        self.take_input(slot, Input::Snapshot(Box::new((message, received)), from));
        Ok(())
    }

    /// Tells the sender, a little later, whether the member with the id `to` has confirmed its database.
    pub(crate) fn report_snapshot_outcome(&mut self, from: ProcessId, to: u64, sent: bool) {
        let delay_us = self.random.around(1_000);
        let work = Work::Input(Input::Consensus(consensus::Input::SnapshotSent(to, sent)));
        let (slot, life) = from;
        self.schedule
            .after(delay_us, Event::Work { slot, life, work });
    }

    /// Tells a member who is connected.
    pub(crate) fn tell_connections(&mut self, slot: Slot) {
        for other in 0..self.machines.len() {
            let connected = self.machines[other].is_awake()
                && self.network.connects(slot, other)
                && self.network.connects(other, slot);
            let id = self.machines[other].id;
            if other != slot {
                let consensus = &mut self.machines[slot].running().consensus;
                let taken = consensus.take(consensus::Input::PeerActive(id, connected));
                taken.expect("it ends no member");
            }
        }
    }

    /// Takes in what a member says of the membership.
    pub(crate) fn hear_of_members(&mut self, note: &Note) {
        match note {
            Note::Adopted { .. } => self.counts.snapshots += 1,
            Note::MemberAdded { .. } | Note::MemberRemoved { .. } => self.counts.changes += 1,
            _ => {}
        }
        if let Note::MemberAdded { id, .. } = note
            && let Some(slot) = self.slot_of(*id)
            && !std::mem::replace(&mut self.machines[slot].added, true)
        {
            let delay_us = self.random.around(300_000);
            self.schedule.after(delay_us, Event::Boot(slot));
        }
    }
}

fn index_of(message: &Message) -> u64 {
    let snapshot = message.snapshot.as_ref();
    snapshot.map_or(0, |snapshot| snapshot.metadata.index)
}

fn failing(
    action: &'static str,
    path: &std::path::Path,
) -> impl FnOnce(io::Error) -> Error + use<> {
    let path = path.to_owned();
    move |source| Error::Io {
        action,
        path,
        source,
    }
}

fn save(disk: &dyn Disk, path: &std::path::Path, database: &[u8]) -> io::Result<()> {
    let file = disk.open(path, Mode::Create)?;
    file.set_len(0)?;
    let mut at = 0;
    for piece in database.chunks(PIECE_BYTES) {
        file.write_all_at(piece, at)?;
        at += piece.len() as u64;
    }
    file.sync_all()
}
