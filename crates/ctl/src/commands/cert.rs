//! `cert …`: creates the certificates of a cluster with mutual TLS. No server is asked.
//!
//! Invariants:
//! - No file is overwritten, and a command that fails leaves none of its files behind.
//! - From its creation on, only its owner can read a key.

use super::only_argument;
use clap::Command;
use quorate_cli::exit::Exit;
use quorate_cli::streams::write_out;
use quorate_cli::{Invocation, flags};
use quorate_go::{system, time};
use quorate_tls::FileContent;
use quorate_tls::generate::{self, Authority, Generated, Validity};
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// The CA's files are called so.
const CA: &str = "ca";

/// The longest common name (RFC 5280).
const NAME_CHARS_MAX: usize = 64;

/// Every member's certificate has these hosts, so that tools on its own machine can reach it.
const OWN_MACHINE: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

pub fn command() -> Command {
    let create = |name, usage, about, days| {
        flags::command(name, usage, about).args([
            flags::text(
                "dir",
                "certs",
                "directory of the CA's files and of the new ones",
            ),
            flags::uint("days", days, "days for which the certificate is valid"),
        ])
    };
    let hosts =
        "host names and IP addresses of the member's URLs; localhost, 127.0.0.1 and ::1 are added";
    flags::command("cert", "cert <subcommand>", "Create certificates for TLS").subcommands([
        create(
            "create-ca",
            "create-ca",
            "Create a CA: ca.crt and ca.key",
            "3650",
        ),
        create(
            "create-client",
            "create-client <name>",
            "Create a client's certificate: <name>.crt and <name>.key",
            "365",
        ),
        create(
            "create-member",
            "create-member <name>",
            "Create a member's certificate for both of its ports: <name>.crt and <name>.key",
            "365",
        )
        .arg(flags::texts("hosts", "", hosts)),
    ])
}

pub fn run(command: &str, invocation: &Invocation) -> Result<(), Exit> {
    let flags = &invocation.flags;
    let dir = PathBuf::from(flags.text("dir"));
    let validity = match flags.uint("days") {
        0 => return Err(Exit::bad_arguments("--days must be at least 1")),
        days => Validity::days_from(time::now(), days),
    };
    let name = || {
        only_argument(
            invocation,
            format_args!("cert {command} command needs 1 argument, the name"),
        )
    };
    let report = match command {
        "create-ca" if flags.arguments().is_empty() => create_ca(&dir, validity),
        "create-ca" => Err(Exit::bad_arguments(
            "cert create-ca command takes no argument",
        )),
        "create-client" => create_signed(&dir, &name()?, &[], validity),
        _ => {
            let mut hosts = flags.texts("hosts");
            hosts.retain(|host| !OWN_MACHINE.contains(&host.as_str()));
            hosts.extend(OWN_MACHINE.map(str::to_owned));
            create_signed(&dir, &name()?, &hosts, validity)
        }
    };
    write_out(report?.as_bytes())
}

fn create_ca(dir: &Path, validity: Validity) -> Result<String, Exit> {
    // While a CA is replaced, the old and the new one are in use, and their names tell them apart.
    let name = format!("quorate CA {:08x}", fastrand::u32(..));
    let generated = generate::ca(&name, validity).map_err(Exit::error)?;
    fs::create_dir_all(dir).map_err(|error| failed(dir, &error))?;
    Ok(write_pair(dir, CA, &generated)? + "\n")
}

fn create_signed(
    dir: &Path,
    name: &str,
    hosts: &[String],
    validity: Validity,
) -> Result<String, Exit> {
    if !(1..=NAME_CHARS_MAX).contains(&name.chars().count())
        || name.contains(|c: char| c == '/' || c.is_control())
    {
        return Err(Exit::bad_arguments(format_args!(
            "the name must have 1 to {NAME_CHARS_MAX} printable characters and no slash: {name:?}"
        )));
    }
    let [certificate, key] = paths(dir, CA).map(|path| {
        FileContent::read(&path)
            .map_err(|error| Exit::error(format_args!("{error} (`cert create-ca` creates a CA)")))
    });
    let authority = Authority::parse(&certificate?, &key?).map_err(Exit::error)?;
    let generated = authority
        .issue(name, hosts, validity)
        .map_err(Exit::error)?;
    let created = write_pair(dir, name, &generated)?;
    Ok(match hosts {
        [] => format!("{created}\n"),
        _ => format!("{created} for {}\n", hosts.join(", ")),
    })
}

/// The paths of a certificate and of its key.
fn paths(dir: &Path, name: &str) -> [PathBuf; 2] {
    ["crt", "key"].map(|suffix| dir.join(format!("{name}.{suffix}")))
}

/// Writes both files or neither, and returns what to tell the user.
fn write_pair(dir: &Path, name: &str, generated: &Generated) -> Result<String, Exit> {
    let [certificate, key] = paths(dir, name);
    let mut created = Vec::new();
    for (path, text, mode) in [
        (&certificate, &generated.certificate, 0o644),
        (&key, &generated.key, 0o600),
    ] {
        let opened = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(mode)
            .open(path);
        let written = opened.and_then(|mut file| {
            created.push(path);
            file.write_all(text.as_bytes())?;
            file.sync_all()
        });
        if let Err(error) = written {
            for path in created {
                fs::remove_file(path).map_err(|error| failed(path, &error))?;
            }
            return Err(failed(path, &error));
        }
    }
    let (certificate, key, end) = (
        certificate.display(),
        key.display(),
        time::seconds(generated.not_after),
    );
    Ok(format!(
        "Created {certificate} and {key}, valid until {end}"
    ))
}

fn failed(path: &Path, error: &io::Error) -> Exit {
    let reason = match error.kind() {
        io::ErrorKind::AlreadyExists => {
            "file exists and is not overwritten; move it away first".to_owned()
        }
        _ => system::text(error),
    };
    Exit::error(format_args!("{}: {reason}", path.display()))
}

#[cfg(test)]
mod tests;
