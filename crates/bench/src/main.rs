//! `quorate-bench`: compares quorate with the real etcd on the same machine.
//!
//! Each load starts new servers of one kind (a single one, or a cluster of three), measures them
//! and stops them, and then does the same with the other kind. This is repeated for several rounds,
//! and the medians are compared. The ratios matter most, because both sides depend on the machine's
//! speed in the same way. The most stable figure is the servers' CPU time per request, because the
//! load generator runs on the same machine.

mod certificates;
mod chart;
mod client;
mod closed_loop;
mod cluster;
mod connection;
mod connection_pool;
mod figures;
mod latencies;
mod loads;
mod probe;
mod process;
mod report;
mod requests;
mod socket;
mod tools;
mod watchers;

use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use figures::{LOADS, LOADS_OF_THREE, Run, medians};
use loads::LoadConfig;
use report::Pair;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

fn command() -> Command {
    Command::new("quorate-bench")
        .about("Compares quorate with etcd")
        .subcommand_required(true)
        .subcommand(compare_command())
        .subcommand(tools_command())
        .subcommand(picture_command())
}

fn compare_command() -> Command {
    Command::new("compare")
        .about("Measures both servers in turns, and prints their figures with the ratios")
        .arg(path_flag("etcd", "etcd's executable (or $BENCH_ETCD)"))
        .arg(path_flag(
            "quorate",
            "quorate's executable (or $BENCH_QUORATE)",
        ))
        .arg(path_flag(
            "out",
            "directory for bench.md, bench.json and bench.svg",
        ))
        .arg(path_flag("directory", "directory for the data, on a real disk").default_value("."))
        .arg(
            Arg::new("members")
                .long("members")
                .value_name("N")
                .value_parser(["1", "3"])
                .default_value("1")
                .help("number of members; clusters of three have other loads"),
        )
        .arg(
            Arg::new("only")
                .long("only")
                .value_name("LOAD,...")
                .value_delimiter(',')
                .value_parser([LOADS, LOADS_OF_THREE].concat())
                .help("run only these loads"),
        )
        .arg(
            Arg::new("quick")
                .long("quick")
                .action(ArgAction::SetTrue)
                .help("run one round instead of three, shorter and with less data"),
        )
        .arg(
            Arg::new("keep")
                .long("keep")
                .action(ArgAction::SetTrue)
                .help("keep the data directories"),
        )
        .arg(rounds_flag())
        .arg(
            Arg::new("keys")
                .long("keys")
                .value_name("N")
                .value_parser(value_parser!(u64).range(100_000..100_000_000))
                .help(
                    "number of keys for the loads `keys` and `delete3` (1,000,000; quick: 200,000)",
                ),
        )
}

fn tools_command() -> Command {
    Command::new("tools")
        .about("Measures the command-line tools with a large snapshot")
        .arg(path_flag("etcd", "the server that the snapshot is taken from").required(true))
        .arg(path_flag("etcdctl", "etcd's etcdctl").required(true))
        .arg(path_flag("etcdutl", "etcd's etcdutl").required(true))
        .arg(path_flag("quoratectl", "quorate's client").required(true))
        .arg(path_flag("quorateutl", "quorate's tool for files").required(true))
        .arg(path_flag("directory", "directory for the files, on a real disk").default_value("."))
        .arg(
            Arg::new("mebibytes")
                .long("mebibytes")
                .value_name("N")
                .value_parser(value_parser!(u64).range(1..8000))
                .default_value("1024")
                .help("size of the snapshot"),
        )
        .arg(rounds_flag().default_value("3"))
}

fn picture_command() -> Command {
    Command::new("picture")
        .about("Draws the ratios of one or several reports; if a figure is in several, the last counts")
        .arg(path_flag("out", "the SVG file to write").required(true))
        .arg(
            Arg::new("report")
                .required(true)
                .num_args(1..)
                .value_name("bench.json")
                .value_parser(value_parser!(PathBuf)),
        )
}

