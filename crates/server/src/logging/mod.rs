//! The log that operators read: one JSON object a line, in the shape of zap's.
//!
//! Keys: `level`, `ts` (UTC, microseconds), `caller`, `msg`, then the event's fields. People and
//! tests search for messages, so messages that etcd has, too, have etcd's text. Names of fields may
//! have dashes: `tracing::info!("member-id" = id, "…")`.
//!
//! Each output has a thread that writes to it ([`writer`]), so that logging never waits.

mod limiter;
mod writer;

pub(crate) use limiter::LogLimiter;

use quorate_go::time;
use std::backtrace::{Backtrace, BacktraceStatus};
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::AsFd;
use std::sync::OnceLock;
use std::time::Duration;
use tracing::field::{Field, Visit};
use tracing::span;
use tracing::{Event, Level, Metadata, Subscriber};
use writer::Writer;

/// The outputs of the process's log.
static WRITERS: OnceLock<Vec<Writer>> = OnceLock::new();

/// Waits until the log is written, but not for an output that hangs. To be called before the
/// process ends.
pub fn flush() {
    for writer in WRITERS.get().into_iter().flatten() {
        writer.flush();
    }
}

#[derive(Debug, thiserror::Error)]
pub enum LogError {
    #[error(
        "open sink {path:?}: open {path}: {}",
        quorate_go::system::text(source)
    )]
    Open { path: String, source: io::Error },
    /// `--log-format` names no format.
    #[error("unknown log format: {0}, supported values json, console")]
    Format(String),
    /// `--log-outputs` has more than `default`.
    #[error("multi logoutput for \"default\" is not supported yet")]
    MoreThanDefault,
}

/// A subscriber that writes each event as a line. Spans are not used and not kept.
pub struct Logger {
    most_verbose: Level,
    format: Format,
    outputs: Vec<File>,
}

/// How a line is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Format {
    Json,
    Console,
}

impl Format {
    /// A line of the log. `fields` is `,"name":value` for each field.
    fn line(self, level: &str, caller: &str, message: &str, fields: &str) -> String {
        let ts = time::micros(time::now());
        match self {
            Format::Json => format!(
                "{{\"level\":\"{level}\",\"ts\":\"{ts}\",\"caller\":{},\"msg\":{}{fields}}}\n",
                quote(caller),
                quote(message),
            ),
            Format::Console if fields.is_empty() => {
                format!("{ts}\t{level}\t{caller}\t{message}\n")
            }
            Format::Console => {
                format!("{ts}\t{level}\t{caller}\t{message}\t{{{}}}\n", &fields[1..])
            }
        }
    }
}

impl Logger {
    /// `format` and `outputs` as the flags have them: `outputs` is `default`, or `stderr`, `stdout`
    /// and paths with commas between them.
    pub fn new(most_verbose: Level, format: &str, outputs: &str) -> Result<Logger, LogError> {
        let format = match format {
            "json" | "" => Format::Json,
            "console" => Format::Console,
            _ => return Err(LogError::Format(format.to_owned())),
        };
        let outputs: BTreeSet<&str> = outputs.split(',').collect();
        if outputs.len() > 1 && outputs.contains("default") {
            return Err(LogError::MoreThanDefault);
        }
        let mut opened = Vec::new();
        for output in outputs {
            // Descriptors of our own: a write that waits must not keep the library's lock.
            let file = match output {
                "default" | "stderr" => io::stderr().as_fd().try_clone_to_owned().map(File::from),
                "stdout" => io::stdout().as_fd().try_clone_to_owned().map(File::from),
                "/dev/null" => continue,
                path => OpenOptions::new().create(true).append(true).open(path),
            };
            opened.push(file.map_err(|source| LogError::Open {
                path: output.to_owned(),
                source,
            })?);
        }
        Ok(Logger {
            most_verbose,
            format,
            outputs: opened,
        })
    }

    /// Makes it the process's.
    pub fn install(mut self) -> io::Result<()> {
        let outputs = std::mem::take(&mut self.outputs).into_iter();
        let writers = outputs.map(|output| Writer::start(output, self.format));
        let writers = writers.collect::<io::Result<Vec<_>>>()?;
        // Only tests install more than one logger in a process. All of them log to the first.
        if WRITERS.set(writers).is_ok() {
            let _first = tracing::subscriber::set_global_default(self);
            // By default, a panic is written to standard error, which waits for ever if nobody
            // reads it.
            std::panic::set_hook(Box::new(|panic| {
                let trace = Backtrace::capture();
                let trace = match trace.status() {
                    BacktraceStatus::Captured => trace.to_string(),
                    _ => String::new(),
                };
                tracing::error!(target: FATAL, backtrace = trace.as_str(), "{panic}");
                flush();
            }));
        }
        Ok(())
    }
}

impl Subscriber for Logger {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        // Libraries log through tracing, too; their events are not for operators.
        *metadata.level() <= self.most_verbose && metadata.target().starts_with("quorate")
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut fields = Fields::default();
        event.record(&mut fields);
        let metadata = event.metadata();
        let level = match *metadata.level() {
            Level::ERROR if metadata.target() == FATAL => "fatal",
            Level::ERROR => "error",
            Level::WARN => "warn",
            Level::INFO => "info",
            _ => "debug",
        };
        let file = metadata.file().unwrap_or("unknown");
        let file = match file.match_indices('/').nth_back(1) {
            Some((at, _)) => &file[at + 1..],
            None => file,
        };
        let caller = format!("{file}:{}", metadata.line().unwrap_or(0));
        let line = self
            .format
            .line(level, &caller, &fields.message, &fields.json);
        for writer in WRITERS.get().into_iter().flatten() {
            match level {
                "fatal" => writer.write_always(&line),
                _ => writer.write(&line),
            }
        }
    }

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

#[derive(Default)]
struct Fields {
    message: String,
    /// `,"name":value` for each.
    json: String,
}

impl Fields {
    fn add(&mut self, field: &Field, value: &str) {
        write!(self.json, ",{}:{value}", quote(field.name())).expect("a string takes everything");
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        let text = format!("{value:?}");
        if field.name() == "message" {
            self.message = text;
        } else {
            self.add(field, &quote(&text));
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "message" {
            value.clone_into(&mut self.message);
        } else if let Some(json) = value.strip_prefix(RAW) {
            self.add(field, json);
        } else {
            self.add(field, &quote(value));
        }
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field, &value.to_string());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field, &value.to_string());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field, if value { "true" } else { "false" });
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.add(field, &serde_json::json!(value).to_string());
    }
}

/// The target of events that end the process. They are logged with zap's level `fatal`.
pub const FATAL: &str = "quorate::fatal";

/// A prefix for the value of a string field that is JSON already.
const RAW: &str = "\u{1}json:";

/// The value of a field that is a list of texts.
pub fn list<T: AsRef<str>>(items: &[T]) -> String {
    let quoted: Vec<String> = items.iter().map(|item| quote(item.as_ref())).collect();
    format!("{RAW}[{}]", quoted.join(","))
}

/// The time `ago` before now, in the log's format.
pub fn time_before(ago: Duration) -> String {
    time::micros(time::now().saturating_sub(ago))
}

fn quote(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
