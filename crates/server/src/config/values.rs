//! The types of flags. Errors have the texts of Go's flag package, or of etcd for etcd's own types.

use super::urls;
use quorate_go::duration;
use quorate_go::number::{self, NumberError};
use quorate_go::url::Url;
use std::path::PathBuf;
use std::time::Duration;
use tracing::Level;

/// A type that a flag can have.
pub trait Value: Sized {
    /// What `--help` shows after the flag's name.
    const TAKES: &'static str = " TEXT";

    /// Reads a value, or says what is wrong with it.
    fn parse(text: &str) -> Result<Self, String>;
}

impl Value for bool {
    const TAKES: &'static str = "[=true|false]";

    fn parse(text: &str) -> Result<Self, String> {
        number::parse_bool(text).map_err(in_flag_words)
    }
}

impl Value for i64 {
    const TAKES: &'static str = " NUMBER";

    fn parse(text: &str) -> Result<Self, String> {
        number::parse_i64(text, 0).map_err(in_flag_words)
    }
}

impl Value for u64 {
    const TAKES: &'static str = " NUMBER";

    fn parse(text: &str) -> Result<Self, String> {
        let number = number::parse_u64(text, 0).map_err(in_flag_words)?;
        // Half of the range is as good as no limit, and sums with it do not overflow.
        Ok(number.min(u64::MAX / 2))
    }
}

impl Value for usize {
    const TAKES: &'static str = " NUMBER";

    fn parse(text: &str) -> Result<Self, String> {
        u64::parse(text).map(|number| number as usize)
    }
}

impl Value for u32 {
    const TAKES: &'static str = " NUMBER";

    fn parse(text: &str) -> Result<Self, String> {
        number::parse_u32(text, 0).map_err(|error| error.to_string())
    }
}

/// The texts of Go's flag package, which are shorter than those of strconv.
fn in_flag_words(error: NumberError) -> String {
    match error.is_out_of_range() {
        true => "value out of range".to_owned(),
        false => "parse error".to_owned(),
    }
}

/// The value of a flag that takes a time as a number of milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Millis(pub u64);

impl Value for Millis {
    const TAKES: &'static str = " NUMBER";

    fn parse(text: &str) -> Result<Self, String> {
        u64::parse(text).map(Millis)
    }
}

impl From<Millis> for Duration {
    fn from(millis: Millis) -> Duration {
        Duration::from_millis(millis.0)
    }
}

/// A duration as Go writes it. etcd takes negative ones, too, with the effect of zero.
impl Value for Duration {
    const TAKES: &'static str = " DURATION";

    fn parse(text: &str) -> Result<Self, String> {
        duration::parse(text).map_err(|_| "parse error".to_owned())
    }
}

impl Value for String {
    fn parse(text: &str) -> Result<Self, String> {
        Ok(text.to_owned())
    }
}

impl Value for Vec<String> {
    const TAKES: &'static str = " NAME,...";

    fn parse(text: &str) -> Result<Self, String> {
        let names = text.split(',').filter(|_| !text.is_empty());
        Ok(names.map(str::to_owned).collect())
    }
}

impl Value for PathBuf {
    fn parse(text: &str) -> Result<Self, String> {
        Ok(PathBuf::from(text))
    }
}

impl Value for Option<PathBuf> {
    fn parse(text: &str) -> Result<Self, String> {
        Ok(Some(PathBuf::from(text)).filter(|_| !text.is_empty()))
    }
}

impl Value for Vec<Url> {
    const TAKES: &'static str = " URL,...";

    fn parse(text: &str) -> Result<Self, String> {
        urls::parse(text)
    }
}

/// The origins of web pages (URLs with commas between them), or `*` for all.
#[derive(Clone, Debug)]
pub struct Origins(pub String);

impl Value for Origins {
    const TAKES: &'static str = " URL,...";

    fn parse(text: &str) -> Result<Self, String> {
        urls::check_origins(text)?;
        Ok(Origins(text.to_owned()))
    }
}

/// A level of zap. The levels above `error` are those of events that end the process.
impl Value for Level {
    fn parse(text: &str) -> Result<Self, String> {
        match text {
            "debug" | "DEBUG" => Ok(Level::DEBUG),
            "info" | "INFO" | "" => Ok(Level::INFO),
            "warn" | "WARN" => Ok(Level::WARN),
            "error" | "ERROR" | "dpanic" | "DPANIC" | "panic" | "PANIC" | "fatal" | "FATAL" => {
                Ok(Level::ERROR)
            }
            _ => Err(format!("unrecognized level: {text:?}")),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterState {
    New,
    Existing,
}

impl ClusterState {
    pub fn name(self) -> &'static str {
        match self {
            ClusterState::New => "new",
            ClusterState::Existing => "existing",
        }
    }
}

impl Value for ClusterState {
    fn parse(text: &str) -> Result<Self, String> {
        match text {
            "new" => Ok(ClusterState::New),
            "existing" => Ok(ClusterState::Existing),
            _ => Err("invalid value".to_owned()),
        }
    }
}

/// What a member does when discovery fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fallback {
    Exit,
    /// etcd knows this value and refuses it, since it has no proxy any more.
    Proxy,
}

impl Value for Fallback {
    fn parse(text: &str) -> Result<Self, String> {
        match text {
            "exit" => Ok(Fallback::Exit),
            "proxy" => Ok(Fallback::Proxy),
            _ => Err("invalid value".to_owned()),
        }
    }
}

/// Stages of the removal of the v2 API, which etcd checks and does not use.
#[derive(Clone, Copy, Debug)]
pub struct V2Stages;

impl Value for V2Stages {
    fn parse(text: &str) -> Result<Self, String> {
        for stage in text.split(',') {
            match stage {
                "write-only" | "write-only-skip-check" | "write-only-drop-data" | "gone" => {}
                _ => return Err(format!("invalid value {stage:?}")),
            }
        }
        Ok(V2Stages)
    }
}