fn path_flag(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name)
        .long(name)
        .value_name("PATH")
        .value_parser(value_parser!(PathBuf))
        .help(help)
}

fn rounds_flag() -> Arg {
    Arg::new("rounds")
        .long("rounds")
        .value_name("N")
        .value_parser(value_parser!(u32).range(1..100))
        .help("number of rounds")
}

fn main() -> ExitCode {
    let matches = command().get_matches();
    let outcome = match matches.subcommand() {
        Some(("compare", matches)) => compare(matches),
        Some(("tools", matches)) => measure_tools(matches).map(|()| true),
        Some(("picture", matches)) => picture(matches).map(|()| true),
        _ => Err(io::Error::other("there is no such command")),
    };
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

#[allow(clippy::print_stdout)]
fn measure_tools(matches: &ArgMatches) -> io::Result<()> {
    let path = |name| {
        let path: &PathBuf = matches.get_one(name).expect("it is required");
        canonicalize(path)
    };
    let mebibytes: &u64 = matches.get_one("mebibytes").expect("it has a default");
    let rounds: &u32 = matches.get_one("rounds").expect("it has a default");
    let side = |ctl, utl| {
        Ok::<_, io::Error>(tools::Tools {
            ctl: path(ctl)?,
            utl: path(utl)?,
        })
    };
    let config = tools::Config {
        server: path("etcd")?,
        tools: [
            side("etcdctl", "etcdutl")?,
            side("quoratectl", "quorateutl")?,
        ],
        parent: path("directory")?,
        bytes: mebibytes << 20,
        rounds: *rounds,
    };
    println!("{}", tools::run(&config)?);
    Ok(())
}

/// Reads reports and writes an SVG of their ratios.
fn picture(matches: &ArgMatches) -> io::Result<()> {
    let reports = matches
        .get_many::<PathBuf>("report")
        .into_iter()
        .flatten()
        .map(|path| serde_json::from_slice(&fs::read(path)?).map_err(io::Error::from))
        .collect::<io::Result<Vec<serde_json::Value>>>()?;
    let out: &PathBuf = matches.get_one("out").expect("it is required");
    fs::write(out, chart::svg(&report::read_json(&reports)))
}

/// Writes all results so far, so that an interrupted run leaves a report.
fn write_reports(out: &Path, pairs: &[Pair], rounds: u32, quick: bool) -> io::Result<()> {
    fs::create_dir_all(out)?;
    let json = serde_json::to_string_pretty(&report::json(pairs, rounds, quick))?;
    fs::write(out.join("bench.md"), report::markdown(pairs))?;
    fs::write(out.join("bench.json"), json)?;
    fs::write(out.join("bench.svg"), chart::svg(&report::lines(pairs)))
}

/// The executable from the flag or else from the environment variable. If it is `None`, that server
/// is not measured.
fn binary(matches: &ArgMatches, name: &str, variable: &str) -> io::Result<Option<PathBuf>> {
    let path = matches
        .get_one::<PathBuf>(name)
        .cloned()
        .or_else(|| std::env::var_os(variable).map(PathBuf::from));
    path.as_deref().map(canonicalize).transpose()
}

/// The absolute path of an existing file. The error names the path.
fn canonicalize(path: &Path) -> io::Result<PathBuf> {
    fs::canonicalize(path)
        .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))
}

/// The loads to run, in their order.
fn selected_loads(matches: &ArgMatches) -> io::Result<Vec<&'static str>> {
    let members = matches.get_one::<String>("members");
    let loads = match members.map(String::as_str) {
        Some("3") => LOADS_OF_THREE,
        _ => LOADS,
    };
    let Some(only) = matches.get_many::<String>("only") else {
        return Ok(loads.to_vec());
    };
    let only: Vec<&str> = only.map(String::as_str).collect();
    if let Some(other) = only.iter().find(|name| !loads.contains(name)) {
        return Err(io::Error::other(format!(
            "the load {other} does not run with this number of --members"
        )));
    }
    let selected = loads.iter().filter(|load| only.contains(load));
    Ok(selected.copied().collect())
}

