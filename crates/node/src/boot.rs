//! Starting a member from its data directory, or making one.
//!
//! Layout, as etcd's: `member/wal/*.wal`, `member/snap/db`, `member/snap/*.snap`. The order at a
//! restart: the snapshot record with the *highest* index that is committed and lies where the log is
//! read from; where its index is above the database's consistent index, the received database
//! `INDEX.snap.db` takes the database's place; the configuration from the bucket `members`;
//! the commit index is the larger of the log's and the database's (a hard state that only moves the
//! commit index is not synced); and entries above the consistent index are applied anew.
//!
//! A new member of a cluster that is there ([`Join`]) begins with an empty log and no configuration:
//! the leader's entries or snapshot bring both.

mod force_new_cluster;

use self::force_new_cluster::force_new_cluster;
use crate::Error;
use crate::conf_change::{conf_state_of, decode};
use crate::ids::{RequestIds, cluster_id, member_id};
use crate::log_stage::LogStage;
use crate::{CommitStage, Config, Consensus, Replica};
use bytes::Bytes;
use quorate_bolt::Db;
use quorate_disk::Disk;
use quorate_raft::{
    ConfChange, ConfChangeKind, Config as RaftConfig, HardState, MemoryStorage, Raft, Snapshot,
    SnapshotMetadata,
};
use quorate_store::ids::Identity;
use quorate_store::membership::{Member as ClusterMember, go_json};
use quorate_store::watch;
use quorate_store::{Store, open};
use quorate_wal::{
    Options as WalOptions, Recovered, Wal, WalError, raftpb, snap, start_record, walpb,
};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// What the log of a member that joins begins with: the term that every cluster begins with, as if the
/// member had heard of it. So a log that is otherwise empty is told from that of a new cluster's member.
const JOINED: HardState = HardState {
    term: 1,
    vote: 0,
    commit: 0,
};

/// Where a member's files are.
#[derive(Clone, Debug)]
pub struct Directories {
    /// As --data-dir has it.
    pub data: PathBuf,
    /// As --wal-dir has it, where it is set.
    pub wal: Option<PathBuf>,
}

impl Directories {
    /// `data/member`.
    pub fn member(&self) -> PathBuf {
        self.data.join("member")
    }

    /// The log's segments.
    pub fn wal(&self) -> PathBuf {
        self.wal
            .clone()
            .unwrap_or_else(|| self.member().join("wal"))
    }

    /// Database and snapshot files.
    pub fn snap(&self) -> PathBuf {
        self.member().join("snap")
    }

    /// The database.
    pub fn database(&self) -> PathBuf {
        self.snap().join("db")
    }
}

/// What a member is started with.
#[derive(Clone, Debug)]
pub struct Boot {
    /// Its files.
    pub directories: Directories,
    /// Its settings; the ids in them are filled in here.
    pub member: Config,
    /// Heartbeat interval in ticks.
    pub heartbeat_ticks: u32,
    /// Whether elections ask before they begin.
    pub pre_vote: bool,
    /// Names and peer URLs of the members that a new cluster begins with.
    pub initial_cluster: Vec<(String, Vec<String>)>,
    /// The new cluster's token.
    pub token: String,
    /// How this member is known to a cluster that is there, for its first start; instead of a new
    /// cluster.
    pub join: Option<Join>,
    /// Whether a cluster of this member alone is made of what the directory holds: the whole log takes
    /// effect, and all other members are removed.
    pub force_new_cluster: bool,
    /// Store settings.
    pub store: quorate_store::Config,
    /// Watch settings.
    pub watch: watch::Config,
    /// Segments to keep; 0: all.
    pub max_wals: usize,
    /// Snapshot files to keep; 0: all.
    pub max_snapshots: usize,
    /// How the log is kept.
    pub log: WalOptions,
    /// Wall-clock time in milliseconds, for request ids.
    pub start_ms: u64,
    /// Randomness for election timeouts.
    pub seed: u64,
}

/// What a new member was told by the members that are there.
#[derive(Clone, Debug)]
pub struct Join {
    /// The id that it was added under.
    pub member_id: u64,
    /// The cluster's.
    pub cluster_id: u64,
}

