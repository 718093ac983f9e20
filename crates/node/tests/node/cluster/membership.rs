//! Members join, vote, leave, and are left alone.

use super::members::{Cluster, Node, members_of, settings};
use quorate_disk::faulty::FaultyDisk;
use quorate_node::MemberChange;
use quorate_node::boot::Join;
use quorate_node::store::membership::Member as ClusterMember;
use std::sync::Arc;

#[test]
fn a_member_joins_as_a_learner_votes_and_leaves() {
    let mut cluster = Cluster::with(&["a"], |settings| {
        // A member without others keeps no entries all the same.
        settings.member.snapshot_catch_up = 5_000;
    });
    let first = cluster.leader().unwrap();
    for i in 0..300 {
        cluster.put(first, &format!("k{i}"), "v");
    }
    let new = ClusterMember {
        id: 0xb,
        peer_urls: vec!["http://b:2380".into()],
        is_learner: true,
        ..Default::default()
    };
    cluster
        .change(first, &MemberChange::Add(new.clone()))
        .unwrap();
    assert_eq!(
        cluster.change(first, &MemberChange::Promote(0xb)),
        Err("etcdserver: can only promote a learner member which is in sync with leader".into())
    );
    let mut settings = settings("b", &[]);
    settings.join = Some(Join {
        member_id: 0xb,
        cluster_id: cluster.nodes[&first].member.config().cluster_id,
    });
    cluster.add(Node::start(settings, Arc::new(FaultyDisk::new(9))));
    cluster.ticks(60);
    assert_eq!(cluster.nodes[&0xb].adopted, 1);
    assert!(cluster.nodes[&0xb].member.status().is_learner);
    assert_eq!(cluster.change(first, &MemberChange::Promote(0xb)), Ok(()));
    cluster.ticks(60);
    assert!(!cluster.nodes[&0xb].member.status().is_learner);
    cluster.assert_equal();

    let token = 1 << 50;
    let leader = cluster.node(first);
    leader.member.consensus.transfer_leader(0xb, token);
    cluster.ticks(2);
    assert_eq!(cluster.nodes[&first].replies[&token], Ok(()));
    assert_eq!(cluster.leader(), Some(0xb));
    assert_eq!(cluster.change(0xb, &MemberChange::Remove(first)), Ok(()));
    // Nobody is left to tell it so; peers refuse it from now on.
    assert_eq!(cluster.nodes[&0xb].peers.len(), 0);
    cluster.nodes.remove(&first);
    let token = cluster.put(0xb, "alone", "v");
    assert_eq!(cluster.nodes[&0xb].replies[&token], Ok(()));
}

/// Lets a node go and starts it again on its disk.
fn restart(node: Node, force_new_cluster: bool) -> Node {
    let (mut settings, disk) = (node.boot.clone(), node.disk.clone());
    drop(node);
    settings.force_new_cluster = force_new_cluster;
    Node::start(settings, disk)
}

#[test]
fn one_alone_is_made_of_what_is_left_of_three_and_grows_again() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    let leader = cluster.leader().unwrap();
    cluster.put(leader, "k", "v");
    cluster.ticks(3);
    let survivor = *cluster.nodes.keys().find(|id| **id != leader).unwrap();
    let node = cluster.nodes.remove(&survivor).unwrap();
    cluster.nodes.clear();
    cluster.add(restart(node, true));
    cluster.elect();
    assert_eq!(members_of(&cluster, survivor), [survivor]);
    let token = cluster.put(survivor, "k2", "v");
    assert_eq!(cluster.nodes[&survivor].replies[&token], Ok(()));
    assert_eq!(cluster.nodes[&survivor].member.view().revision, 3);

    let node = cluster.nodes.remove(&survivor).unwrap();
    cluster.add(restart(node, false));
    cluster.elect();
    assert_eq!(members_of(&cluster, survivor), [survivor]);
    for name in ["d", "e"] {
        let mut settings = settings(name, &["a", "b", "c"]);
        let member = ClusterMember {
            id: u64::from(name.as_bytes()[0]),
            peer_urls: vec![format!("http://{name}:2380")],
            ..Default::default()
        };
        settings.join = Some(Join {
            member_id: member.id,
            cluster_id: cluster.nodes[&survivor].member.config().cluster_id,
        });
        cluster
            .change(survivor, &MemberChange::Add(member))
            .unwrap();
        let disk = Arc::new(FaultyDisk::new(1));
        cluster.add(Node::start(settings, disk));
        // Until the others have been connected for long enough to count.
        cluster.ticks(60);
    }
    assert_eq!(members_of(&cluster, survivor).len(), 3);
    let token = cluster.put(survivor, "k3", "v");
    assert_eq!(cluster.nodes[&survivor].replies[&token], Ok(()));
    cluster.assert_equal();
}

#[test]
fn a_removal_that_nobody_has_applied_ends_no_cluster_that_is_made_anew() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    let leader = cluster.leader().unwrap();
    let survivor = *cluster.nodes.keys().find(|id| **id != leader).unwrap();
    let third = cluster
        .nodes
        .keys()
        .find(|id| ![leader, survivor].contains(id));
    cluster.nodes.remove(&third.copied().unwrap());
    // The survivor writes the removal, and its answer, which would commit it, is lost.
    let node = cluster.node(leader);
    node.member
        .change_membership(&MemberChange::Remove(survivor), 1);
    for (message, database) in node.step() {
        if message.to == survivor {
            let node = cluster.node(survivor);
            node.receive(message, database);
        }
    }
    let node = cluster.node(survivor);
    (0..4).for_each(|_| drop(node.step()));
    let node = cluster.nodes.remove(&survivor).unwrap();
    cluster.nodes.clear();
    cluster.add(restart(node, true));
    cluster.elect();
    assert_eq!(members_of(&cluster, survivor), [survivor]);
    let token = cluster.put(survivor, "k", "v");
    assert_eq!(cluster.nodes[&survivor].replies[&token], Ok(()));
}
