use super::*;
use std::path::PathBuf;
use std::time::Duration;

fn parse_with(arguments: &[&str], environment: &[(&str, &str)]) -> Result<Config, Refusal> {
    let environment = environment.iter();
    Config::parse(
        arguments.iter().map(|argument| (*argument).to_owned()),
        environment.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())),
    )
}

fn parse(arguments: &[&str]) -> Result<Config, Refusal> {
    parse_with(arguments, &[])
}

fn usage(why: &str) -> Refusal {
    Refusal::Usage(why.to_owned())
}

fn invalid(why: &str) -> Refusal {
    Refusal::Invalid(why.to_owned())
}

#[test]
fn one_dash_two_dashes_equals_and_space() {
    for arguments in [
        &["-name", "x"][..],
        &["--name", "x"],
        &["-name=x"],
        &["--name=x"],
        &["--name=y", "--name=x"],
    ] {
        assert_eq!(parse(arguments).unwrap().name, "x", "{arguments:?}");
    }
    let quota = parse(&["--quota-backend-bytes", "-1"]).unwrap();
    assert_eq!(quota.quota_backend_bytes, -1);
}

#[test]
fn a_bool_takes_its_value_behind_equals_alone() {
    assert!(!parse(&["--pre-vote=false"]).unwrap().pre_vote);
    assert!(parse(&["--pre-vote"]).unwrap().pre_vote);
    assert!(parse(&["--pre-vote", "false"]).is_err());
}

#[test]
fn unknown_and_unserved_flags_are_refused() {
    for (arguments, why) in [
        (
            &["--nope=1"][..],
            usage("flag provided but not defined: -nope"),
        ),
        (
            &["--data_dir=x"],
            usage("flag provided but not defined: -data_dir"),
        ),
        (&["word"], invalid("\"word\" is not a valid flag")),
        (&["--name"], usage("flag needs an argument: -name")),
        (
            &["--discovery-srv=x"],
            invalid("--discovery-srv is not supported yet"),
        ),
        (
            &["--enable-pprof"],
            invalid("--enable-pprof is not supported yet"),
        ),
    ] {
        assert_eq!(parse(arguments).unwrap_err(), why);
    }
    assert!(parse(&["--enable-pprof=false", "--discovery-srv="]).is_ok());
}

#[test]
fn values_are_taken_as_they_are() {
    for name in ["österreich", "ö", "-x", "--name", "=", "-"] {
        assert_eq!(parse(&["--name", name]).unwrap().name, name);
        assert_eq!(parse(&[&format!("-name={name}")]).unwrap().name, name);
    }
    for (words, why) in [
        (&["-ö"][..], "flag provided but not defined: -ö"),
        (&["---name=x"], "bad flag syntax: ---name=x"),
        (&["--=x"], "bad flag syntax: --=x"),
    ] {
        assert_eq!(parse(words).unwrap_err(), usage(why));
    }
    for words in [&["ö"][..], &["-"], &["--", "x"], &["--name=x", "y"]] {
        assert!(
            matches!(parse(words), Err(Refusal::Invalid(_))),
            "{words:?}"
        );
    }
}

#[test]
fn the_environment_stands_in_for_flags() {
    let config = parse_with(&[], &[("ETCD_MAX_WALS", "7"), ("ETCD_MAXWALS", "8")]).unwrap();
    assert_eq!(config.max_wals, 7);
    let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    assert_eq!(config.used_variables, [pair("ETCD_MAX_WALS", "7")]);
    assert_eq!(config.unknown_variables, [pair("ETCD_MAXWALS", "8")]);
    let refused = "invalid value \"x\" for ETCD_MAX_WALS: parse error";
    let wrong = parse_with(&[], &[("ETCD_MAX_WALS", "x")]);
    assert_eq!(wrong.unwrap_err(), invalid(refused));
}

#[test]
fn a_flag_and_its_variable_are_refused_together() {
    for value in ["7", "x", ""] {
        let both = parse_with(&["--max-wals=7"], &[("ETCD_MAX_WALS", value)]);
        assert_eq!(both.unwrap_err(), Refusal::Shadowed("ETCD_MAX_WALS".into()));
    }
}

#[test]
fn no_empty_variable_is_a_setting() {
    let names: Vec<String> = FLAGS.iter().map(|flag| flag.variable()).collect();
    let empty: Vec<(&str, &str)> = names.iter().map(|name| (name.as_str(), "")).collect();
    let config = parse_with(&[], &empty).unwrap();
    assert!(!FLAGS.iter().any(|flag| (flag.is_given)(&config)));
    assert_eq!(config.max_wals, 5);
}

