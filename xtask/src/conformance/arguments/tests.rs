use super::*;

fn parse(line: &str) -> Result<Arguments, Error> {
    let arguments: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
    Arguments::parse(&arguments)
}

#[test]
fn a_value_follows_after_equals_or_as_the_next_argument() {
    let parsed =
        parse("common --run=^TestKV/NoTLS --real etcd --update").expect("a valid command line");
    assert_eq!(parsed.suite, Suite::Common);
    assert_eq!(parsed.run.as_deref(), Some("^TestKV/NoTLS"));
    assert_eq!(parsed.real, ["etcd"]);
    assert!(parsed.update && !parsed.listed);
    let parsed = parse("kills --rounds 7 --seed=9").expect("a valid command line");
    assert_eq!((parsed.rounds, parsed.seed), (Some(7), Some(9)));
    assert_eq!(parsed.real, ["etcdctl", "etcdutl"]);
    let parsed = parse("attacks --short --seed 3").expect("a valid command line");
    assert!(parsed.short && parsed.seed == Some(3));
    let parsed = parse("cases --skip ^TestHexJSON$").expect("a valid command line");
    assert_eq!(parsed.skip.as_deref(), Some("^TestHexJSON$"));
}

#[test]
fn clusters_with_another_last_release_have_separate_lists() {
    let list = |line| parse(line).expect("a valid command line").list_name();
    assert_eq!(list("common"), "common");
    assert_eq!(list("common --last 3.6"), "common-3.6");
    assert_eq!(list("common --last 3.7"), "common-3.7");
    assert_eq!(list("e2e"), "e2e");
    assert_eq!(list("e2e --last 3.6"), "e2e");
    assert_eq!(list("e2e --last=3.7"), "e2e-3.7");
}

#[test]
fn robustness_always_has_failpoints() {
    let parsed = parse("robustness --count 3 --minutes=5").expect("a valid command line");
    assert!(parsed.failpoints);
    assert_eq!((parsed.count, parsed.minutes), (Some(3), Some(5)));
    assert_eq!(parsed.last_release, Some(Release::V3_6));
    assert!(!parse("e2e").expect("a valid command line").failpoints);
}

#[test]
fn wrong_command_lines_are_refused() {
    for line in [
        "",
        "unheard-of",
        "common --run",
        "common --frobnicate",
        "common --real etcd,bbolt",
        "common --listed --run X",
        "cases --update",
        "kills --rounds 0",
        "kills --rounds -1",
        "kills --seed x",
        "cases --rounds 3",
        "raft --run leader",
        "common --last 3.5",
        "kills --last 3.6",
        "kills --failpoints",
        "common --count 2",
        "robustness --update",
        "robustness --minutes 0",
        "cases --short",
        "common --skip TestKV",
    ] {
        assert!(matches!(parse(line), Err(Error::Usage(_))), "{line}");
    }
}
