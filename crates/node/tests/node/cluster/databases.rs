//! Members that were away: what is kept of the log for them, and the databases that they get instead.

use super::members::{Cluster, Node, TICK_MS};
use quorate_node::consensus::Input;

#[test]
fn who_was_away_too_long_gets_a_database() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    let leader = cluster.leader().unwrap();
    let slow = *cluster.nodes.keys().find(|id| **id != leader).unwrap();
    cluster.away.push(slow);
    for i in 0..300 {
        cluster.put(leader, &format!("k{}", i % 40), &"x".repeat(i));
    }
    cluster.ticks(3);
    cluster.away.clear();
    cluster.ticks(30);
    assert_eq!(cluster.nodes[&slow].adopted, 1);
    let token = cluster.put(slow, "from the slow one", "v");
    assert_eq!(cluster.nodes[&slow].replies[&token], Ok(()));
    cluster.assert_equal();

    // And it starts again from what it got.
    let node = cluster.nodes.remove(&slow).unwrap();
    let (settings, disk) = (node.boot.clone(), node.disk.clone());
    drop(node);
    cluster.add(Node::start(settings, disk));
    cluster.ticks(30);
    cluster.assert_equal();
}

#[test]
fn a_leader_that_never_ends_applying_lets_go_of_old_entries() {
    let mut cluster = Cluster::with(&["a", "b", "c"], |settings| {
        settings.member.commit_bytes_cap = 10_000;
    });
    let leader = cluster.leader().unwrap();
    let slow = *cluster.nodes.keys().find(|id| **id != leader).unwrap();
    cluster.away.push(slow);
    // Each commit lets it apply three more.
    cluster.node(leader).commit_ms = TICK_MS;
    let put = |cluster: &mut Cluster| {
        cluster.put(leader, "k", &"v".repeat(4_000));
    };
    (0..10).for_each(|_| put(&mut cluster));
    for _ in 0..100 {
        (0..3).for_each(|_| put(&mut cluster));
        cluster.ticks(1);
        assert!(
            cluster.nodes[&leader].member.apply_gap() > 0,
            "some wait at any time"
        );
    }
    cluster.away.clear();
    cluster.ticks(30);
    // The entries that it lacks are not there any more.
    assert_eq!(cluster.nodes[&slow].adopted, 1);
    cluster.assert_equal();
}

#[test]
fn a_member_gets_one_database_at_a_time_however_long_it_takes() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    let leader = cluster.leader().unwrap();
    let mut others = cluster.nodes.keys().copied().filter(|id| *id != leader);
    let (slow, other) = (others.next().unwrap(), others.next().unwrap());
    drop(others);
    cluster.away.push(slow);
    for i in 0..300 {
        cluster.put(leader, &format!("k{i}"), "v");
    }
    cluster.away.clear();
    cluster.on_their_way = Some(Vec::new());
    cluster.ticks(30);
    // Raft forgets with each change of leaders what is on its way.
    for to in [other, leader] {
        let from = cluster.nodes.get_mut(&cluster.leader().unwrap()).unwrap();
        from.member.consensus.transfer_leader(to, 1);
        cluster.ticks(30);
        assert_eq!(cluster.leader(), Some(to));
        for i in 0..300 {
            cluster.put(to, &format!("k{i}"), "w");
        }
    }
    let on_their_way = cluster.on_their_way.take().unwrap();
    let mut senders: Vec<u64> = on_their_way.iter().map(|(sent, _)| sent.from).collect();
    senders.sort_unstable();
    let mut expected = [leader, other];
    expected.sort_unstable();
    assert_eq!(senders, expected);

    for (message, database) in on_their_way {
        let from = message.from;
        let receiver = cluster.node(slow);
        receiver.receive(message, Some(database));
        let sender = cluster.node(from);
        sender
            .member
            .tell_consensus(Input::SnapshotSent(slow, true));
        cluster.ticks(30);
    }
    cluster.assert_equal();
}

