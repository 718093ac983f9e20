//! `cargo xtask`: the project's tasks that need more than `cargo build` and `cargo test`.
//!
//! The last line of each task's output has counts. A task fails if it could not do everything; a
//! missing tool or folder is a failure, too.

#![allow(clippy::print_stdout, reason = "this is a command-line tool")]

use error::Error;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

mod arrows;
mod command;
mod conformance;
mod deny;
mod error;
#[cfg(test)]
mod failpoint_places;
mod fuzz;
mod sim;

const USAGE: &str = "\
usage: cargo xtask COMMAND

  conformance SUITE [OPTIONS]   run a suite that compares quorate with the real etcd
    suites:   common, e2e       etcd's own tests, from its module of tests
              raft              the recorded traces of etcd's raft module
              cases             single behaviours, which etcd must have as well
              roundtrip         etcd and quorate use one data directory in turns
              kills             servers that are killed at random moments must not lose data
              robustness        etcd's tests with random faults under load
              failpoints        each failpoint is triggered, and its effect checked
              rolling           the members of a cluster change from etcd to quorate and back
              tools             quoratectl and quorateutl print what etcdctl and etcdutl print
              check             `quorateutl check` on intact and damaged files of both servers
              entries           log entries mean the same to quorate and to etcd
              attacks           broken and hostile clients and peers, which etcd gets as well
    options:  --run REGEX       run only the tests that match, like go test -run
              --skip REGEX      skip the tests that match, like go test -skip
              --listed          common, e2e: run only the tests that must pass
              --part NAME       common, e2e: run only the tests in conformance/passing/NAME.txt
              --update          common, e2e: add tests that pass to the list of those that must
              --real NAMES      use etcd's own binaries (default: etcdctl,etcdutl; tools: etcd)
              --binaries DIR    the folder with quorate's binaries; without it, they are built
              --last 3.6|3.7    common, e2e, robustness: the release that clusters are mixed with,
                                upgraded from and downgraded to (default: 3.6; common: none)
              --failpoints      common, e2e: run servers with failpoints; robustness always does
              --count N         robustness: number of rounds, each with new clusters and faults
              --minutes N       robustness: start new rounds for this time
              --from COMMIT     rolling: upgrade from the server of this commit and back, not from etcd
              --short           attacks: run only the short tests, which take two minutes
              --rounds N        number of restarts (kills), of changes between the servers
                                (roundtrip, rolling), of damaged files (check), of thousands of
                                entries (entries), or of batches of requests (attacks)
              --seed N          seed for the random choices of these suites
  sim [OPTIONS]                 run clusters in the simulator
    options:  --seeds N         number of seeds (default: 100)
              --from S          the first seed
              --seed X          run only this seed
              --named           run the seeds in crates/sim/seeds.txt
              --planted         check that the simulator finds planted bugs
              --sabotage NAME   run with this planted bug
              --twice           run each seed twice, and compare the two runs
              --trace           print everything that happens
              --ci              named seeds, those of this commit, and planted bugs
  fuzz TARGET [OPTIONS]         feed bred input to a target of fuzz/targets, or to all of them
    options:  --seconds N       for how long (default: 60); all share the time and the processors
              --keep            choose the inputs for fuzz/corpus anew, of those that were bred
  arrows                        check which crates depend on which
  deny                          check licences, bans and duplicates with cargo-deny
";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match run(&arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(Error::Usage(text)) => {
            eprintln!("{text}\n\n{USAGE}");
            ExitCode::from(2)
        }
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &[String]) -> Result<(), Error> {
    let Some((command, rest)) = arguments.split_first() else {
        return Err(Error::Usage("the name of a command is missing".to_owned()));
    };
    match command.as_str() {
        "conformance" => conformance::run(rest),
        "sim" => sim::run(rest),
        "fuzz" => fuzz::run(rest),
        "arrows" => arrows::run(),
        "deny" => deny::run(),
        "help" | "--help" | "-h" => {
            print!("{USAGE}");
            Ok(())
        }
        other => Err(Error::Usage(format!("unknown command {other}"))),
    }
}

/// The workspace's root folder.
fn root() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.parent()
        .expect("xtask is a folder of the workspace")
        .to_owned()
}
