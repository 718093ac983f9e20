use super::*;

fn lessor() -> (Lessor, Edits) {
    let config = Config {
        min_ttl_s: 2,
        checkpoint_interval_ms: Some(300_000),
    };
    (Lessor::new(config), Edits::default())
}

#[test]
fn extremes_of_a_grant() {
    let (mut lessor, mut edits) = lessor();
    assert_eq!(
        lessor.grant(1, 9_000_000_001, 0, &mut edits),
        Err(api::Error::LeaseTTLTooLarge)
    );
    assert_eq!(lessor.grant(1, -5, 0, &mut edits), Ok(2));
    assert_eq!(
        lessor.grant(1, 5, 0, &mut edits),
        Err(api::Error::LeaseExist)
    );
    assert_eq!(
        lessor.grant(0, 5, 0, &mut edits),
        Err(api::Error::LeaseNotFound)
    );
    assert_eq!(
        lessor.grant(2, MAX_TTL_S, u64::MAX / 2, &mut edits),
        Ok(MAX_TTL_S)
    );
}

#[test]
fn what_is_put_off_can_be_renewed_until_then() {
    let (mut lessor, mut edits) = lessor();
    lessor.promote(0, 0);
    for id in 1..=3 {
        lessor.grant(id, 10, 0, &mut edits).unwrap();
    }
    assert_eq!(lessor.expired(10_000, 1).len(), 1);
    lessor.put_off(16_000);
    assert_eq!(lessor.expired(12_999, 10), [0i64; 0]);
    assert_eq!(lessor.expired(15_999, 10).len(), 1, "it is proposed again");
    let renewals = (1..=3).map(|id| lessor.renew(id, 15_999, 15_999));
    let renewed = renewals.filter(|r| matches!(r, Renewal::Renewed { .. }));
    assert_eq!(renewed.count(), 2);
}

#[test]
fn due_only_where_primary_and_proposed_again_after_the_retry() {
    let (mut lessor, mut edits) = lessor();
    lessor.grant(1, 10, 0, &mut edits).unwrap();
    assert_eq!(lessor.expired(u64::MAX / 2, 10), [0i64; 0]);
    lessor.promote(1_000, 500);
    assert_eq!(lessor.expired(11_499, 10), [0i64; 0]);
    assert_eq!(lessor.expired(11_500, 10), [1]);
    assert_eq!(lessor.renew(1, 11_600, 11_600), Renewal::Expiring);
    assert_eq!(lessor.expired(14_499, 10), [0i64; 0]);
    assert_eq!(lessor.expired(14_500, 10), [1]);
    lessor.demote();
    assert_eq!(lessor.expired(u64::MAX / 2, 10), [0i64; 0]);
    assert_eq!(lessor.renew(1, 0, 0), Renewal::NotPrimary);
}

#[test]
fn a_renewed_lease_is_not_due_at_its_old_time() {
    let (mut lessor, mut edits) = lessor();
    lessor.promote(0, 0);
    lessor.grant(1, 10, 0, &mut edits).unwrap();
    for now in (0..1_000_000).step_by(1000) {
        assert_eq!(lessor.expired(now, 10), [0i64; 0]);
        assert!(matches!(
            lessor.renew(1, now, now),
            Renewal::Renewed { ttl_s: 10, .. }
        ));
    }
    assert!(lessor.due.len() < 100, "stale due times are swept");
    assert_eq!(lessor.expired(1_009_000, 10), [1]);
    assert_eq!(lessor.renew(7, 0, 0), Renewal::NotFound);
}

#[test]
fn a_renewal_is_judged_by_its_arrival_and_counts_from_its_answer() {
    let (mut lessor, mut edits) = lessor();
    lessor.promote(0, 0);
    lessor.grant(1, 10, 0, &mut edits).unwrap();
    lessor.grant(2, 10, 0, &mut edits).unwrap();
    // The member looks at both at 12 s: one came in time, the other did not.
    assert!(matches!(
        lessor.renew(1, 9_999, 12_000),
        Renewal::Renewed { .. }
    ));
    assert_eq!(lessor.renew(2, 10_000, 12_000), Renewal::Expiring);
    assert_eq!(lessor.expired(12_000, 10), [2]);
    assert_eq!(
        lessor.renew(2, 9_999, 12_000),
        Renewal::Expiring,
        "it is being revoked"
    );
    assert_eq!(lessor.info(1, 12_000).unwrap().remaining_ms, Some(10_000));
}

