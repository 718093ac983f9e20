//! `snapshot restore`.

use super::*;

#[test]
fn a_restored_directory_is_whole_and_has_the_same_history() {
    let scratch = Scratch::new();
    let (data_dir, snapshot) = sample(&scratch);
    let before = names(&scratch.0);
    let target = scratch.0.join("deep").join("restored");
    let wal_dir = scratch.0.join("log");
    let line = [
        "snapshot",
        "restore",
        text(&snapshot),
        "--data-dir",
        text(&target),
    ];
    assert_eq!(
        run(&[&line[..], &["--wal-dir", text(&wal_dir)]].concat()),
        0
    );
    assert_eq!(
        run(&["check", text(&target), "--wal-dir", text(&wal_dir)]),
        0
    );
    assert_eq!(names(&target.join("member")), ["snap"]);
    assert_eq!(
        hash(&layout::database(&target)),
        hash(&layout::database(&data_dir))
    );
    let restored = buckets(&layout::database(&target));
    assert_eq!(restored[&b"members"[..]].len(), 1);
    assert_eq!(restored[&b"members"[..]][0].0, b"8e9e05c52164694d");
    let newest = log_entries::newest_record(&wal_dir).unwrap();
    let log = log_entries::read_from(&wal_dir, newest).unwrap();
    assert_eq!((log.at.index, log.at.term, log.state.commit), (1, 1, 1));

    // An existing target is refused.
    assert_eq!(run(&line), 1);
    let other = scratch.0.join("other");
    let line = [
        "snapshot",
        "restore",
        text(&snapshot),
        "--data-dir",
        text(&other),
    ];
    assert_eq!(
        run(&[&line[..], &["--wal-dir", text(&wal_dir)]].concat()),
        1
    );
    // An empty directory is accepted.
    fs::create_dir(&other).unwrap();
    assert_eq!(run(&line), 0);
    assert_eq!(names(&other), ["member"]);
    assert_eq!(names(&other.join("member")), ["snap", "wal"]);
    assert_eq!(run(&["check", text(&other)]), 0);
    let mut all = [&before[..], &["deep", "log", "other"].map(str::to_owned)].concat();
    all.sort();
    assert_eq!(names(&scratch.0), all);
}

#[test]
fn a_restored_log_may_lie_within_the_data_directory() {
    let scratch = Scratch::new();
    let (_, snapshot) = sample(&scratch);
    let linked = scratch.0.join("linked");
    std::os::unix::fs::symlink(&scratch.0, &linked).unwrap();
    let before = names(&scratch.0);
    for (is_there, data, log) in [
        (false, "restored", "restored/member/wal"),
        (false, "restored", "restored/../restored/./member//wal"),
        (false, "restored", "linked/restored/member/wal"),
        (false, "deep/restored/", "deep/restored/member/deeper/log"),
        (false, "restored", "restored/log"),
        (false, "restored", "restored/deep/log"),
        (true, "restored", "restored/member/wal"),
        (true, "restored", "linked/restored/./member/wal"),
        (true, "restored", "restored/member/deeper/log"),
        (true, "restored", "restored/log"),
        (true, "restored", "restored/deep/log"),
    ] {
        let (data_dir, wal_dir) = (scratch.0.join(data), scratch.0.join(log));
        if is_there {
            fs::create_dir(&data_dir).unwrap();
        }
        let mut line = vec!["snapshot", "restore", text(&snapshot)];
        line.extend(["--data-dir", text(&data_dir), "--wal-dir", text(&wal_dir)]);
        assert_eq!(run(&line), 0, "{line:?}");
        let line = ["check", text(&data_dir), "--wal-dir", text(&wal_dir)];
        assert_eq!(run(&line), 0, "{line:?}");
        let top = scratch.0.join(data.split('/').next().unwrap());
        let all = all_names(&top);
        assert!(
            !all.iter().any(|name| name.contains("restoring")),
            "{all:?}"
        );
        fs::remove_dir_all(top).unwrap();
        assert_eq!(names(&scratch.0), before);
    }
    // The log's directory cannot contain other files of the member.
    for log in ["restored", "restored/member", "restored/member/snap", ""] {
        let (data_dir, wal_dir) = (scratch.0.join("restored"), scratch.0.join(log));
        let mut line = vec!["snapshot", "restore", text(&snapshot)];
        line.extend(["--data-dir", text(&data_dir), "--wal-dir", text(&wal_dir)]);
        assert_eq!(run(&line), 1, "{line:?}");
        assert_eq!(names(&scratch.0), before);
    }
}

