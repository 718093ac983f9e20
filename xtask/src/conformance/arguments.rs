//! The command line of `cargo xtask conformance`.

use crate::error::Error;
use std::path::PathBuf;
use std::slice;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Suite {
    /// etcd's tests of clients and servers. etcd can run them within one process, too; here they
    /// run against server processes.
    Common,
    /// etcd's tests of server flags, tools and upgrades.
    E2e,
    /// The recorded traces of etcd's raft module.
    Raft,
    /// This project's tests of single behaviours.
    Cases,
    /// etcd and quorate use the same data directory in turns.
    RoundTrip,
    /// Servers are killed at random moments, and must not lose acknowledged data.
    Kills,
    /// etcd's tests with random faults under load; the recorded history is checked.
    Robustness,
    /// The members of a cluster change from etcd to quorate and back, one after the other.
    Rolling,
    /// Each failpoint is triggered, and its effect is checked.
    Failpoints,
    /// The output of the command-line tools is compared with that of etcd's tools.
    Tools,
    /// `quorateutl check` on intact and on damaged files.
    Check,
    /// Log entries are decoded by quorate's types and by etcd's.
    Entries,
    /// Broken and hostile clients and peers.
    Attacks,
}

impl Suite {
    const ALL: [(&'static str, Suite); 13] = [
        ("common", Suite::Common),
        ("e2e", Suite::E2e),
        ("raft", Suite::Raft),
        ("cases", Suite::Cases),
        ("roundtrip", Suite::RoundTrip),
        ("kills", Suite::Kills),
        ("robustness", Suite::Robustness),
        ("rolling", Suite::Rolling),
        ("failpoints", Suite::Failpoints),
        ("tools", Suite::Tools),
        ("check", Suite::Check),
        ("entries", Suite::Entries),
        ("attacks", Suite::Attacks),
    ];

    fn from_name(name: &str) -> Result<Suite, Error> {
        Suite::ALL
            .into_iter()
            .find(|(known, _)| *known == name)
            .map(|(_, suite)| suite)
            .ok_or_else(|| Error::Usage(format!("unknown suite {name}")))
    }

    /// The name on the command line and in file names.
    pub fn name(self) -> &'static str {
        let (name, _) = Suite::ALL
            .iter()
            .find(|(_, suite)| *suite == self)
            .expect("the table has every suite");
        name
    }

    /// Whether the suite belongs to etcd.
    pub fn is_etcds(self) -> bool {
        matches!(self, Suite::Common | Suite::E2e | Suite::Robustness)
    }

    /// Whether a list says which tests must pass. In the other suites all tests must pass.
    pub fn has_list(self) -> bool {
        matches!(self, Suite::Common | Suite::E2e)
    }

    /// Whether the suite has a number of rounds and a seed.
    pub fn is_random(self) -> bool {
        matches!(
            self,
            Suite::Kills
                | Suite::RoundTrip
                | Suite::Rolling
                | Suite::Check
                | Suite::Entries
                | Suite::Attacks
        )
    }

    /// Whether the suite always runs servers with failpoints.
    fn needs_failpoints(self) -> bool {
        matches!(self, Suite::Robustness | Suite::Failpoints)
    }

    /// The binaries for which etcd's are used, unless `--real` names others.
    fn default_real_binaries(self) -> Vec<String> {
        let names: &[&str] = match self {
            Suite::Tools => &["etcd"],
            // This suite runs the real server as well, under another name.
            Suite::Check => &[],
            _ => &["etcdctl", "etcdutl"],
        };
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    /// The value of `--last`, if it is not on the command line.
    fn default_last_release(self) -> Option<Release> {
        matches!(self, Suite::E2e | Suite::Robustness).then_some(Release::V3_6)
    }
}

/// A release of etcd whose servers can be in a cluster together with quorate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// The release before the one that quorate is compatible with.
    V3_6,
    /// The release that quorate is compatible with.
    V3_7,
}

impl Release {
    const ALL: [Release; 2] = [Release::V3_6, Release::V3_7];

