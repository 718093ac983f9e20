//! Linearizable reads at any member.

use super::members::{Cluster, TICK_MS, members_of, proposal};
use quorate_api::etcdserverpb::{InternalRaftRequest, PutRequest};
use quorate_node::MemberChange;
use quorate_node::raft::{Message, MessageKind};
use quorate_node::store::membership::Member as ClusterMember;
use std::collections::VecDeque;

#[test]
fn a_read_at_a_follower_covers_what_was_acknowledged() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    let leader = cluster.leader().unwrap();
    let follower = *cluster.nodes.keys().find(|id| **id != leader).unwrap();
    cluster.put(leader, "k", "v");
    cluster.node(follower).member.read_index(1);
    cluster.settle();
    let node = &cluster.nodes[&follower];
    assert_eq!(node.replies[&1], Ok(()));
    assert_eq!(node.member.view().revision, 2);

    // Cut off, it answers nothing.
    cluster.away.push(follower);
    cluster.node(follower).member.read_index(2);
    cluster.ticks(40);
    assert!(!cluster.nodes[&follower].replies.contains_key(&2));
    cluster.ticks(40);
    assert_eq!(
        cluster.nodes[&follower].replies[&2],
        Err("etcdserver: request timed out".into())
    );
}

#[test]
fn reads_that_come_during_a_round_share_the_next() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    let leader = cluster.leader().unwrap();
    let follower = *cluster.nodes.keys().find(|id| **id != leader).unwrap();
    let mut rounds = 0;
    let mut questions = |cluster: &mut Cluster, reads: std::ops::Range<u64>| {
        let node = cluster.node(follower);
        for token in reads {
            node.member.read_index(token);
        }
        let sent = node.step();
        rounds += sent.len();
        sent
    };
    let first = questions(&mut cluster, 1..4);
    assert_eq!(first.len(), 1);
    assert_eq!(first[0].0.kind, MessageKind::ReadIndex);
    assert!(questions(&mut cluster, 4..6).is_empty());
    assert!(questions(&mut cluster, 6..9).is_empty());
    for (message, database) in first {
        let leader = cluster.node(leader);
        leader.receive(message, database);
    }
    cluster.settle();
    let replies = &cluster.nodes[&follower].replies;
    assert!((1..9).all(|token| replies[&token] == Ok(())));
    assert_eq!(rounds, 1);
}

#[test]
fn a_read_ends_however_slow_the_links_are() {
    const DELAY_TICKS: usize = 7;
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    let leader = cluster.leader().unwrap();
    let follower = *cluster.nodes.keys().find(|id| **id != leader).unwrap();
    let reader = &mut cluster.node(follower).member;
    reader.read_index(1);
    let mut under_way = VecDeque::new();
    for tick in 0..6 * DELAY_TICKS {
        while let Some((_, message)) = under_way.pop_front_if(|(due, _)| *due <= tick) {
            let message: Message = message;
            let to = cluster.node(message.to);
            to.receive(message, None);
        }
        for node in cluster.nodes.values_mut() {
            node.member.pass(TICK_MS);
            let sent = node.step().into_iter().chain(node.step());
            under_way.extend(sent.map(|(message, _)| (tick + DELAY_TICKS, message)));
        }
    }
    assert_eq!(cluster.nodes[&follower].replies.get(&1), Some(&Ok(())));
}

#[test]
fn the_last_member_reads_alone_once_it_has_applied_what_the_others_may_have_answered() {
    let mut cluster = Cluster::with(&["a", "b"], |settings| {
        settings.member.commit_bytes_cap = 10_000;
    });
    let leader = cluster.leader().unwrap();
    let leaver = *cluster.nodes.keys().find(|id| **id != leader).unwrap();
    let put = PutRequest {
        key: "k".into(),
        value: "v".repeat(20_000).into(),
        ..Default::default()
    };
    let put = InternalRaftRequest {
        put: Some(put),
        ..Default::default()
    };
    // All of it is committed together. After the first put the leader has to wait for its database,
    // while the leaver may have applied the second one.
    cluster.node(leader).commit_ms = TICK_MS;
    cluster.put(leader, "a commit is under way", &"v".repeat(20_000));
    let node = cluster.node(leader);
    node.member.propose(vec![proposal(1, put.clone())]);
    node.member
        .change_membership(&MemberChange::Remove(leaver), 2);
    node.member.propose(vec![proposal(3, put)]);
    let mut statuses = Vec::new();
    for round in 0..20 {
        if round == 10 {
            cluster.node(leader).commit_ms = 0;
        }
        for (from, to) in [(leaver, leader), (leader, leaver)] {
            let sent = cluster.node(from).step();
            let to = cluster.node(to);
            for (message, database) in sent {
                to.receive(message, database);
            }
        }
        if members_of(&cluster, leader) == [leader] {
            let member = &cluster.nodes[&leader].member;
            statuses.push((member.apply_gap(), member.status().reads_are_local));
        }
    }
    assert_eq!(statuses.first(), Some(&(1, false)), "the second put waits");
    assert_eq!(statuses.last(), Some(&(0, true)));
}

#[test]
fn a_leader_with_a_learner_asks_before_it_reads() {
    let mut cluster = Cluster::new(&["a"]);
    let leader = cluster.leader().unwrap();
    assert!(cluster.nodes[&leader].member.status().reads_are_local);
    let learner = ClusterMember {
        id: 7,
        peer_urls: vec!["http://b:2380".into()],
        is_learner: true,
        ..Default::default()
    };
    // What is committed may be applied and answered there first.
    cluster.change(leader, &MemberChange::Add(learner)).unwrap();
    assert!(!cluster.nodes[&leader].member.status().reads_are_local);
    cluster.change(leader, &MemberChange::Remove(7)).unwrap();
    assert!(cluster.nodes[&leader].member.status().reads_are_local);
}
