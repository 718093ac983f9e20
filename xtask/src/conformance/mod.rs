//! Suites that compare quorate with the real etcd.
//!
//! `conformance/` is a Go module that pins the versions of etcd's server, tools and test suites. It
//! also has this project's own tests. What is built from it is in target/conformance:
//!
//! - `real/HASH/`: etcd's binaries, built once for each content of the module's go.mod; the server
//!   with failpoints is in the folder `failpoints` within;
//! - `commits/HASH/`: the server of an earlier commit;
//! - `bin/SUITE/`: the binaries that a suite runs, under etcd's names; they are links to quorate's
//!   binaries or to etcd's;
//! - `SUITE.test`, `SUITE.log`: the test program of a suite, and the output of its last run.
//!
//! A suite runs in its own network, process and mount namespaces, because etcd's suites use fixed
//! ports, and because all processes that a test has started must end with the suite.

use crate::command;
use crate::error::Error;
use arguments::{Arguments, Suite};
use std::path::{Path, PathBuf};
use std::process::Command;

mod arguments;
mod binaries;
mod build_once;
mod changed_module;
mod entries;
mod failpoints;
mod go_suite;
mod golden;
mod passing;
mod pattern;
mod results;
mod robustness;

use binaries::Binaries;

/// Runs a suite. The last line of its output has the counts.
pub fn run(arguments: &[String]) -> Result<(), Error> {
    let arguments = Arguments::parse(arguments)?;
    match arguments.suite {
        Suite::Raft => golden::run(),
        Suite::Entries => entries::run(&arguments),
        Suite::Robustness => robustness::run(&arguments, &Binaries::prepare(&arguments)?),
        _ => go_suite::run(&arguments, &Binaries::prepare(&arguments)?),
    }
}

/// The folder of the Go module `conformance`.
fn module() -> PathBuf {
    crate::root().join("conformance")
}

/// The folder for everything that is built for the suites.
fn work() -> PathBuf {
    crate::root().join("target/conformance")
}

/// The command `go` in the folder of the module `conformance`.
fn go() -> Command {
    let mut go = Command::new("go");
    go.current_dir(module());
    go
}

/// The folder in the module cache of `module`, whose version is pinned by the module in `pinning`.
fn module_folder(pinning: &Path, module: &str) -> Result<String, Error> {
    let go = || {
        let mut go = Command::new("go");
        go.current_dir(pinning);
        go
    };
    command::run(go().args(["mod", "download", module]))?;
    let folder = command::output(go().args(["list", "-m", "-f", "{{.Dir}}", module]))?;
    if folder.is_empty() {
        return Err(Error::Unexpected {
            what: "go list".to_owned(),
            text: format!("no folder for {module}"),
        });
    }
    Ok(folder)
}
