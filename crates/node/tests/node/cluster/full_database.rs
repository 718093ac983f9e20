//! Members whose database has no space, while their log on another disk has.

use super::members::Cluster;

const CAP: usize = 10_000;
const VALUE: usize = 4_000;
/// An election, and the transfer before it.
const ENOUGH_TICKS: usize = 60;

fn cluster() -> Cluster {
    Cluster::with(&["a", "b", "c"], |settings| {
        settings.member.commit_bytes_cap = CAP;
    })
}

fn put(cluster: &mut Cluster, at: u64) -> u64 {
    cluster.put(at, "k", &"v".repeat(VALUE))
}

fn set_full(cluster: &mut Cluster, id: u64, is_full: bool) {
    let node = cluster.nodes.get_mut(&id).expect("it is a member");
    node.database_is_full = is_full;
}

#[test]
fn a_leader_that_has_no_space_to_apply_leaves_the_lead_to_one_that_has() {
    let mut cluster = cluster();
    let full = cluster.leader().expect("a leader was elected");
    let other = *cluster.nodes.keys().find(|id| **id != full).unwrap();
    set_full(&mut cluster, full, true);
    // As long as it can apply it leads.
    let first = put(&mut cluster, full);
    cluster.ticks(ENOUGH_TICKS);
    assert_eq!(cluster.leader(), Some(full));
    assert_eq!(cluster.nodes[&full].replies.get(&first), Some(&Ok(())));

    for _ in 0..2 * CAP / VALUE {
        put(&mut cluster, full);
    }
    cluster.ticks(ENOUGH_TICKS);
    let leader = cluster.nodes[&other].member.consensus.status().leader;
    assert!(![0, full].contains(&leader), "{leader:x} leads");
    let token = put(&mut cluster, other);
    assert_eq!(cluster.nodes[&other].replies.get(&token), Some(&Ok(())));
    let refused = put(&mut cluster, full);
    let error = "etcdserver: mvcc: database space exceeded";
    let replies = &cluster.nodes[&full].replies;
    assert_eq!(replies.get(&refused), Some(&Err(error.into())));

    set_full(&mut cluster, full, false);
    cluster.ticks(ENOUGH_TICKS);
    cluster.assert_equal();
}

#[test]
fn a_follower_that_has_no_space_to_apply_keeps_a_bounded_number_of_entries() {
    let mut cluster = cluster();
    let leader = cluster.leader().expect("a leader was elected");
    let full = *cluster.nodes.keys().find(|id| **id != leader).unwrap();
    set_full(&mut cluster, full, true);
    for _ in 0..20 * CAP / VALUE {
        put(&mut cluster, leader);
        cluster.ticks(1);
    }
    let waiting = (cluster.nodes[&full].member.apply_gap()) as usize;
    assert!((1..=2 * CAP / VALUE).contains(&waiting), "{waiting} wait");

    set_full(&mut cluster, full, false);
    cluster.ticks(ENOUGH_TICKS);
    cluster.assert_equal();
}

#[test]
fn a_leader_whose_followers_have_no_space_either_leads_until_one_of_them_has() {
    let mut cluster = cluster();
    let leader = cluster.leader().expect("a leader was elected");
    let ids: Vec<u64> = cluster.nodes.keys().copied().collect();
    for id in &ids {
        set_full(&mut cluster, *id, true);
    }
    for _ in 0..4 * CAP / VALUE {
        put(&mut cluster, leader);
    }
    // The first one to be asked may have had room for some entries more.
    cluster.ticks(2 * ENOUGH_TICKS);
    let leader = cluster.leader().expect("one of them leads");
    for _ in 0..5 * ENOUGH_TICKS {
        cluster.ticks(1);
        assert_eq!(
            cluster.nodes[&leader].member.consensus.status().leader,
            leader
        );
    }
    let other = *ids.iter().find(|id| **id != leader).unwrap();
    set_full(&mut cluster, other, false);
    cluster.ticks(3 * ENOUGH_TICKS);
    assert_eq!(
        cluster.nodes[&leader].member.consensus.status().leader,
        other
    );
    for id in &ids {
        set_full(&mut cluster, *id, false);
    }
    cluster.ticks(ENOUGH_TICKS);
    cluster.assert_equal();
}
