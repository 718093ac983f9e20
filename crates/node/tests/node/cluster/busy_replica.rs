//! Consensus beside a replica that takes long, and the replica when it comes back.

use super::members::{Cluster, TICK_MS, members_of, proposal};
use quorate_api::etcdserverpb::{InternalRaftRequest, PutRequest};
use quorate_node::raft::{Message, MessageKind};
use quorate_node::store::membership::Member as ClusterMember;
use quorate_node::{Machine as _, MemberChange};

#[test]
fn a_leader_keeps_the_lead_and_commits_while_its_replica_is_busy() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    let leader = cluster.leader().unwrap();
    let follower = cluster.others(leader)[0];
    let term = cluster.node(leader).member.consensus.status().term;
    cluster.node(leader).member.replica_is_busy = true;
    cluster.put(follower, "takes long", "v");
    cluster.ticks(70);
    let put = cluster.put(follower, "k", "v");
    cluster.node(follower).member.read_index(1);
    cluster.settle();
    let node = cluster.node(follower);
    assert_eq!([&node.replies[&put], &node.replies[&1]], [&Ok(()); 2]);
    assert_eq!(node.member.consensus.status().term, term);
    // By now its clients have given up, so the lead goes to a member that works.
    cluster.ticks(2);
    assert!(cluster.leader().is_some_and(|new| new != leader));
    cluster.node(leader).member.replica_is_busy = false;
    cluster.assert_equal();
}

#[test]
fn a_proposal_for_a_term_that_is_over_is_proposed_once_in_the_next() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    let old = cluster.leader().unwrap();
    let new = cluster.others(old)[0];
    cluster.node(old).member.replica_is_busy = true;
    cluster.node(old).member.consensus.transfer_leader(new, 1);
    cluster.settle();
    let put = InternalRaftRequest {
        put: Some(PutRequest {
            key: "k".into(),
            ..Default::default()
        }),
        ..Default::default()
    };
    let member = &mut cluster.node(old).member;
    member.propose(vec![proposal(2, put)]);
    member.replica.work(&mut member.host).unwrap();
    member.replica_is_busy = false;
    cluster.assert_equal();
    assert_eq!(cluster.node(old).replies[&2], Ok(()));
    assert_eq!(cluster.node(new).member.view().revision, 2);
}

#[test]
fn a_database_overtakes_entries_and_a_commit_that_are_under_way() {
    let mut cluster = Cluster::with(&["a", "b", "c"], |settings| {
        settings.member.strict_reconfiguration = false
    });
    let leader = cluster.leader().unwrap();
    let slow = cluster.others(leader)[0];
    cluster.node(slow).commit_ms = u64::MAX / 2;
    cluster.put(leader, "committing", "v");
    cluster.ticks(2);
    cluster.node(slow).member.replica_is_busy = true;
    cluster.put(leader, "unapplied", "v");
    cluster.away.push(slow);
    let learner = ClusterMember {
        id: 7,
        peer_urls: vec!["http://d:2380".into()],
        is_learner: true,
        ..Default::default()
    };
    cluster.change(leader, &MemberChange::Add(learner)).unwrap();
    for i in 0..150 {
        cluster.put(leader, &format!("k{i}"), "v");
    }
    cluster.away.clear();
    cluster.ticks(10);
    cluster.node(slow).member.replica_is_busy = false;
    cluster.put(leader, "afterwards", "v");
    cluster.ticks(2);
    cluster.node(slow).commit_ms = 0;
    cluster.assert_equal();
    assert_eq!(members_of(&cluster, slow).len(), 4);
    let node = cluster.node(slow);
    assert_eq!((node.adopted, node.peers.len()), (1, 3));
    assert!(node.member.is_committed());
}

#[test]
fn a_follower_that_drops_appends_answers_one_heartbeat_a_tick() {
    let mut cluster = Cluster::with(&["a", "b", "c"], |settings| {
        settings.member.commit_bytes_cap = 10_000
    });
    let leader = cluster.leader().unwrap();
    let slow = cluster.others(leader)[0];
    cluster.node(slow).member.replica_is_busy = true;
    let before = cluster.node(slow).member.consensus.status();
    // Small entries count, too.
    for _ in 0..20 {
        cluster.put(leader, "k", "");
    }
    let node = cluster.node(slow);
    for _ in 0..10 {
        let (from, term) = (leader, before.term);
        node.receive(
            Message {
                from,
                term,
                ..Message::new(MessageKind::Heartbeat, slow)
            },
            None,
        );
        assert!(node.step().is_empty());
    }
    node.member.pass(TICK_MS);
    assert_eq!(node.step().len(), 1);
    node.member.replica_is_busy = false;
    cluster.assert_equal();
}

#[test]
fn an_idle_replica_needs_no_round() {
    let cluster = Cluster::new(&["a", "b", "c"]);
    assert!(
        cluster
            .nodes
            .values()
            .all(|node| node.member.due_ms().is_none())
    );
}