#[test]
fn keys_follow_attach_detach_and_revoke() {
    let (mut lessor, mut edits) = lessor();
    lessor.grant(1, 10, 0, &mut edits).unwrap();
    lessor.grant(2, 10, 0, &mut edits).unwrap();
    lessor.attach(1, b"b");
    lessor.attach(1, b"a");
    lessor.attach(2, b"a");
    assert_eq!((lessor.holder(b"a"), lessor.holder(b"b")), (2, 1));
    lessor.detach(b"b");
    lessor.detach(b"never");
    assert_eq!(lessor.revoke(1, &mut edits), Some(vec![]));
    assert_eq!(lessor.revoke(2, &mut edits), Some(vec![b"a"[..].into()]));
    assert_eq!(lessor.holder(b"a"), 0);
    assert_eq!(lessor.revoke(2, &mut edits), None);
}

#[test]
fn keys_and_leases_are_told_in_parts() {
    let (mut lessor, mut edits) = lessor();
    lessor.promote(0, 0);
    for (id, ttl_s) in [(-3, 50), (1, 20), (2, 90)] {
        lessor.grant(id, ttl_s, 0, &mut edits).unwrap();
    }
    for key in [&b"c"[..], b"a", b"b"] {
        lessor.attach(1, key);
    }
    let keys = |behind, most| lessor.keys(1, behind, most).unwrap();
    assert_eq!(keys(None, 2), [b"a"[..].into(), b"b"[..].into()]);
    assert_eq!(keys(Some(b"b"), 2), [b"c"[..].into()]);
    assert_eq!(lessor.keys(7, None, 2), None);
    let due = |at_ms, id| Due { at_ms, id };
    assert_eq!(lessor.due_times(None, 2), [due(50_000, -3), due(20_000, 1)]);
    assert_eq!(lessor.due_times(Some(1), 2), [due(90_000, 2)]);
}

#[test]
fn what_is_stored_comes_back() {
    let (mut lessor, mut edits) = lessor();
    lessor.grant(-7, 100, 0, &mut edits).unwrap();
    lessor.checkpoint(
        &[LeaseCheckpoint {
            id: -7,
            remaining_ttl: 30,
        }],
        true,
        0,
        &mut edits,
    );
    let (mut again, _) = self::lessor();
    for (bucket, key, value) in edits.iter() {
        assert_eq!(bucket, BucketId::Lease);
        again.restore(key, value.unwrap()).unwrap();
    }
    again.promote(0, 0);
    assert_eq!(again.info(-7, 0).unwrap().ttl_s, 100);
    assert_eq!(again.info(-7, 0).unwrap().remaining_ms, Some(30_000));
    assert!(again.restore(b"12345678", b"\x08\x01").is_err());
}

#[test]
fn a_long_lease_is_checkpointed_and_cleared_when_renewed() {
    let (mut lessor, mut edits) = lessor();
    lessor.promote(0, 0);
    lessor.grant(1, 1000, 0, &mut edits).unwrap();
    assert!(lessor.due_checkpoints(299_999).is_empty());
    let due = lessor.due_checkpoints(300_000);
    assert_eq!(
        due,
        [LeaseCheckpoint {
            id: 1,
            remaining_ttl: 700
        }]
    );
    lessor.checkpoint(&due, false, 300_000, &mut edits);
    assert_eq!(
        lessor.renew(1, 300_001, 300_001),
        Renewal::Renewed {
            ttl_s: 1000,
            clear_checkpoint: true
        }
    );
    assert_eq!(
        lessor.info(1, 300_001).unwrap().remaining_ms,
        Some(1_000_000)
    );
    // Until the checkpoint of 0 is applied, the log has the shorter time, and so does the next primary.
    assert!(matches!(
        lessor.renew(1, 300_002, 300_002),
        Renewal::Renewed {
            clear_checkpoint: true,
            ..
        }
    ));
    let cleared = [LeaseCheckpoint {
        id: 1,
        remaining_ttl: 0,
    }];
    lessor.checkpoint(&cleared, false, 300_003, &mut edits);
    assert!(matches!(
        lessor.renew(1, 300_004, 300_004),
        Renewal::Renewed {
            clear_checkpoint: false,
            ..
        }
    ));
}

#[test]
fn a_lease_has_one_checkpoint_an_interval() {
    let (mut lessor, mut edits) = lessor();
    lessor.promote(0, 0);
    lessor.grant(1, 100_000, 0, &mut edits).unwrap();
    let mut proposed = 0;
    for now_s in (0..30_000).step_by(100) {
        let now_ms = now_s * 1000;
        let due = lessor.due_checkpoints(now_ms);
        proposed += due.len();
        lessor.checkpoint(&due, false, now_ms, &mut edits);
        if now_s % 1000 == 0
            && let Renewal::Renewed {
                clear_checkpoint: true,
                ..
            } = lessor.renew(1, now_ms, now_ms)
        {
            let cleared = [LeaseCheckpoint {
                id: 1,
                remaining_ttl: 0,
            }];
            lessor.checkpoint(&cleared, false, now_ms, &mut edits);
        }
    }
    assert!(
        (80..=100).contains(&proposed),
        "{proposed} in a hundred intervals"
    );
    assert!(lessor.checkpoints.len() < 100);
}