#[test]
fn wrong_values_are_refused_in_etcds_words() {
    for (flag, value, why) in [
        ("max-wals", "x", "parse error"),
        ("max-wals", "", "parse error"),
        ("max-wals", "-1", "parse error"),
        ("max-wals", "99999999999999999999", "value out of range"),
        ("quota-backend-bytes", "1.5", "parse error"),
        (
            "quota-backend-bytes",
            "9223372036854775808",
            "value out of range",
        ),
        (
            "max-concurrent-streams",
            "-1",
            "strconv.ParseUint: parsing \"-1\": invalid syntax",
        ),
        (
            "max-concurrent-streams",
            "4294967296",
            "strconv.ParseUint: parsing \"4294967296\": value out of range",
        ),
        ("corrupt-check-time", "5", "parse error"),
        ("initial-cluster-state", "gone", "invalid value"),
        ("discovery-fallback", "stay", "invalid value"),
        (
            "v2-deprecation",
            "gone,not-yet",
            "invalid value \"not-yet\"",
        ),
        ("log-level", "loud", "unrecognized level: \"loud\""),
        (
            "listen-client-urls",
            "foo",
            "URL scheme must be http, https, unix, or unixs: foo",
        ),
        (
            "feature-gates",
            "Other=true",
            "unrecognized feature gate: Other",
        ),
    ] {
        let refused = parse(&[&format!("--{flag}={value}")]).unwrap_err();
        let whole = format!("invalid value {value:?} for flag -{flag}: {why}");
        assert_eq!(refused, usage(&whole));
    }
    for flag in ["pre-vote", "version"] {
        let refused = parse(&[&format!("--{flag}=maybe")]).unwrap_err();
        let whole = format!("invalid boolean value \"maybe\" for -{flag}: parse error");
        assert_eq!(refused, usage(&whole));
    }
}

#[test]
fn values_that_etcd_takes_are_taken() {
    let config = parse(&[
        "--max-wals=0x10",
        "--max-snapshots=1_0",
        "--snapshot-count=18446744073709551615",
        "--warning-apply-duration=-5s",
        "--log-level=WARN",
        "--v2-deprecation=gone,write-only-skip-check",
    ]);
    let config = config.unwrap();
    assert_eq!((config.max_wals, config.max_snapshots), (16, 10));
    assert_eq!(config.warning_apply_duration, Duration::ZERO);
    // As good as endless, with room for sums.
    assert_eq!(config.snapshot_count, u64::MAX / 2);
}

#[test]
fn where_it_listens_is_an_address_and_is_told() {
    let listen = |url: &str| {
        let listen = format!("--listen-client-urls={url}");
        parse(&[&listen, "--advertise-client-urls=http://host:2379"]).map(drop)
    };
    assert_eq!(listen("http://0.0.0.0:2379"), Ok(()));
    assert_eq!(listen("http://[::]:2379"), Ok(()));
    assert_eq!(listen("http://localhost:2379"), Ok(()));
    let name = "expected IP in URL for binding (http://host:2379)";
    assert_eq!(listen("http://host:2379"), Err(invalid(name)));
    let untold = parse(&["--listen-client-urls=http://1.2.3.4:1"]);
    assert_eq!(untold.unwrap_err(), invalid(NO_ADVERTISED_URLS));
}

#[test]
fn flags_that_do_not_go_together_are_refused() {
    for (flags, why) in [
        (
            &["--heartbeat-interval=300"][..],
            "--election-timeout[1000ms] should be at least as 5 times as --heartbeat-interval[300ms]",
        ),
        (
            &["--heartbeat-interval=0"],
            "--heartbeat-interval must be >0 (set to 0ms)",
        ),
        (
            &["--election-timeout=60000"],
            "--election-timeout[60000ms] is too long, and should be set less than 50000ms",
        ),
        (
            &["--compact-hash-check-time=0s"],
            "--compact-hash-check-time must be >0 (set to 0s)",
        ),
        (
            &["--feature-gates=LeaseCheckpointPersist=true"],
            "enabling feature gate LeaseCheckpointPersist requires enabling feature gate \
             LeaseCheckpoint",
        ),
        (
            &["--listen-client-http-urls=https://localhost:2379"],
            "cannot bind both --listen-client-urls and --listen-client-http-urls on the same url https://localhost:2379",
        ),
        (
            &["--auto-compaction-mode="],
            "undefined auto-compaction-mode",
        ),
        (
            &["--discovery-fallback=proxy"],
            "v2 proxy is deprecated, and --discovery-fallback can't be configured as \"proxy\"",
        ),
        (&["--logger=x"], "unknown logger option \"x\""),
        (
            &["--initial-advertise-peer-urls=http://:1"],
            "--initial-advertise-peer-urls \"http://:1\" must be \"host:port\" (unexpected empty host \
             (http://:1))",
        ),
        (
            &["--advertise-client-urls=http://:1"],
            "--advertise-client-urls \"http://:1\" must be in the format \"host:port\", \
             \"unix:/path/to/socket\" or \"unixs:/path/to/socket\" (unexpected empty host (http://:1))",
        ),
        (
            &["--tls-max-version=TLS1.1"],
            "unexpected TLS version \"TLS1.1\" (must be one of: TLS1.2, TLS1.3)",
        ),
        (
            &["--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"],
            "min version (TLS1.3) is greater than max version (TLS1.2)",
        ),
        (
            &["--auth-token=jwt,sign-method=RS256"],
            "--auth-token=jwt,sign-method=RS256 is not supported yet",
        ),
    ] {
        assert_eq!(parse(flags).unwrap_err(), invalid(why));
    }
}

#[test]
fn data_and_cluster_follow_from_the_name() {
    let config = parse(&["--name=m"]).unwrap();
    assert_eq!(config.data_dir, PathBuf::from("m.etcd"));
    assert_eq!(
        config.initial_members.to_string(),
        "m=http://localhost:2380"
    );
}