#[test]
fn a_restore_leaves_alone_what_another_one_makes() {
    let scratch = Scratch::new();
    let (_, snapshot) = sample(&scratch);
    let id = std::process::id();
    for name in ["restored", "log"] {
        let others = scratch.0.join(format!(".{name}.restoring-{id}"));
        fs::create_dir_all(others.join("member").join("snap")).unwrap();
        fs::write(others.join("member").join("snap").join("db"), b"half").unwrap();
    }
    let others = |names: Vec<String>| -> Vec<String> {
        let others = names.into_iter();
        others.filter(|name| name.contains("restoring")).collect()
    };
    let before = others(all_names(&scratch.0));
    let (data_dir, wal_dir) = (scratch.0.join("restored"), scratch.0.join("log"));
    let bad = scratch.0.join("bad");
    let mut bytes = fs::read(&snapshot).unwrap();
    bytes[9000] ^= 1;
    fs::write(&bad, bytes).unwrap();
    for (snapshot, code) in [(&bad, 1), (&snapshot, 0)] {
        let mut line = vec!["snapshot", "restore", text(snapshot)];
        line.extend(["--data-dir", text(&data_dir), "--wal-dir", text(&wal_dir)]);
        assert_eq!(run(&line), code);
        assert_eq!(data_dir.exists(), code == 0);
        assert_eq!(others(all_names(&scratch.0)), before);
    }
}

#[test]
fn a_raised_revision_is_compacted() {
    let scratch = Scratch::new();
    let (data_dir, snapshot) = sample(&scratch);
    let revision = hash(&layout::database(&data_dir)).1;
    let target = scratch.0.join("restored");
    let mut line = vec![
        "snapshot",
        "restore",
        text(&snapshot),
        "--data-dir",
        text(&target),
    ];
    line.extend(["--bump-revision=1000", "--mark-compacted"]);
    assert_eq!(run(&line), 0);
    let database = layout::database(&target);
    assert_eq!(hash(&database).1, revision + 1000);
    let mut store = quorate_store::open_read_only(disk(), &database).unwrap();
    assert_eq!(store.publish().compact_revision, revision + 1000);
    assert_eq!(run(&["check", text(&target)]), 0);
}

#[test]
fn a_bumped_revision_leaves_room_for_more() {
    let scratch = Scratch::new();
    let (data_dir, snapshot) = sample(&scratch);
    let revision = hash(&layout::database(&data_dir)).1;
    let most = quorate_store::revision::RESTORED_REVISION_MAX - revision;
    let target = scratch.0.join("restored");
    for (amount, code) in [(most + 1, 1), (most, 0)] {
        let bump = format!("--bump-revision={amount}");
        let mut line = vec!["snapshot", "restore", text(&snapshot), &bump];
        line.extend(["--mark-compacted", "--data-dir", text(&target)]);
        assert_eq!(run(&line), code);
    }
    assert_eq!(hash(&layout::database(&target)).1, revision + most);
}

#[test]
fn an_error_leaves_nothing() {
    let scratch = Scratch::new();
    let (_, snapshot) = sample(&scratch);
    let good = fs::read(&snapshot).unwrap();
    let target = scratch.0.join("deep").join("restored");
    let wal_dir = scratch.0.join("deep-log").join("log");
    let bad = scratch.0.join("bad");
    fs::write(&bad, b"").unwrap();
    let before = names(&scratch.0);
    let mut flipped = good.clone();
    flipped[9000] ^= 1;
    // The hash is skipped, and the file is not a database.
    let mut cut = good[..good.len() - 32 - 4096 * 3].to_vec();
    cut[..8192].fill(0);
    for (bytes, more, code) in [
        (&flipped, &[][..], 1),
        (&cut, &[], 1),
        (&cut, &["--skip-hash-check"], 2),
        (&b"short".to_vec(), &[], 1),
    ] {
        fs::write(&bad, bytes).unwrap();
        let mut line = vec![
            "snapshot",
            "restore",
            text(&bad),
            "--data-dir",
            text(&target),
        ];
        line.extend(["--wal-dir", text(&wal_dir)]);
        line.extend(more);
        assert_eq!(run(&line), code, "{more:?}");
        assert_eq!(names(&scratch.0), before);
    }
    let empty = scratch.0.join("empty");
    fs::create_dir(&empty).unwrap();
    fs::write(&bad, &flipped).unwrap();
    assert_eq!(
        run(&[
            "snapshot",
            "restore",
            text(&bad),
            "--data-dir",
            text(&empty)
        ]),
        1
    );
    assert_eq!(names(&empty), Vec::<String>::new());
}
