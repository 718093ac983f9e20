//! Members whose log cannot be written, because its disk hangs or is full, or is written slowly.

use super::members::{Cluster, LogDisk, Node, settings};
use quorate_api::etcdserverpb::{InternalRaftRequest, LeaseGrantRequest};
use quorate_disk::faulty::FaultyDisk;
use quorate_node::raft::MessageKind;
use std::sync::Arc;

const LEASE: i64 = 77;
/// An election, and the transfer before it.
const ENOUGH_TICKS: usize = 60;

/// Who leads in the eyes of a member.
fn leader_at(cluster: &Cluster, id: u64) -> u64 {
    cluster.nodes[&id].member.consensus.status().leader
}

#[test]
fn a_leader_that_cannot_write_its_log_hands_the_lead_to_one_that_can() {
    for log_disk in [LogDisk::Hangs, LogDisk::IsFull] {
        let mut cluster = Cluster::new(&["a", "b", "c"]);
        let stuck = cluster.leader().expect("a leader was elected");
        let healthy = cluster.others(stuck);
        cluster.node(stuck).log_disk = log_disk;
        // The others store and commit it.
        let token = cluster.put(stuck, "k", "v");
        cluster.ticks(ENOUGH_TICKS);
        let new = leader_at(&cluster, healthy[0]);
        assert!(healthy.contains(&new), "{log_disk:?}: {new:x} leads");
        assert!(!cluster.nodes[&stuck].replies.contains_key(&token));
        for at in &healthy {
            let token = cluster.put(*at, "k", "w");
            assert_eq!(cluster.nodes[at].replies.get(&token), Some(&Ok(())));
        }

        cluster.node(stuck).log_disk = LogDisk::Works;
        cluster.ticks(1);
        assert_eq!(cluster.nodes[&stuck].replies.get(&token), Some(&Ok(())));
        cluster.assert_equal();
    }
}

#[test]
fn a_lease_that_is_kept_alive_outlives_a_leader_whose_log_hangs() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    let stuck = cluster.leader().expect("a leader was elected");
    let healthy = cluster.others(stuck);
    let grant = InternalRaftRequest {
        lease_grant: Some(LeaseGrantRequest { id: LEASE, ttl: 3 }),
        ..Default::default()
    };
    cluster.propose(healthy[0], grant);
    cluster.node(stuck).log_disk = LogDisk::Hangs;
    cluster.put(healthy[0], "k", "v");
    // A member passes renewals on to the leader, which takes them once it has applied what it knows
    // to be committed.
    for _ in 0..100 {
        cluster.ticks(1);
        let leader = leader_at(&cluster, healthy[0]);
        if let Some(leader) = cluster.nodes.get_mut(&leader) {
            let now_ms = leader.member.now_ms();
            if leader.member.apply_gap() == 0 {
                leader.member.renew(LEASE, now_ms);
            }
        }
    }
    assert!(cluster.node(healthy[0]).member.lessor().exists(LEASE));
}

#[test]
fn a_leader_keeps_the_lead_where_no_other_member_can_write_either() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    let leader = cluster.leader().expect("a leader was elected");
    for node in cluster.nodes.values_mut() {
        node.log_disk = LogDisk::IsFull;
    }
    let put = cluster.put(leader, "k", "v");
    cluster.ticks(ENOUGH_TICKS);
    assert_eq!(cluster.leader(), Some(leader));
    let reader = cluster.others(leader)[0];
    cluster.node(reader).member.read_index(1);
    cluster.settle();
    assert_eq!(cluster.nodes[&reader].replies.get(&1), Some(&Ok(())));

    for node in cluster.nodes.values_mut() {
        node.log_disk = LogDisk::Works;
    }
    cluster.settle();
    assert_eq!(cluster.nodes[&leader].replies.get(&put), Some(&Ok(())));
    cluster.assert_equal();
}