    /// The version on the command line and in file names.
    pub fn version(self) -> &'static str {
        match self {
            Release::V3_6 => "3.6",
            Release::V3_7 => "3.7",
        }
    }
}

/// The names under which a suite runs its binaries.
pub const BINARIES: [&str; 3] = ["etcd", "etcdctl", "etcdutl"];

#[derive(Debug)]
pub struct Arguments {
    pub suite: Suite,
    /// The pattern for `go test -run`.
    pub run: Option<String>,
    /// The pattern for `go test -skip`.
    pub skip: Option<String>,
    /// Run only the tests in the suite's list.
    pub listed: bool,
    /// Run only the tests in the list with this name, which is a part of the suite's list.
    pub part: Option<String>,
    /// Add tests that pass to the suite's list.
    pub update: bool,
    /// The names from [`BINARIES`] for which etcd's binaries are used.
    pub real: Vec<String>,
    /// The folder with quorate's binaries. `None`: they are built.
    pub binaries: Option<PathBuf>,
    /// The release that etcd's suites mix clusters with, upgrade from and downgrade to.
    pub last_release: Option<Release>,
    /// Run servers that were built with failpoints.
    pub failpoints: bool,
    /// How often the suite runs.
    pub count: Option<u32>,
    /// After this time, the suite is not started again.
    pub minutes: Option<u32>,
    /// The number of rounds within the suite.
    pub rounds: Option<u32>,
    pub seed: Option<u64>,
    /// Run only the short tests.
    pub short: bool,
    /// The commit whose server takes the place of etcd in a rolling upgrade.
    pub from: Option<String>,
}

impl Arguments {
    /// Parses the arguments after `conformance`.
    pub fn parse(arguments: &[String]) -> Result<Arguments, Error> {
        let (name, options) = arguments
            .split_first()
            .ok_or_else(|| Error::Usage("the name of a suite is missing".to_owned()))?;
        let suite = Suite::from_name(name)?;
        if suite == Suite::Raft && !options.is_empty() {
            return Err(Error::Usage("the suite raft has no options".to_owned()));
        }
        let mut parsed = Arguments::defaults(suite);
        let mut rest = options.iter();
        while let Some(argument) = rest.next() {
            parsed.set(CommandOption::new(argument, &mut rest))?;
        }
        parsed.check()?;
        Ok(parsed)
    }

    fn defaults(suite: Suite) -> Arguments {
        Arguments {
            suite,
            run: None,
            skip: None,
            listed: false,
            part: None,
            update: false,
            real: suite.default_real_binaries(),
            binaries: None,
            last_release: suite.default_last_release(),
            failpoints: suite.needs_failpoints(),
            count: None,
            minutes: None,
            rounds: None,
            seed: None,
            short: false,
            from: None,
        }
    }

    /// Sets the field for an option.
    fn set(&mut self, mut option: CommandOption<'_, '_>) -> Result<(), Error> {
        match option.name {
            "--run" => self.run = Some(option.value()?),
            "--skip" => self.skip = Some(option.value()?),
            "--listed" => self.listed = true,
            "--part" => self.part = Some(option.value()?),
            "--update" => self.update = true,
            "--real" => self.real = binary_names(&option.value()?)?,
            "--binaries" => {
                // The suites run in other folders, so the path must be absolute.
                let path = PathBuf::from(option.value()?);
                self.binaries = Some(path.canonicalize().map_err(Error::file(path))?);
            }
            "--last" => {
                let version = option.value()?;
                let release = Release::ALL
                    .into_iter()
                    .find(|release| release.version() == version);
                self.last_release = Some(release.ok_or_else(|| {
                    Error::Usage(format!("--last: {version} is neither 3.6 nor 3.7"))
                })?);
            }
            "--from" => {
                self.from = Some(option.value()?);
                // The other tests need etcd itself.
                self.run.get_or_insert_with(|| "^TestRolling$".to_owned());
            }
            "--short" => self.short = true,
            "--failpoints" => self.failpoints = true,
            "--count" => self.count = Some(option.positive_number()?),
            "--minutes" => self.minutes = Some(option.positive_number()?),
            "--rounds" => self.rounds = Some(option.positive_number()?),
            "--seed" => self.seed = Some(option.number()?),
            other => return Err(Error::Usage(format!("unknown option {other}"))),
        }
        Ok(())
    }