/// A started member and its stages.
pub struct Booted<T> {
    pub consensus: Consensus<T>,
    pub replica: Replica<T>,
    pub log: LogStage,
    pub commit: CommitStage,
    pub found: Found,
}

/// What was found on disk.
#[derive(Clone, Debug, Default)]
pub struct Found {
    /// Whether the directory held a member already.
    pub initialized: bool,
    /// The database's consistent index.
    pub consistent_index: u64,
    /// Entries of the log above the newest snapshot record.
    pub entries: usize,
    /// The commit index that raft starts with.
    pub commit: u64,
    /// The newest revision of the store.
    pub revision: i64,
    /// The consistent index of the database that was there, if one that came with a snapshot has replaced it.
    pub replaced_index: Option<u64>,
    /// A torn tail that was repaired.
    pub repaired: Option<quorate_wal::Repair>,
}

/// Whether the directory holds a member.
pub fn is_initialized(disk: &dyn Disk, directories: &Directories) -> Result<bool, Error> {
    Ok(quorate_wal::exists(disk, &directories.wal())?)
}

/// The parts of a member before they are put together.
struct Parts {
    store: Store,
    db: Db,
    wal: Wal,
    raft: Raft<MemoryStorage>,
    config: Config,
    found: Found,
}

/// Starts the member.
pub fn boot<T>(disk: Arc<dyn Disk>, boot: Boot) -> Result<Booted<T>, Error> {
    let snap_dir = boot.directories.snap();
    disk.create_dir_all(&snap_dir)
        .map_err(Error::io("create directory", &snap_dir))?;
    // A process that died may have left names that are not durable.
    for dir in [
        &snap_dir,
        &boot.directories.member(),
        &boot.directories.data,
    ] {
        disk.sync_dir(dir)
            .map_err(Error::io("sync directory", dir))?;
    }
    let is_initialized = is_initialized(&*disk, &boot.directories)?;
    let (store, db) = open(disk.clone(), &boot.directories.database(), boot.store)?;
    if !is_initialized {
        refuse_without_log(&boot.directories, &store)?;
    }
    snap::clean_up(&*disk, &snap_dir)?;
    let parts = match is_initialized {
        true => restart(&disk, &boot, store, db)?,
        false => start_first(&disk, &boot, store, db)?,
    };
    let Parts {
        store,
        db,
        wal,
        raft,
        config,
        mut found,
    } = parts;
    found.consistent_index = store.applied().index;
    found.revision = store.revision();
    let own_ids = RequestIds::new(config.member_id, boot.start_ms << 1);
    let log = LogStage::new(
        wal,
        disk,
        snap_dir,
        boot.directories.database(),
        boot.max_wals,
        boot.max_snapshots,
    );
    let replica = Replica::new(config.clone(), store, boot.watch, raft.storage(), own_ids);
    Ok(Booted {
        consensus: Consensus::new(config, raft, replica.view()),
        replica,
        log,
        commit: CommitStage::new(db, found.consistent_index),
        found,
    })
}

/// A member always has a log before its database holds anything. Where there is none, it was moved or
/// lost, or is on a volume that is not mounted; a new one would contradict the database.
fn refuse_without_log(directories: &Directories, store: &Store) -> Result<(), Error> {
    match store.applied().index {
        0 => Ok(()),
        index => Err(Error::NoLog {
            wal_dir: directories.wal(),
            database: directories.database(),
            index,
        }),
    }
}