#[test]
fn a_member_alone_keeps_the_lead_while_its_log_hangs() {
    let mut cluster = Cluster::new(&["a"]);
    let alone = cluster.leader().expect("it leads");
    let term = cluster.nodes[&alone].member.consensus.status().term;
    cluster.node(alone).log_disk = LogDisk::Hangs;
    let put = cluster.put(alone, "k", "v");
    cluster.ticks(ENOUGH_TICKS);
    cluster.node(alone).log_disk = LogDisk::Works;
    cluster.settle();
    assert_eq!(cluster.nodes[&alone].replies.get(&put), Some(&Ok(())));
    assert_eq!(cluster.nodes[&alone].member.consensus.status().term, term);
}

#[test]
fn a_member_that_cannot_write_its_log_begins_no_election() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    let leader = cluster.leader().expect("a leader was elected");
    let stuck = cluster.others(leader)[0];
    cluster.node(stuck).log_disk = LogDisk::Hangs;
    cluster.put(leader, "k", "v");
    let asks_for_votes = |cluster: &mut Cluster, ticks: usize| {
        let node = cluster.node(stuck);
        (0..ticks).any(|_| {
            node.member.pass(100);
            let asks = |kind| matches!(kind, MessageKind::PreVote | MessageKind::Vote);
            node.step().iter().any(|(message, _)| asks(message.kind))
        })
    };
    assert!(!asks_for_votes(&mut cluster, ENOUGH_TICKS));
    cluster.node(stuck).log_disk = LogDisk::Works;
    // Nobody has been heard of for long enough: it campaigns at once.
    assert!(asks_for_votes(&mut cluster, 2));
}

#[test]
fn a_member_alone_leads_after_one_election_however_slow_its_log_is() {
    for takes_ms in [150, 3_000] {
        let node = Node::start(settings("a", &["a"]), Arc::new(FaultyDisk::new(1)));
        let alone = node.id();
        let mut cluster = Cluster::default();
        cluster.add(Node {
            log_disk: LogDisk::Takes(takes_ms),
            ..node
        });
        cluster.elect();
        let status = cluster.nodes[&alone].member.consensus.status();
        // Its boot wrote the first term.
        assert_eq!(status.term, 2, "at {takes_ms} ms a write");
        let put = cluster.put(alone, "k", "v");
        cluster.ticks(ENOUGH_TICKS);
        assert_eq!(cluster.nodes[&alone].replies.get(&put), Some(&Ok(())));
    }
}

#[test]
fn a_leader_keeps_the_lead_while_each_write_takes_less_than_an_election() {
    for leader_ms in [600, 900] {
        let mut cluster = Cluster::new(&["a", "b", "c"]);
        let leader = cluster.leader().expect("a leader was elected");
        let term = cluster.nodes[&leader].member.consensus.status().term;
        for node in cluster.nodes.values_mut() {
            // The others commit without it each time.
            let takes_ms = if node.id() == leader { leader_ms } else { 500 };
            node.log_disk = LogDisk::Takes(takes_ms);
        }
        let mut puts = Vec::new();
        for _ in 0..2 * ENOUGH_TICKS {
            puts.push(cluster.put(leader, "k", "v"));
            cluster.ticks(1);
        }
        cluster.ticks(ENOUGH_TICKS);
        let status = cluster.nodes[&leader].member.consensus.status();
        assert_eq!((status.leader, status.term), (leader, term));
        let replies = &cluster.nodes[&leader].replies;
        assert!(puts.iter().all(|put| replies.get(put) == Some(&Ok(()))));
    }
}

#[test]
fn a_leader_that_has_no_space_for_a_commit_index_hands_the_lead_over() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    let stuck = cluster.leader().expect("a leader was elected");
    let healthy = cluster.others(stuck);
    // The leader writes the entry before the others commit it.
    cluster.away = healthy.clone();
    cluster.put(stuck, "k", "v");
    cluster.node(stuck).log_disk = LogDisk::IsFull;
    cluster.away.clear();
    cluster.ticks(ENOUGH_TICKS);
    assert!(healthy.contains(&leader_at(&cluster, healthy[0])));
}