    /// Refuses options that exclude each other, and options that the suite does not have.
    fn check(&self) -> Result<(), Error> {
        let selections = [self.listed, self.run.is_some(), self.part.is_some()];
        if selections.into_iter().filter(|is_set| *is_set).count() > 1 {
            let text = "--listed, --part and --run exclude each other";
            return Err(Error::Usage(text.to_owned()));
        }
        let suite = self.suite;
        let refusals = [
            (
                (self.listed || self.update || self.part.is_some()) && !suite.has_list(),
                "has no list: all its tests must pass",
            ),
            (
                (self.rounds.is_some() || self.seed.is_some()) && !suite.is_random(),
                "has neither rounds nor a seed",
            ),
            (
                self.skip.is_some() && suite.has_list(),
                "has a list of tests that must pass, so none can be skipped",
            ),
            (self.short && suite != Suite::Attacks, "has no short tests"),
            (
                self.from.is_some() && suite != Suite::Rolling,
                "upgrades from no commit",
            ),
            (
                self.last_release != suite.default_last_release() && !suite.is_etcds(),
                "does not mix clusters with a last release",
            ),
            (
                self.failpoints && !suite.is_etcds() && !suite.needs_failpoints(),
                "does not use failpoints",
            ),
            (
                (self.count.is_some() || self.minutes.is_some()) && suite != Suite::Robustness,
                "has none of the options --count and --minutes",
            ),
        ];
        match refusals.into_iter().find(|(is_refused, _)| *is_refused) {
            Some((_, reason)) => Err(Error::Usage(format!("{} {reason}", suite.name()))),
            None => Ok(()),
        }
    }

    /// The name of the list of tests that must pass. With another last release than the default,
    /// the tests of the same names do something else, so there is a separate list.
    pub fn list_name(&self) -> String {
        let name = self.suite.name();
        match self
            .last_release
            .filter(|release| Some(*release) != self.suite.default_last_release())
        {
            Some(release) => format!("{name}-{}", release.version()),
            None => name.to_owned(),
        }
    }
}

/// An option on the command line. Its value follows after `=`, or is the next argument.
struct CommandOption<'a, 'b> {
    name: &'a str,
    value_after_equals: Option<&'a str>,
    rest: &'b mut slice::Iter<'a, String>,
}

impl<'a, 'b> CommandOption<'a, 'b> {
    fn new(argument: &'a str, rest: &'b mut slice::Iter<'a, String>) -> CommandOption<'a, 'b> {
        let (name, value_after_equals) = match argument.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (argument, None),
        };
        CommandOption {
            name,
            value_after_equals,
            rest,
        }
    }

    fn value(&mut self) -> Result<String, Error> {
        self.value_after_equals
            .or_else(|| self.rest.next().map(String::as_str))
            .map(str::to_owned)
            .ok_or_else(|| Error::Usage(format!("{} needs a value", self.name)))
    }

    fn number(&mut self) -> Result<u64, Error> {
        let text = self.value()?;
        text.parse()
            .map_err(|_| Error::Usage(format!("{}: {text} is not a number", self.name)))
    }

    fn positive_number(&mut self) -> Result<u32, Error> {
        u32::try_from(self.number()?)
            .ok()
            .filter(|number| *number > 0)
            .ok_or_else(|| Error::Usage(format!("{} is out of range", self.name)))
    }
}

/// Parses names from [`BINARIES`], which are separated by commas.
fn binary_names(text: &str) -> Result<Vec<String>, Error> {
    let names: Vec<String> = text
        .split(',')
        .filter(|name| !name.is_empty())
        .map(str::to_owned)
        .collect();
    match names.iter().find(|name| !BINARIES.contains(&name.as_str())) {
        Some(name) => Err(Error::Usage(format!(
            "--real: {name} is none of {}",
            BINARIES.join(", ")
        ))),
        None => Ok(names),
    }
}

#[cfg(test)]
mod tests;
