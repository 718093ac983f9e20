//! The binaries that a suite runs: etcd's, which are built from the pinned modules, and quorate's.

use super::arguments::{Arguments, BINARIES, Release};
use super::build_once::build_once;
use super::{failpoints, module, work};
use crate::command;
use crate::error::Error;
use sha2::{Digest, Sha256};
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

pub struct Binaries {
    /// The folder in which the suite finds `etcd`, `etcdctl` and `etcdutl`. They are links.
    pub folder: PathBuf,
    /// The folder with etcd's own etcd, etcdctl, etcdutl and bbolt.
    pub real: PathBuf,
    /// etcd 3.6.
    pub etcd_3_6: PathBuf,
    /// The server of [`Arguments::last_release`].
    pub last_release: Option<PathBuf>,
    /// The server of [`Arguments::from`].
    pub earlier: Option<PathBuf>,
}

impl Binaries {
    /// Builds the binaries that are missing, and creates the links for the suite.
    pub fn prepare(arguments: &Arguments) -> Result<Binaries, Error> {
        let names = ["etcd", "etcdctl", "etcdutl", "bbolt", "gofail"];
        let real = build_real(&module(), &names)?;
        let real_3_6 = build_real(&module().join("last"), &["etcd", "gofail"])?;
        let real_server = |release| match (release, arguments.failpoints) {
            (Release::V3_7, false) => Ok(real.join("etcd")),
            (Release::V3_7, true) => failpoints::build_real(&module(), &real),
            (Release::V3_6, false) => Ok(real_3_6.join("etcd")),
            (Release::V3_6, true) => failpoints::build_real(&module().join("last"), &real_3_6),
        };
        let folder = work().join("bin").join(arguments.suite.name());
        fs::create_dir_all(&folder).map_err(Error::file(&folder))?;
        for name in BINARIES {
            let is_real = arguments.real.iter().any(|real| real == name);
            let target = match (name, is_real) {
                ("etcd", true) => real_server(Release::V3_7)?,
                (_, true) => real.join(name),
                (_, false) => quorate_binary(name, arguments)?,
            };
            if !target.is_file() {
                return Err(Error::Failed(format!(
                    "{} does not exist",
                    target.display()
                )));
            }
            link(&target, &folder.join(name))?;
        }
        Ok(Binaries {
            folder,
            last_release: arguments.last_release.map(real_server).transpose()?,
            etcd_3_6: real_3_6.join("etcd"),
            earlier: arguments.from.as_deref().map(build_commit).transpose()?,
            real,
        })
    }
}

/// Quorate's binary that takes the place of etcd's binary `name`. It is built if necessary.
fn quorate_binary(name: &str, arguments: &Arguments) -> Result<PathBuf, Error> {
    let package = match name {
        "etcd" => "quorate",
        "etcdctl" => "quoratectl",
        _ => "quorateutl",
    };
    if let Some(folder) = &arguments.binaries {
        return Ok(folder.join(package));
    }
    if name == "etcd" && arguments.failpoints {
        return failpoints::build_quorate();
    }
    command::run(
        command::cargo()
            .args(["build", "--release", "--package", package])
            .current_dir(crate::root()),
    )?;
    Ok(cargo_target().join("release").join(package))
}

/// Builds the server of a commit, once.
fn build_commit(name: &str) -> Result<PathBuf, Error> {
    let git = |arguments: &[&str]| {
        let mut git = Command::new("git");
        git.args(arguments).current_dir(crate::root());
        git
    };
    let hash = command::output(&mut git(&[
        "rev-parse",
        "--verify",
        &format!("{name}^{{commit}}"),
    ]))?;
    let folder = work().join("commits").join(&hash);
    build_once(&folder, |unfinished| {
        let source = unfinished.join("source");
        command::run(git(&["clone", "--quiet", "--shared", "--no-checkout", "."]).arg(&source))?;
        command::run(git(&["checkout", "--quiet", "--detach", &hash]).current_dir(&source))?;
        let build = [
            "build",
            "--quiet",
            "--package",
            "quorate",
            "--target-dir",
            "target",
        ];
        command::run(command::cargo().args(build).current_dir(&source))?;
        let server = source.join("target/debug/quorate");
        fs::rename(&server, unfinished.join("quorate")).map_err(Error::file(&server))?;
        fs::remove_dir_all(&source).map_err(Error::file(&source))
    })?;
    Ok(folder.join("quorate"))
}

/// Cargo's target directory.
pub fn cargo_target() -> PathBuf {
    let target = std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into());
    crate::root().join(target)
}

/// Builds the tools of a Go module once for each content of go.mod and go.sum, and returns their
/// folder. `names` are the binaries that it must have.
fn build_real(module: &Path, names: &[&str]) -> Result<PathBuf, Error> {
    let mut hash = Sha256::new();
    for file in ["go.mod", "go.sum"] {
        let path = module.join(file);
        hash.update(fs::read(&path).map_err(Error::file(&path))?);
    }
    let mut key = String::new();
    for byte in &hash.finalize()[..8] {
        write!(key, "{byte:02x}").expect("writing to a String cannot fail");
    }
    let folder = work().join("real").join(&key);
    build_once(&folder, |unfinished| {
        eprintln!("building etcd's binaries from {} ...", module.display());
        command::run(
            Command::new("go")
                .args(["install", "tool"])
                .env("GOBIN", unfinished)
                .env("CGO_ENABLED", "0")
                .current_dir(module),
        )?;
        // Go names a binary after its package's folder, which is `server` in etcd's repository.
        let server = unfinished.join("server");
        fs::rename(&server, unfinished.join("etcd")).map_err(Error::file(&server))?;
        for name in names {
            let binary = unfinished.join(name);
            fs::metadata(&binary).map_err(Error::file(&binary))?;
        }
        Ok(())
    })?;
    Ok(folder)
}

/// Creates or replaces the link `name`. It always exists, even if several runs replace it at once.
fn link(target: &Path, name: &Path) -> Result<(), Error> {
    let new = name.with_extension(std::process::id().to_string());
    std::os::unix::fs::symlink(target, &new).map_err(Error::file(&new))?;
    fs::rename(&new, name).map_err(Error::file(name))
}