#[test]
fn a_silent_follower_is_sent_a_bounded_number_of_bytes() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    let leader = cluster.leader().unwrap();
    let silent = *cluster.nodes.keys().find(|id| **id != leader).unwrap();
    cluster.away.push(silent);
    let value = "x".repeat(512 << 10);
    for i in 0..70 {
        cluster.put(leader, &format!("k{}", i % 4), &value);
    }
    // The window is checked before a message, not after it.
    let bounds = (32 << 20)..=(33 << 20);
    assert!(
        bounds.contains(&cluster.lost_bytes),
        "{}",
        cluster.lost_bytes
    );
    cluster.away.clear();
    cluster.ticks(30);
    cluster.assert_equal();
}

#[test]
fn a_log_that_a_snapshot_stands_for_is_short() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    let leader = cluster.leader().unwrap();
    let slow = *cluster.nodes.keys().find(|id| **id != leader).unwrap();
    cluster.away.push(slow);
    for i in 0..40 {
        cluster.put(leader, &format!("k{i}"), "v");
    }
    cluster.away.clear();
    cluster.ticks(30);
    assert_eq!(cluster.nodes[&slow].adopted, 1);
    cluster.assert_equal();
}

#[test]
fn snapshots_of_the_log_are_a_count_of_entries_apart() {
    let mut cluster = Cluster::new(&["a"]);
    let id = cluster.leader().unwrap();
    for i in 0..100 {
        cluster.put(id, &format!("k{i}"), "v");
    }
    let node = &cluster.nodes[&id];
    let names = node.disk.list(&node.boot.directories.snap()).unwrap();
    let mut at: Vec<u64> = names
        .iter()
        .filter_map(|name| name.strip_suffix(".snap")?.split_once('-'))
        .map(|(_, index)| u64::from_str_radix(index, 16).unwrap())
        .collect();
    at.sort_unstable();
    assert_eq!(at, [21, 42, 63, 84]);
}

#[test]
fn a_database_that_is_taken_over_ends_the_wait_for_a_commit() {
    let mut cluster = Cluster::with(&["a", "b", "c"], |settings| {
        settings.member.commit_interval_ms = u64::MAX / 2;
        settings.member.commit_writes = usize::MAX / 2;
        settings.member.snapshot_count = u64::MAX / 2;
    });
    let leader = cluster.leader().unwrap();
    let slow = *cluster.nodes.keys().find(|id| **id != leader).unwrap();
    cluster.away.push(slow);
    for i in 0..300 {
        cluster.put(leader, &format!("k{i}"), "v");
    }
    cluster.away.clear();
    let database_comes = |cluster: &mut Cluster| {
        let mut sent = Vec::new();
        for node in cluster.nodes.values_mut() {
            node.member.pass(TICK_MS);
            sent.extend(node.step());
        }
        let is_there = sent.iter().any(|(_, database)| database.is_some());
        for (message, database) in sent {
            let to = cluster.node(message.to);
            to.receive(message, database);
        }
        is_there
    };
    while !database_comes(&mut cluster) {}
    let token = 1 << 50;
    let node = cluster.node(slow);
    node.member.commit_now(token);
    assert!(!node.member.is_committed());
    cluster.settle();
    assert_eq!(cluster.nodes[&slow].adopted, 1);
    assert_eq!(cluster.nodes[&slow].replies.get(&token), Some(&Ok(())));
}

#[test]
fn entries_for_slow_followers_are_bounded_in_bytes() {
    for (kept_bytes, databases) in [(150_000, 0), (50_000, 1)] {
        let mut cluster = Cluster::with(&["a", "b", "c"], |settings| {
            settings.member.snapshot_catch_up = 5_000;
            settings.member.snapshot_catch_up_bytes = kept_bytes;
        });
        let leader = cluster.leader().unwrap();
        let slow = cluster.others(leader)[0];
        cluster.away.push(slow);
        for _ in 0..100 {
            cluster.put(leader, "k", &"v".repeat(1_000));
        }
        cluster.away.clear();
        cluster.assert_equal();
        assert_eq!(cluster.nodes[&slow].adopted, databases);
    }
}
