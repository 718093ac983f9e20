//! Writes at any member, and what becomes of them when the leader changes.

use super::members::{Cluster, LogDisk, proposal};
use quorate_api::etcdserverpb::{
    InternalRaftRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, request_op,
};
use quorate_node::raft::MessageKind;

#[test]
fn any_member_takes_a_write_and_all_hold_it() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    let ids: Vec<u64> = cluster.nodes.keys().copied().collect();
    for (i, id) in ids.iter().enumerate() {
        let token = cluster.put(*id, &format!("k{i}"), "v");
        assert_eq!(cluster.nodes[id].replies[&token], Ok(()));
    }
    cluster.assert_equal();
    for node in cluster.nodes.values() {
        assert_eq!(node.member.view().revision, 4);
        let published = node
            .member
            .view()
            .membership
            .iter()
            .all(|m| !m.name.is_empty());
        assert!(published, "each has told its name");
        assert_eq!(node.peers.len(), 2);
    }
}

#[test]
fn a_transaction_reads_only_at_the_member_whose_client_waits() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    let asked = *cluster.nodes.keys().next().unwrap();
    let all = RangeRequest {
        key: b"\0"[..].into(),
        range_end: b"\0"[..].into(),
        ..Default::default()
    };
    let put = PutRequest {
        key: "k".into(),
        ..Default::default()
    };
    let op = |request| RequestOp {
        request: Some(request),
    };
    let txn = TxnRequest {
        success: vec![
            op(request_op::Request::RequestPut(put)),
            op(request_op::Request::RequestRange(all)),
        ],
        ..Default::default()
    };
    let request = InternalRaftRequest {
        txn: Some(txn),
        ..Default::default()
    };
    let id = cluster.propose(asked, request);
    cluster.ticks(3);
    assert_eq!(cluster.nodes[&asked].replies[&id], Ok(()));
    cluster.assert_equal();
    for (id, node) in &cluster.nodes {
        assert_eq!(node.member.view().revision, 2);
        assert_eq!(node.ranges, u64::from(*id == asked));
    }
}

#[test]
fn proposals_of_one_round_travel_as_one_append_and_before_anything_is_applied() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    let leader = cluster.leader().unwrap();
    let node = cluster.node(leader);
    for id in 1..4 {
        let proposal = proposal(id, Default::default());
        node.member.propose(vec![proposal]);
    }
    let applied = node.member.status().applied;
    let replication = node.member.advance().unwrap();
    let appended: Vec<usize> = replication
        .messages
        .iter()
        .filter(|message| message.kind == MessageKind::App)
        .map(|message| message.entries.len())
        .collect();
    assert_eq!(appended, [3, 3]);
    assert_eq!(replication.log.len(), 1);
    assert_eq!(node.member.status().applied, applied);
}

#[test]
fn a_write_that_a_dead_leader_has_got_is_answered_soon_after_the_next_election() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    let leader = cluster.leader().unwrap();
    let follower = *cluster.nodes.keys().find(|id| **id != leader).unwrap();
    cluster.away.push(leader);
    let token = cluster.put(follower, "k", "v");
    for _ in 0..100 {
        cluster.ticks(1);
        if cluster.leader().is_some() {
            break;
        }
    }
    let election_ticks = cluster.nodes[&follower].boot.member.election_ticks as usize;
    cluster.ticks(election_ticks + 1);
    let replies = &cluster.nodes[&follower].replies;
    let error = "etcdserver: request timed out, possibly due to previous leader failure";
    assert_eq!(replies.get(&token), Some(&Err(error.into())));
    let token = cluster.put(follower, "k", "v");
    assert_eq!(cluster.nodes[&follower].replies.get(&token), Some(&Ok(())));
}

#[test]
fn a_leader_that_stops_waits_for_no_disconnected_transferee() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    cluster.ticks(1);
    let leader = cluster.leader().unwrap();
    let others = cluster.nodes.keys().copied().filter(|id| *id != leader);
    cluster.away = others.collect();
    let token = 1 << 50;
    let node = cluster.node(leader);
    node.member.consensus.transfer_before_stop(token);
    cluster.ticks(1);
    let error = "etcdserver: unhealthy cluster";
    let replies = &cluster.nodes[&leader].replies;
    assert_eq!(replies.get(&token), Some(&Err(error.into())));
}

#[test]
fn a_write_during_a_leadership_transfer_is_not_lost() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    let leader = cluster.leader().unwrap();
    let mut others = cluster.nodes.keys().copied().filter(|id| *id != leader);
    let (transferee, writer) = (others.next().unwrap(), others.next().unwrap());
    drop(others);
    // No message reaches the transferee, so the transfer fails after an election timeout.
    cluster.away.push(transferee);
    let node = cluster.node(leader);
    node.member.consensus.transfer_leader(transferee, 1);
    let passed_on = cluster.put(writer, "k", "v");
    let own = cluster.put(leader, "k", "v");
    assert!(!cluster.nodes[&writer].replies.contains_key(&passed_on));
    let election_ticks = cluster.nodes[&leader].boot.member.election_ticks as usize;
    cluster.ticks(election_ticks + 1);
    for (at, token) in [(writer, passed_on), (leader, own)] {
        assert_eq!(cluster.nodes[&at].replies.get(&token), Some(&Ok(())));
    }
}

#[test]
fn writes_leave_no_line_in_the_operators_log() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    let leader = cluster.leader().unwrap();
    let slow = cluster.others(leader)[0];
    // It learns of the commit before it has written the entry.
    cluster.node(slow).log_disk = LogDisk::Takes(1);
    cluster.node(slow).member.host.notes.clear();
    cluster.put(leader, "k", "v");
    cluster.assert_equal();
    let notes = &cluster.nodes[&slow].member.host.notes;
    assert!(notes.is_empty(), "{notes:?}");
}
