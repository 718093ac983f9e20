//! What a start makes of what it finds on disk.

use crate::machine::{Machine, faulty, settings};
use crate::member::Member;
use quorate_api::etcdserverpb::{InternalRaftRequest, PutRequest};
use quorate_disk::Disk;
use quorate_node::Error;
use quorate_node::boot::{Join, boot};
use quorate_node::ids::member_id;
use std::path::Path;
use std::sync::Arc;

fn put(key: &str) -> InternalRaftRequest {
    InternalRaftRequest {
        put: Some(PutRequest {
            key: key.to_owned().into(),
            ..Default::default()
        }),
        ..Default::default()
    }
}

#[test]
fn a_database_without_its_log_is_refused_until_the_log_is_back() {
    let disk = faulty(1);
    let mut machine = Machine::start(disk.clone(), 1).unwrap();
    machine.propose(0, put("k"));
    (0..5).for_each(|_| machine.tick().unwrap());
    let revision = machine.member.view().revision;
    drop(machine);

    let (log, elsewhere) = (Path::new("/data/member/wal"), Path::new("/data/elsewhere"));
    disk.rename(log, elsewhere).unwrap();
    for _ in 0..2 {
        let refused = Machine::start(disk.clone(), 1).err();
        let index = match refused {
            Some(Error::NoLog { index, .. }) => index,
            other => panic!("a member without its log started, or ended with {other:?}"),
        };
        assert!(index > 0);
        assert!(!disk.exists(log).unwrap(), "no log is made");
    }
    disk.rename(elsewhere, log).unwrap();
    let machine = Machine::start(disk, 1).unwrap();
    assert_eq!(machine.member.view().revision, revision);
}

#[test]
fn a_member_that_joins_and_dies_at_once_still_waits_for_the_leaders_entries() {
    let disk: Arc<dyn Disk> = faulty(1);
    let mut joins = settings();
    // One that lost its disk comes back under its id, which the flags lead to as well.
    let (_, urls) = &joins.initial_cluster[0];
    joins.join = Some(Join {
        member_id: member_id(urls, &joins.token),
        cluster_id: 7,
    });
    drop(boot::<()>(disk.clone(), joins.clone()).unwrap());
    for join in [joins.join.clone(), None] {
        joins.join = join;
        let mut member = Member::<()>::boot(disk.clone(), joins.clone()).unwrap();
        let effects = member.advance().unwrap();
        assert!(effects.log.is_empty(), "it has nothing to write");
        assert_eq!(member.consensus.status().committed, 0);
    }
}
