//! etcd's robustness suite: it runs clusters under load with random faults, and checks the recorded
//! history against a model.
//!
//! Each round runs the test program once, with new random clusters and faults. If a round fails,
//! its log and its history are kept.
//!
//! Sometimes the only failure is that the suite's checker ran out of time; this happens with etcd,
//! too. Then the history is checked again by a faster program (conformance/undecided). If that
//! program cannot decide either, the test counts as skipped.

use super::arguments::Arguments;
use super::binaries::Binaries;
use super::changed_module::create_empty;
use super::go_suite::{TestProgram, run_and_log};
use super::pattern::{Pattern, Selected};
use super::results::{Counts, Outcome, Results};
use super::{go, work};
use crate::command;
use crate::error::Error;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

/// The test that runs unless `--run` selects others: random clusters and random faults.
const EXPLORATORY: &str = "^TestRobustnessExploratory$";

/// Runs the rounds. The last line of the output has the sums of their counts.
pub fn run(arguments: &Arguments, binaries: &Binaries) -> Result<(), Error> {
    let program = TestProgram::build(arguments.suite)?;
    let text = arguments.run.as_deref().unwrap_or(EXPLORATORY);
    let pattern = Pattern::new(text)?;
    let kept = work().join("robustness");
    create_empty(&kept)?;

    let end = arguments
        .minutes
        .map(|minutes| Instant::now() + Duration::from_secs(60 * u64::from(minutes)));
    let rounds = arguments.count.unwrap_or(match end {
        Some(_) => u32::MAX,
        None => 1,
    });
    let mut sums = Counts::default();
    for round in 1..=rounds {
        if round > 1 && end.is_some_and(|end| Instant::now() >= end) {
            break;
        }
        let folder = kept.join(format!("round-{round}"));
        fs::create_dir(&folder).map_err(Error::file(&folder))?;
        let mut command = program.command(arguments, binaries, Some(text));
        command.env("RESULTS_DIR", &folder);
        let (results, status) = run_and_log(&mut command, &folder.join("log"))?;
        let rechecked = recheck_undecided(&results, &folder)?;
        for (name, outcome) in results.counted_outcomes() {
            match rechecked.get(name) {
                None => println!("round {round}: {name} {outcome}"),
                Some(outcome) => println!("round {round}: {name} {outcome} by the second check"),
            }
        }
        let mut counts = results.counts_of(|name| pattern.selects(name) == Selected::Whole);
        for outcome in rechecked.values() {
            counts.failed -= 1;
            counts.count(*outcome);
        }
        sums.add(counts);
        let all_passed = rechecked.len() == results.failures().len()
            && rechecked
                .values()
                .all(|outcome| *outcome == Outcome::Passed);
        if status.success() || all_passed {
            fs::remove_dir_all(&folder).map_err(Error::file(&folder))?;
        } else {
            println!("the files of round {round} are in {}", folder.display());
        }
    }
    println!("{sums}");
    if sums.failed > 0 || sums.passed == 0 {
        return Err(Error::Failed(format!("robustness: {sums}")));
    }
    Ok(())
}

/// Checks the histories of undecided tests again, and returns the new outcomes by test. Prints the
/// output of all tests that have failed or are still undecided.
fn recheck_undecided(results: &Results, folder: &Path) -> Result<BTreeMap<String, Outcome>, Error> {
    let mut rechecked = BTreeMap::new();
    for (name, tail) in results.failures() {
        if is_undecided(&tail) {
            let outcome = recheck(&folder.join(name.replace('/', "_")))?;
            rechecked.insert(name.to_owned(), outcome);
        }
        if rechecked.get(name) != Some(&Outcome::Passed) {
            println!("\n--- {name}\n{tail}");
        }
    }
    Ok(rechecked)
}

/// Whether the only error in the output of a failed test is that the checker ran out of time.
fn is_undecided(output: &str) -> bool {
    let mut errors = output
        .lines()
        .filter(|line| line.contains("main_test.go:"))
        .peekable();
    errors.peek().is_some() && errors.all(|error| error.ends_with("linearization: Timeout"))
}

/// Checks a history again. `folder` has a folder for each run of the test, with the run's history.
fn recheck(folder: &Path) -> Result<Outcome, Error> {
    let mut runs = fs::read_dir(folder).map_err(Error::file(folder))?;
    let history = runs.next().ok_or_else(|| Error::Unexpected {
        what: folder.display().to_string(),
        text: "no history".to_owned(),
    })?;
    let history = history.map_err(Error::file(folder))?.path();
    let binary = work().join("undecided");
    command::run(
        go().args(["build", "-tags", "e2e", "-o"])
            .arg(&binary)
            .arg("./undecided"),
    )?;
    let mut checker = Command::new(&binary);
    let status = checker
        .arg(&history)
        .status()
        .map_err(command::start_error(&checker))?;
    match status.code() {
        Some(0) => Ok(Outcome::Passed),
        Some(2) => Ok(Outcome::Skipped),
        _ => Ok(Outcome::Failed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_is_undecided_only_if_the_checker_ran_out_of_time() {
        let timeout = "    logger.go:146: ERROR\n    main_test.go:118: linearization: Timeout\n";
        assert!(is_undecided(timeout));
        assert!(!is_undecided(""));
        assert!(!is_undecided(
            "    main_test.go:118: linearization: Illegal\n"
        ));
        let more = format!("{timeout}    main_test.go:163: HashKV differs\n");
        assert!(!is_undecided(&more));
    }
}