/// A member that was started before.
fn restart(disk: &Arc<dyn Disk>, boot: &Boot, store: Store, db: Db) -> Result<Parts, Error> {
    let (mut store, mut db) = (store, db);
    let wal_dir = boot.directories.wal();
    let applied = store.applied().index;
    let (at, mut wal, mut recovered) = open_log(disk, &boot.directories, applied, boot.log)?;
    if at.index > applied {
        drop((store, db));
        (store, db) = adopt_received(disk, boot, &at)?;
    }
    let identity = Identity::decode(&recovered.metadata).ok_or_else(|| Error::Inconsistent {
        path: wal_dir.clone(),
        what: "its metadata cannot be read".into(),
    })?;
    let config = Config {
        member_id: identity.member_id,
        cluster_id: identity.cluster_id,
        ..boot.member.clone()
    };
    let consistent = store.applied().index;
    let last = recovered.entries.last();
    let last = last.map_or(at.index, |entry| entry.index);
    if consistent > last {
        return Err(Error::Inconsistent {
            path: wal_dir,
            what: format!(
                "the log ends at index {last}, before the database's consistent index \
                 {consistent}: entries were lost"
            ),
        });
    }
    let mut found = Found {
        initialized: true,
        entries: recovered.entries.len(),
        replaced_index: (at.index > applied).then_some(applied),
        repaired: recovered.repaired.take(),
        ..Found::default()
    };
    if boot.force_new_cluster {
        force_new_cluster(&mut wal, &mut recovered, &store, &config, last)?;
    }
    let mut hard_state = recovered.hard_state;
    hard_state.commit = hard_state.commit.max(consistent);
    found.commit = hard_state.commit;
    let mut storage = MemoryStorage::new();
    if at.index > 0 || consistent > 0 {
        let metadata = SnapshotMetadata {
            conf_state: conf_state_of(store.membership()),
            index: at.index,
            term: at.term,
        };
        if at.index > 0 {
            let snapshot = Snapshot {
                data: Bytes::new(),
                metadata,
            };
            storage
                .apply_snapshot(snapshot)
                .expect("an empty storage takes any snapshot");
        } else {
            storage.set_conf_state(metadata.conf_state);
        }
    }
    storage.set_hard_state(hard_state);
    storage.append(&recovered.entries);
    let raft = Raft::new(raft_config(boot, &config, consistent), storage);
    let mut raft = raft.map_err(Error::Raft)?;
    // A crash right after the log was made leaves one without its first entries. That of a member
    // that joins has a term all the same ([`JOINED`]): its first entries come from the leader, as do
    // those of a member that the flags do not name.
    let is_own = |member: &ClusterMember| member.id == config.member_id;
    if recovered.entries.is_empty()
        && at.index == 0
        && hard_state.is_empty()
        && let Ok(members) = initial_members(boot)
        && members.iter().any(is_own)
    {
        raft.bootstrap(first_peers(&members)).map_err(Error::Raft)?;
    }
    Ok(Parts {
        store,
        db,
        wal,
        raft,
        config,
        found,
    })
}

/// A member that was never started: of a new cluster, or one that joins.
fn start_first(disk: &Arc<dyn Disk>, boot: &Boot, store: Store, db: Db) -> Result<Parts, Error> {
    let (member_id, cluster_id, first_state, members) = match &boot.join {
        Some(join) => (join.member_id, join.cluster_id, JOINED, None),
        None => {
            let members = initial_members(boot)?;
            let own = members
                .iter()
                .find(|member| member.name == boot.member.name)
                .expect("initial_members checked that this member is among them");
            let ids: Vec<u64> = members.iter().map(|member| member.id).collect();
            let state = HardState::default();
            (own.id, cluster_id(&ids), state, Some(members))
        }
    };
    let config = Config {
        member_id,
        cluster_id,
        ..boot.member.clone()
    };
    let metadata = identity(&config).encode();
    let wal_dir = boot.directories.wal();
    let wal = Wal::create_with_state(disk, &wal_dir, &metadata, &first_state, boot.log)?;
    let mut storage = MemoryStorage::new();
    storage.set_hard_state(first_state);
    let mut raft = Raft::new(raft_config(boot, &config, 0), storage).map_err(Error::Raft)?;
    if let Some(members) = members {
        raft.bootstrap(first_peers(&members)).map_err(Error::Raft)?;
    }
    Ok(Parts {
        store,
        db,
        wal,
        raft,
        config,
        found: Found::default(),
    })
}

fn first_peers(members: &[ClusterMember]) -> Vec<(u64, Bytes)> {
    let first_entry = |member: &ClusterMember| {
        let change = ConfChange {
            kind: ConfChangeKind::AddNode,
            node_id: member.id,
            context: go_json(member).into(),
            ..Default::default()
        };
        let mut data = Vec::new();
        raftpb::put_conf_change(&mut data, &change);
        (member.id, Bytes::from(data))
    };
    let mut peers: Vec<(u64, Bytes)> = members.iter().map(first_entry).collect();
    peers.sort_unstable_by_key(|(id, _)| *id);
    peers
}

