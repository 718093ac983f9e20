//! A changed copy of a pinned Go module. The module cache must not be changed, so the module is
//! copied. A new go.mod, which replaces the module by the copy, stands beside it.

use super::module_folder;
use crate::command;
use crate::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

pub struct ChangedModule {
    /// The folder with the copy.
    pub folder: PathBuf,
    /// The new go.mod, for the flag `-modfile`.
    pub mod_file: PathBuf,
}

impl ChangedModule {
    /// Copies `module` into the folder `work`. The module in the folder `pinning` pins its version.
    pub fn copy(pinning: &Path, module: &str, work: &Path) -> Result<ChangedModule, Error> {
        let folder = work.join("source");
        command::run(
            Command::new("cp")
                .args(["-r", "--no-preserve=mode"])
                .arg(module_folder(pinning, module)?)
                .arg(&folder),
        )?;
        let mod_file = work.join("go.mod");
        let pinned = pinning.join("go.mod");
        let mut text = fs::read_to_string(&pinned).map_err(Error::file(pinned))?;
        text.push_str(&format!("\nreplace {module} => {}\n", folder.display()));
        fs::write(&mod_file, text).map_err(Error::file(&mod_file))?;
        let sums = pinning.join("go.sum");
        fs::copy(&sums, work.join("go.sum")).map_err(Error::file(sums))?;
        Ok(ChangedModule { folder, mod_file })
    }
}

/// Deletes everything in a folder, or creates the folder.
pub fn create_empty(folder: &Path) -> Result<(), Error> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            return Err(Error::file(folder)(error));
        }
        _ => {}
    }
    fs::create_dir_all(folder).map_err(Error::file(folder))
}
