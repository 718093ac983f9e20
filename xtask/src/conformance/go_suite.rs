//! Runs a suite that is a package of Go tests, etcd's or this project's.
//!
//! The test program is built first, with access to the network. Then it runs in its package's
//! folder, as `go test` would run it, but in a network namespace without access to the network.

use super::arguments::{Arguments, BINARIES, Suite};
use super::binaries::Binaries;
use super::passing::PassingList;
use super::pattern::{Pattern, Selected};
use super::results::{Outcome, Results};
use super::{go, work};
use crate::command;
use crate::error::Error;
use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Starts the loopback device of a new network namespace, and runs the program. The namespace has
/// one more address, and a route to 8.8.8.8: some of etcd's tests find the machine's address by
/// that route.
const IN_NAMESPACE: &str = "ip link set lo up \
    && ip address add 192.0.2.1/32 dev lo \
    && ip route add 8.8.8.8/32 dev lo src 192.0.2.1 \
    && exec \"$@\"";

/// The time limit of a test program. etcd's suite e2e takes 24 minutes with etcd's binaries.
const TIMEOUT: &str = "90m";

/// A test program.
pub struct TestProgram {
    package: String,
    folder: PathBuf,
    binary: PathBuf,
    test2json: String,
}

/// Runs a suite, and checks that all tests in its list have passed, or all tests if it has no list.
/// Prints the output of failed tests, and the counts in the last line.
pub fn run(arguments: &Arguments, binaries: &Binaries) -> Result<(), Error> {
    let suite = arguments.suite;
    let mut passing = PassingList::read(&arguments.list_name())?;
    let text = match &arguments.part {
        Some(part) => Some(PassingList::read(part)?.pattern()),
        None if arguments.listed => Some(passing.pattern()),
        None => arguments.run.clone(),
    };
    let pattern = text.as_deref().map(Pattern::new).transpose()?;
    let program = TestProgram::build(suite)?;
    let log = work().join(format!("{}.log", suite.name()));
    let mut command = program.command(arguments, binaries, text.as_deref());
    let (results, status) = run_and_log(&mut command, &log)?;

    for (name, tail) in results.failures() {
        println!("\n--- {name}\n{tail}");
    }
    println!("the complete output: {}", log.display());
    let succeeded = match suite.has_list() {
        true => check_list(arguments, &mut passing, pattern.as_ref(), &results)?,
        false => status.success(),
    };
    let is_selected = |name: &str| {
        pattern
            .as_ref()
            .is_none_or(|pattern| pattern.selects(name) == Selected::Whole)
    };
    let counts = results.counts_of(is_selected);
    println!("{counts}");
    if counts.passed == 0 {
        return Err(Error::Failed("no test passed".to_owned()));
    }
    if !succeeded {
        return Err(Error::Failed(format!(
            "{}: a test that must pass has not passed",
            suite.name()
        )));
    }
    Ok(())
}

/// Prints the tests that are in the list but have not passed, and returns whether there are none.
/// With `--update`, adds the tests that have passed to the list.
fn check_list(
    arguments: &Arguments,
    passing: &mut PassingList,
    pattern: Option<&Pattern>,
    results: &Results,
) -> Result<bool, Error> {
    let not_passed = passing.not_passed(pattern, results);
    for test in &not_passed {
        println!("must pass: {test}");
    }
    if arguments.update {
        let suite = arguments.suite.name();
        // A list for another last release does not repeat the tests of the suite's main list.
        let main_list = match arguments.list_name() == suite {
            true => None,
            false => Some(PassingList::read(suite)?),
        };
        let added = passing.add_passed(pattern, results, main_list.as_ref())?;
        println!("{added} new tests in the list");
    }
    Ok(not_passed.is_empty())
}

/// The Go package of a suite.
fn package(suite: Suite) -> String {
    match suite {
        _ if suite.is_etcds() => format!("go.etcd.io/etcd/tests/v3/{}", suite.name()),
        _ => format!("./{}", suite.name()),
    }
}