/// The members that a new cluster begins with, this one among them.
fn initial_members(boot: &Boot) -> Result<Vec<ClusterMember>, Error> {
    let members: Vec<ClusterMember> = boot
        .initial_cluster
        .iter()
        .map(|(name, urls)| ClusterMember {
            id: member_id(urls, &boot.token),
            name: name.clone(),
            peer_urls: urls.clone(),
            ..Default::default()
        })
        .collect();
    if !members.iter().any(|member| member.name == boot.member.name) {
        return Err(Error::Configuration(format!(
            "couldn't find local name {:?} in the initial cluster configuration",
            boot.member.name
        )));
    }
    Ok(members)
}

/// Bytes of appends that are on their way to one follower, however slow it is. They stay in memory,
/// compacted or not, until it has acknowledged them.
const INFLIGHT_BYTES_MAX: u64 = 32 << 20;
/// Bytes of entries that the replica has at a time, unless a single one is larger. It applies them in one round.
const APPLY_BYTES: u64 = 256 * 1024;

fn raft_config(boot: &Boot, config: &Config, applied: u64) -> RaftConfig {
    RaftConfig {
        election_ticks: config.election_ticks,
        heartbeat_ticks: boot.heartbeat_ticks,
        seed: boot.seed ^ config.member_id,
        applied,
        max_size_per_message: 512 * 1024,
        max_inflight_messages: 512,
        max_inflight_bytes: INFLIGHT_BYTES_MAX,
        max_committed_size: APPLY_BYTES,
        // Those of this member, and as much from others.
        max_uncommitted_size: 2 * config.max_proposal_bytes as u64,
        check_quorum: true,
        pre_vote: boot.pre_vote,
        ..RaftConfig::new(config.member_id, decode)
    }
}

/// Opens the log at the snapshot record that a start takes. A database that is behind that record is
/// refused, as by etcd, where none was received with it.
fn open_log(
    disk: &Arc<dyn Disk>,
    directories: &Directories,
    applied: u64,
    options: WalOptions,
) -> Result<(walpb::Snapshot, Wal, Recovered), Error> {
    let wal_dir = directories.wal();
    let at = start_record(&**disk, &wal_dir)?.ok_or_else(|| Error::Inconsistent {
        path: wal_dir.clone(),
        what: "no snapshot record is committed".into(),
    })?;
    if at.index > applied {
        received_database(disk, &directories.snap(), at.index)?;
    }
    let (wal, recovered) = Wal::open(disk, &wal_dir, &at, options)?;
    Ok((at, wal, recovered))
}

fn received_database(disk: &Arc<dyn Disk>, snap_dir: &Path, index: u64) -> Result<PathBuf, Error> {
    snap::find_database(&**disk, snap_dir, index).map_err(|error| match error {
        WalError::NoDatabase { path } => Error::NoReceivedDatabase { path },
        other => other.into(),
    })
}

/// Puts the database that was received with a snapshot in the database's place.
fn adopt_received(
    disk: &Arc<dyn Disk>,
    boot: &Boot,
    at: &walpb::Snapshot,
) -> Result<(Store, Db), Error> {
    let (snap_dir, path) = (boot.directories.snap(), boot.directories.database());
    let received = received_database(disk, &snap_dir, at.index)?;
    disk.rename(&received, &path)
        .map_err(Error::io("rename to", &path))?;
    disk.sync_dir(&snap_dir)
        .map_err(Error::io("sync directory", &snap_dir))?;
    let (store, db) = open(disk.clone(), &path, boot.store)?;
    let index = store.applied().index;
    if index < at.index {
        return Err(Error::Inconsistent {
            path,
            what: format!(
                "its consistent index {index} is below the snapshot's, {}: it is not the database \
                 that belongs to the log",
                at.index
            ),
        });
    }
    Ok((store, db))
}

fn identity(config: &Config) -> Identity {
    Identity {
        member_id: config.member_id,
        cluster_id: config.cluster_id,
    }
}

#[cfg(test)]
mod tests;