/// Runs the loads, and prints the results. Returns whether all runs succeeded.
#[allow(clippy::print_stdout)]
fn compare(matches: &ArgMatches) -> io::Result<bool> {
    let servers = [
        ("etcd", binary(matches, "etcd", "BENCH_ETCD")?),
        ("quorate", binary(matches, "quorate", "BENCH_QUORATE")?),
    ];
    if servers.iter().all(|(_, binary)| binary.is_none()) {
        return Err(io::Error::other("--etcd, --quorate or both are needed"));
    }
    let quick = matches.get_flag("quick");
    let rounds = match matches.get_one::<u32>("rounds") {
        Some(&rounds) => rounds,
        None if quick => 1,
        None => 3,
    };
    let keys = match matches.get_one::<u64>("keys") {
        Some(&keys) => keys,
        None if quick => 200_000,
        None => 1_000_000,
    };
    let loads = selected_loads(matches)?;
    let parent = fs::canonicalize(
        matches
            .get_one::<PathBuf>("directory")
            .map_or(Path::new("."), PathBuf::as_path),
    )?;
    let mut pairs = Vec::new();
    let mut all_succeeded = true;
    for load in loads {
        let mut runs: [Vec<Run>; 2] = Default::default();
        for round in 1..=rounds {
            for ((name, binary), runs) in servers.iter().zip(&mut runs) {
                let Some(binary) = binary else { continue };
                let config = LoadConfig {
                    binary,
                    name,
                    parent: &parent,
                    quick,
                    keep: matches.get_flag("keep"),
                    keys,
                };
                let begin = Instant::now();
                match loads::run(load, &config) {
                    Ok(run) => runs.push(run),
                    Err(error) => {
                        all_succeeded = false;
                        eprintln!("{load}, {name}, round {round}: {error}");
                    }
                }
                let seconds = begin.elapsed().as_secs_f64();
                eprintln!("{load}, {name}, round {round} of {rounds}: {seconds:.0} s");
            }
        }
        let [etcd, quorate] = runs.map(|runs| (!runs.is_empty()).then(|| medians(&runs)));
        let pair = Pair {
            load,
            etcd,
            quorate,
        };
        eprintln!("{}", report::markdown(std::slice::from_ref(&pair)));
        pairs.push(pair);
        if let Some(out) = matches.get_one::<PathBuf>("out") {
            write_reports(out, &pairs, rounds, quick)?;
        }
    }
    println!("{}", report::markdown(&pairs));
    Ok(all_succeeded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_valid() {
        command().debug_assert();
        let line = "quorate-bench compare --quick --only put,get --keys 200000";
        let matches = command().get_matches_from(line.split(' '));
        let (_, matches) = matches.subcommand().expect("compare");
        let only: Vec<&String> = matches.get_many("only").expect("given").collect();
        assert_eq!(only, ["put", "get"]);
        let wrong = "quorate-bench compare --only bet";
        assert!(command().try_get_matches_from(wrong.split(' ')).is_err());
    }

    #[test]
    fn each_number_of_members_has_its_own_loads() {
        let loads = |line: &str| {
            let matches = command().get_matches_from(line.split(' '));
            let (_, matches) = matches.subcommand().expect("compare");
            selected_loads(matches).map_err(|error| error.to_string())
        };
        assert_eq!(loads("quorate-bench compare"), Ok(LOADS.to_vec()));
        let three = "quorate-bench compare --members 3";
        assert_eq!(loads(three), Ok(LOADS_OF_THREE.to_vec()));
        let some = "quorate-bench compare --members 3 --only failover,put3";
        assert_eq!(loads(some), Ok(vec!["put3", "failover"]));
        assert!(loads("quorate-bench compare --members 3 --only put").is_err());
    }
}