impl TestProgram {
    /// Builds the test program of a suite.
    pub fn build(suite: Suite) -> Result<TestProgram, Error> {
        let package = package(suite);
        let binary = work().join(format!("{}.test", suite.name()));
        command::run(
            go().args(["test", "-c", "-tags", "e2e"])
                .arg("-o")
                .arg(&binary)
                .arg(&package),
        )?;
        let folder = command::output(
            go().args(["list", "-tags", "e2e"])
                .args(["-f", "{{.Dir}}", &package]),
        )?;
        // If Go was installed without test2json, the first call builds it.
        command::run(
            go().args(["tool", "test2json", "true"])
                .stdout(Stdio::null()),
        )?;
        let test2json = command::output(go().args(["tool", "-n", "test2json"]))?;
        Ok(TestProgram {
            package,
            folder: folder.into(),
            binary,
            test2json,
        })
    }

    /// The command that runs the tests which match `pattern`.
    pub fn command(
        &self,
        arguments: &Arguments,
        binaries: &Binaries,
        pattern: Option<&str>,
    ) -> Command {
        let mut command = Command::new("unshare");
        // Without root's rights, `unshare` needs a user namespace in which this user is root.
        if !is_root() {
            command.arg("--map-root-user");
        }
        // When the suite ends, all processes that its tests have left behind are killed.
        command.args(["--pid", "--fork", "--kill-child", "--mount-proc"]);
        command.args(["--net", "sh", "-c", IN_NAMESPACE, "sh"]);
        command
            .arg(&self.test2json)
            .args(["-t", "-p", &self.package])
            .arg(&self.binary);
        command.args(["-test.v=test2json", "-test.count=1"]);
        command.arg(format!("-test.timeout={TIMEOUT}"));
        if let Some(pattern) = pattern {
            command.arg(format!("-test.run={pattern}"));
        }
        if let Some(skip) = &arguments.skip {
            command.arg(format!("-test.skip={skip}"));
        }
        if arguments.short {
            command.arg("-test.short");
        }
        if arguments.suite.is_etcds() {
            command.arg(format!("-bin-dir={}", binaries.folder.display()));
            if let Some(server) = &binaries.last_release {
                command.arg(format!("-bin-last-release={}", server.display()));
            }
        } else {
            for name in BINARIES {
                command.env(variable(name), binaries.folder.join(name));
                let real = variable(&format!("real_{name}"));
                command.env(real, binaries.real.join(name));
            }
            command.envs(
                binaries
                    .earlier
                    .iter()
                    .map(|server| (variable("real_etcd"), server)),
            );
            command.env(variable("bbolt"), binaries.real.join("bbolt"));
            command.env(variable("last_etcd"), &binaries.etcd_3_6);
            if let Some(rounds) = arguments.rounds {
                command.env(variable("rounds"), rounds.to_string());
            }
            let seed = arguments
                .seed
                .unwrap_or_else(|| u64::from(std::process::id()));
            if arguments.suite.is_random() {
                println!("seed {seed}");
            }
            command.env(variable("seed"), seed.to_string());
        }
        command.current_dir(&self.folder);
        command
    }
}

/// The name of an environment variable for this project's tests.
fn variable(name: &str) -> String {
    format!("CONFORMANCE_{}", name.to_uppercase())
}

fn is_root() -> bool {
    let id = Command::new("id").arg("-u").output();
    id.is_ok_and(|id| id.stdout.trim_ascii() == b"0")
}

/// Runs a test program to its end. Writes all its output to the file `log`, and prints a line for
/// each finished test.
pub fn run_and_log(
    command: &mut Command,
    log: &Path,
) -> Result<(Results, std::process::ExitStatus), Error> {
    let mut file = BufWriter::new(File::create(log).map_err(Error::file(log))?);
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(command::start_error(command))?;
    let stdout = child.stdout.take().expect("stdout is piped");
    let mut results = Results::default();
    for line in BufReader::new(stdout).split(b'\n') {
        let line = line.map_err(Error::file(log))?;
        let text = results.read_line(&String::from_utf8_lossy(&line));
        file.write_all(text.as_bytes()).map_err(Error::file(log))?;
        if let Some(ended) = text
            .strip_prefix("--- ")
            .filter(|ended| !ended.contains('/'))
        {
            print!("{ended}");
        }
    }
    file.flush().map_err(Error::file(log))?;
    let status = child.wait().map_err(command::start_error(command))?;
    // Failed tests are in the results. If the program failed without a failed test, something else
    // went wrong, which must not be overlooked.
    let failed = results.all().any(|(_, outcome)| outcome == Outcome::Failed);
    if !status.success() && !failed {
        return Err(Error::Program {
            command: command::line(command),
            status,
        });
    }
    Ok((results, status))
}
