//! A new cluster out of what one member of an old one holds (`--force-new-cluster`).
//!
//! Invariants:
//! - Every entry of the log is kept and committed. The commit index on disk lags behind what clients
//!   were told, so an entry above it may be an acknowledged write; and Raft lets any entry take effect
//!   that a member of the quorum holds.
//! - Behind them, changes of membership leave this member alone, as a voter. What they have to change
//!   is worked out with the rules by which the log will be applied.
//! - A removal of this member that is not applied yet is taken out of the log: it would end the only
//!   member there is.
//! - Terms never fall along the log.
//! - All of it is durable before anything is applied.

use crate::Config;
use crate::Error;
use crate::conf_change::{Verdict, judge};
use quorate_raft::{ConfChange, ConfChangeKind, Entry, EntryKind};
use quorate_store::Store;
use quorate_store::buckets::Edits;
use quorate_store::membership::{ChangeContext, Member, Membership, go_json};
use quorate_wal::{Recovered, Wal, raftpb};

/// Where the member is reached if the log does not say it: what etcd writes there.
const PEER_URL: &str = "http://localhost:2380";

/// Commits the whole log, which ends at `last`, and removes the other members behind it.
pub(super) fn force_new_cluster(
    wal: &mut Wal,
    recovered: &mut Recovered,
    store: &Store,
    config: &Config,
    last: u64,
) -> Result<(), Error> {
    let own = config.member_id;
    let mut members = Membership::clone(store.membership());
    let mut first_changed = None;
    for (place, entry) in recovered.entries.iter_mut().enumerate() {
        if entry.index > store.applied().index
            && entry.kind == EntryKind::ConfChange
            && removes(&mut members, entry, config)
        {
            (entry.kind, entry.data) = (EntryKind::Normal, Default::default());
            first_changed.get_or_insert(place);
        }
    }
    if members.is_removed(own) {
        return Err(Error::Removed);
    }

    let first_new = recovered.entries.len();
    // After a power cut, the log may end in a later term than the state says.
    let last_term = recovered.entries.last().map_or(1, |entry| entry.term);
    let term = recovered.hard_state.term.max(last_term);
    if term > recovered.hard_state.term {
        recovered.hard_state.vote = 0;
    }
    for (change, index) in changes(&members, own).iter().zip(last + 1..) {
        let mut data = Vec::new();
        raftpb::put_conf_change(&mut data, change);
        recovered.entries.push(Entry {
            term,
            index,
            kind: EntryKind::ConfChange,
            data: data.into(),
        });
    }
    let added = recovered.entries.len() - first_new;
    recovered.hard_state.term = term;
    recovered.hard_state.commit = last + added as u64;
    let from = first_changed.unwrap_or(first_new);
    wal.append(Some(&recovered.hard_state), &recovered.entries[from..])?;
    wal.sync()?;
    Ok(())
}

/// Does to the members what the entry will do to them when it is applied, unless it removes this
/// member: then it says so.
fn removes(members: &mut Membership, entry: &Entry, config: &Config) -> bool {
    let change = raftpb::decode_conf_change(&entry.data);
    let verdict = change.map(|change| judge(members, &change, config.max_learners));
    let mut edits = Edits::default();
    match verdict {
        Ok(Ok(Verdict::Remove(id))) if id == config.member_id => return true,
        Ok(Ok(Verdict::Remove(id))) => members.remove(id, &mut edits),
        Ok(Ok(Verdict::Put(member))) => members.put(member, &mut edits),
        // One that cannot be read is refused when it is applied, with its index.
        Ok(Ok(Verdict::Refused(_)) | Err(_)) | Err(_) => {}
    }
    false
}

/// The changes that leave the member `own` alone, as a voter. It comes first: at no time may there be
/// no voter.
fn changes(members: &Membership, own: u64) -> Vec<ConfChange> {
    let mut changes = Vec::new();
    let is_learner = members.get(own).map(|member| member.is_learner);
    if is_learner != Some(false) {
        let context = ChangeContext {
            member: Member {
                id: own,
                peer_urls: vec![PEER_URL.to_owned()],
                ..Default::default()
            },
            is_promote: is_learner.is_some(),
        };
        changes.push(ConfChange {
            kind: ConfChangeKind::AddNode,
            node_id: own,
            context: go_json(&context).into(),
            ..Default::default()
        });
    }
    let others = members.iter().filter(|member| member.id != own);
    changes.extend(others.map(|member| ConfChange {
        kind: ConfChangeKind::RemoveNode,
        node_id: member.id,
        ..Default::default()
    }));
    changes
}
