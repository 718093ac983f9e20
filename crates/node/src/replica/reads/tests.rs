use super::*;

fn reads(new: impl IntoIterator<Item = (u64, u64)>) -> Vec<Read<u64>> {
    let read = |(token, since_ms)| Read { token, since_ms };
    new.into_iter().map(read).collect()
}

#[test]
fn a_late_answer_is_good_for_what_was_asked_before_it_and_for_nothing_newer() {
    let mut all = Reads {
        new: reads([(1, 0), (2, 0)]),
        ..Default::default()
    };
    all.ask(10, 0);
    all.new = reads([(3, 100)]);
    assert!(!all.wants_round(RETRY_MS - 1));
    assert!(all.wants_round(RETRY_MS));
    all.ask(11, RETRY_MS);
    all.new = reads([(4, 600)]);
    all.ask(12, 2 * RETRY_MS);

    all.answered(10, 50);
    assert_eq!(all.take_covered(49).count(), 0);
    assert_eq!(all.take_covered(50).collect::<Vec<_>>(), [1, 2]);
    all.answered(12, 60);
    assert_eq!(all.take_covered(60).collect::<Vec<_>>(), [3, 4]);
    // A later one has answered for it.
    all.answered(11, 55);
    assert_eq!(all.take_covered(60).count(), 0);
    assert!(all.asked.is_empty());
    assert_eq!(all.slow, 1);
}

#[test]
fn a_read_that_is_given_up_leaves_no_round_behind() {
    let mut all = Reads {
        new: reads([(1, 0)]),
        ..Default::default()
    };
    all.ask(10, 0);
    // For the same read once more.
    all.ask(11, RETRY_MS);
    all.new = reads([(2, 700)]);
    all.applying = vec![(
        9,
        Read {
            token: 3,
            since_ms: 5,
        },
    )];
    assert_eq!(all.take_late(10), [1, 3]);
    assert_eq!(all.slow, 1);
    assert!(all.take_late(10).is_empty());
    assert_eq!(all.slow, 1);
    assert!(all.asked.is_empty());
    assert!(all.wants_round(701));
}
