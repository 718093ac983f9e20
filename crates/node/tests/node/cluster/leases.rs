//! Leases in a cluster whose leader stops for a while, as a whole or in one of its machines.

use super::members::Cluster;
use quorate_api::etcdserverpb::{InternalRaftRequest, LeaseGrantRequest};
use quorate_node::store::lease::Renewal;
use quorate_node::{Machine as _, Revocation};
use std::sync::mpsc::channel;

const LEASE: i64 = 77;

/// A cluster with a lease of two seconds, and its leader.
fn with_lease() -> (Cluster, u64) {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    let leader = cluster.leader().unwrap();
    let grant = InternalRaftRequest {
        lease_grant: Some(LeaseGrantRequest { id: LEASE, ttl: 2 }),
        ..Default::default()
    };
    cluster.propose(leader, grant);
    (cluster, leader)
}

fn renew(cluster: &mut Cluster, at: u64) {
    let member = &mut cluster.node(at).member;
    let now_ms = member.now_ms();
    let renewal = member.renew(LEASE, now_ms);
    assert!(matches!(renewal, Renewal::Renewed { .. }), "{renewal:?}");
}

fn exists_after(cluster: &mut Cluster, ticks: usize) -> bool {
    cluster.ticks(ticks);
    let leader = cluster.leader().unwrap();
    cluster.node(leader).member.lessor().exists(LEASE)
}

#[test]
fn a_renewal_is_heard_before_a_replica_that_was_held_up_lets_a_lease_expire() {
    let (mut cluster, leader) = with_lease();
    cluster.node(leader).member.replica_is_busy = true;
    cluster.ticks(50);
    let (member, (sender, outcome)) = (&mut cluster.node(leader).member, channel());
    member.when_revoked(LEASE, Box::new(move |end| sender.send(end).unwrap()));
    member.replica_is_busy = false;
    cluster.settle();
    assert_eq!(outcome.try_recv(), Ok(Revocation::CalledOff));
    renew(&mut cluster, leader);
    assert!(exists_after(&mut cluster, 19));
    assert!(!exists_after(&mut cluster, 5), "nobody renews it any more");
}

#[test]
fn a_replica_that_has_missed_an_election_revokes_nothing() {
    for leads_again in [false, true] {
        let (mut cluster, old) = with_lease();
        cluster.ticks(19);
        cluster.node(old).member.replica_is_busy = true;
        let new = cluster.others(old)[0];
        cluster.node(old).member.consensus.transfer_leader(new, 1);
        cluster.settle();
        renew(&mut cluster, new);
        if leads_again {
            cluster.node(new).member.consensus.transfer_leader(old, 1);
        }
        cluster.ticks(1);
        // The rest of a round that took its inputs before the election.
        let member = &mut cluster.node(old).member;
        member.replica.work(&mut member.host).unwrap();
        assert_eq!(member.renew(LEASE, 0), Renewal::Expiring);
        member.replica_is_busy = false;
        assert!(exists_after(&mut cluster, 5));
    }
}
