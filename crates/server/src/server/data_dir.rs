//! Checks the data directory at the start: what is in it, and whether files can be made there. The
//! errors have etcd's texts.

use quorate_go::system;
use quorate_node::disk::Disk;
use quorate_node::disk::real::RealDisk;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// A file that is created and removed again, to check that the directory can be written.
const PROBE: &str = ".touch";

#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    #[error("readdirent {path}: {why}")]
    List { path: String, why: String },
    /// The directory could not be created, or no file can be created in it.
    #[error("cannot access data directory: {action} {path}: {why}")]
    Access {
        /// The system call that failed.
        action: &'static str,
        path: String,
        why: String,
    },
}

/// Logs what the directory holds, if it exists, and warns of files that do not belong there.
pub fn log_content(dir: &Path) -> Result<(), DataDirError> {
    let failed = |error: io::Error| DataDirError::List {
        path: dir.display().to_string(),
        why: system::text(&error),
    };
    let entries = match fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(failed(error)),
    };
    for entry in entries {
        let name = entry.map_err(failed)?.file_name();
        if name == "member" {
            tracing::info!(
                "data-dir" = %dir.display(),
                "dir-type" = "member",
                "server has already been initialized"
            );
        } else if name != "fixtures" {
            // That directory has generated certificates.
            tracing::warn!(
                "filename" = %name.display(),
                "data-dir" = %dir.display(),
                "found invalid file under data directory"
            );
        }
    }
    Ok(())
}

/// Creates the directory if it does not exist, and checks that files can be created in it.
pub fn prepare(dir: &Path) -> Result<(), DataDirError> {
    let denied = |action, path: &Path, error: &io::Error| DataDirError::Access {
        action,
        path: path.display().to_string(),
        why: system::text(error),
    };
    match fs::metadata(dir) {
        Ok(found) => {
            let mode = found.permissions().mode() & 0o777;
            if mode & 0o077 != 0 || mode & 0o700 != 0o700 {
                let error = format!(
                    "directory \"{}\" exist, but the permission is \"d{}\". The recommended \
                     permission is \"-rwx------\" to prevent possible unprivileged access to the data",
                    dir.display(),
                    spell_mode(mode)
                );
                tracing::warn!("error" = error.as_str(), "check file permission");
            }
        }
        Err(error) if error.kind() == ErrorKind::NotFound => {
            // This also syncs the parent directories: a log in a directory that is lost is lost,
            // too.
            RealDisk
                .create_dir_all(dir)
                .map_err(|error| denied("mkdir", dir, &error))?;
        }
        Err(error) => return Err(denied("stat", dir, &error)),
    }
    let probe = dir.join(PROBE);
    fs::write(&probe, b"").map_err(|error| denied("open", &probe, &error))?;
    fs::remove_file(&probe).map_err(|error| denied("remove", &probe, &error))
}

/// The permissions as `ls` prints them.
fn spell_mode(mode: u32) -> String {
    (0..9)
        .map(|bit| {
            if mode & (0o400 >> bit) != 0 {
                ['r', 'w', 'x'][bit % 3]
            } else {
                '-'
            }
        })
        .collect()
}

#[cfg(test)]
mod tests;
