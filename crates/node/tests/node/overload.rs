//! What a member takes that has fallen behind with applying.

use crate::machine::{Machine, faulty, settings};
use quorate_api::etcdserverpb::request_op::Request;
use quorate_api::etcdserverpb::{
    CompactionRequest, InternalRaftRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest,
    RangeRequest, RequestOp, TxnRequest,
};

const REFUSED: &str = "etcdserver: too many requests";
const GAP: u64 = 3;

fn put(bytes: usize) -> InternalRaftRequest {
    InternalRaftRequest {
        put: Some(PutRequest {
            key: b"k".to_vec().into(),
            value: vec![b'v'; bytes].into(),
            ..Default::default()
        }),
        ..Default::default()
    }
}

fn grant(id: i64) -> InternalRaftRequest {
    InternalRaftRequest {
        lease_grant: Some(LeaseGrantRequest { id, ttl: 1000 }),
        ..Default::default()
    }
}

fn revoke(id: i64) -> InternalRaftRequest {
    InternalRaftRequest {
        lease_revoke: Some(LeaseRevokeRequest { id }),
        ..Default::default()
    }
}

/// A member with leases 1 to 9 that applies nothing more, and the next token.
fn behind(of_revocations: u64) -> (Machine, usize) {
    let mut settings = settings();
    settings.member.max_apply_gap = GAP;
    settings.member.max_apply_gap_of_revocations = of_revocations;
    settings.member.commit_bytes_cap = 10_000;
    let disk = faulty(6);
    let mut machine =
        Machine::start_with(disk, 6, settings, false).expect("an empty disk is sound");
    for id in 1..10 {
        ask(&mut machine, id as usize, grant(id));
        assert_eq!(machine.replies.remove(&(id as usize)), Some(Ok(())));
    }
    machine.commits_hang = true;
    let mut token = 10;
    loop {
        ask(&mut machine, token, put(4_000));
        token += 1;
        if machine.member.apply_gap() > GAP {
            return (machine, token);
        }
    }
}

fn ask(machine: &mut Machine, token: usize, request: InternalRaftRequest) {
    machine.propose(token, request);
    machine.settle().expect("the disk is sound");
}

#[test]
fn revocations_are_taken_for_longer_where_they_may() {
    let (mut machine, put_token) = behind(2 * GAP);
    ask(&mut machine, put_token, put(1));
    assert_eq!(
        machine.replies.remove(&put_token),
        Some(Err(REFUSED.into()))
    );
    let mut taken = 0;
    let first = put_token + 1;
    for id in 1..10 {
        let token = put_token + id as usize;
        ask(&mut machine, token, revoke(id));
        match machine.replies.remove(&token) {
            None => taken += 1,
            Some(refused) => assert_eq!(refused, Err(REFUSED.into())),
        }
    }
    assert!((1..=GAP).contains(&taken), "{taken} taken");

    machine.commits_hang = false;
    machine.settle().expect("the disk is sound");
    for token in first..first + taken as usize {
        assert_eq!(machine.replies.get(&token), Some(&Ok(())));
    }
    ask(&mut machine, 1000, put(1));
    assert_eq!(machine.replies.get(&1000), Some(&Ok(())));
}

#[test]
fn revocations_are_refused_like_all_else_where_they_may_not() {
    let (mut machine, token) = behind(GAP);
    ask(&mut machine, token, revoke(1));
    assert_eq!(machine.replies.get(&token), Some(&Err(REFUSED.into())));
}

/// The machine sees to it that no step leaves a due time that is over, for which a loop would spin.
#[test]
fn a_compaction_that_waits_for_a_commit_keeps_nobody_awake() {
    let mut settings = settings();
    settings.member.compaction_pause_ms = 1_000;
    let commit_writes = settings.member.commit_writes;
    let mut machine =
        Machine::start_with(faulty(8), 8, settings, false).expect("an empty disk is sound");
    for token in 0..20 {
        ask(&mut machine, token, put(1));
    }
    let compaction = CompactionRequest {
        revision: 20,
        physical: false,
    };
    let request = InternalRaftRequest {
        compaction: Some(compaction),
        ..Default::default()
    };
    ask(&mut machine, 20, request);
    // Its first batch is done, and the next one is due after the pause.
    machine.commits_hang = true;
    for token in 0..4 * commit_writes {
        ask(&mut machine, 100 + token, put(1));
    }
    machine.member.pass(1_000);
    machine.settle().expect("the disk is sound");

    machine.commits_hang = false;
    for _ in 0..100 {
        machine.tick().expect("the disk is sound");
    }
    assert!(machine.content(21).len() == 1);
}

/// A transaction that writes a little and answers a lot.
fn put_and_read() -> InternalRaftRequest {
    let op = |request| RequestOp {
        request: Some(request),
    };
    let put = PutRequest {
        key: b"other".to_vec().into(),
        ..Default::default()
    };
    let range = RangeRequest {
        key: b"k".to_vec().into(),
        ..Default::default()
    };
    InternalRaftRequest {
        txn: Some(TxnRequest {
            success: vec![
                op(Request::RequestPut(put)),
                op(Request::RequestRange(range)),
            ],
            ..Default::default()
        }),
        ..Default::default()
    }
}

#[test]
fn entries_wait_until_the_answers_before_them_are_encoded() {
    const VALUE_BYTES: usize = 4_000;
    let mut settings = settings();
    settings.member.max_answer_bytes = 2 * VALUE_BYTES as u64;
    // No commit is to come between.
    settings.member.commit_writes = 1_000;
    settings.member.commit_interval_ms = 1_000_000;
    let mut machine =
        Machine::start_with(faulty(3), 3, settings, false).expect("an empty disk is sound");
    ask(&mut machine, 0, put(VALUE_BYTES));
    machine.replies.clear();
    for token in 0..10 {
        machine.propose(token, put_and_read());
    }
    while machine.replies.is_empty() {
        machine.step().expect("the disk is sound");
    }
    assert_eq!(
        machine.replies.len(),
        2,
        "of those that are committed together"
    );

    let mut advance = || machine.member.advance().expect("the disk is sound");
    let mut encoding = advance();
    assert_eq!(encoding.replies.len(), 2);
    assert_eq!(advance().replies.len(), 0);
    let held = encoding.answers.first_mut();
    assert!(held.is_some_and(|held| held.give_back()), "entries wait");
    assert_eq!(advance().replies.len(), 2);
    machine.settle().expect("the disk is sound");
    assert_eq!(machine.replies.len(), 2 + 4, "all others are answered");
}
