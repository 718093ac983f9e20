//! The certificates of `--auto-tls` and `--peer-auto-tls`, in the files in which etcd keeps them.
//!
//! Invariant: if both files exist, they are complete and belong together, wherever a start was interrupted.

use super::TlsError;
use super::settings::PairPaths;
use quorate_go::url::Url;
use quorate_go::{system, time};
use quorate_node::disk::real::RealDisk;
use quorate_node::disk::{Disk, Mode, with_suffix};
use quorate_tls::FileError;
use quorate_tls::generate::{self, Generated, Validity};
use std::io;
use std::path::Path;

/// Returns the pair in `dir`. Unless both of its files exist, it is generated for the hosts of `urls`.
pub fn find_or_create(dir: &Path, urls: &[Url], years: u64) -> Result<PairPaths, TlsError> {
    if years == 0 {
        let text = "selfSignedCertValidity is invalid,it should be greater than 0";
        return Err(TlsError::Flags(text.to_owned()));
    }
    let paths = [dir.join("cert.pem"), dir.join("key.pem")];
    if paths.iter().all(|path| path.exists()) {
        return Ok(paths);
    }
    let hosts: Vec<String> = urls
        .iter()
        .filter_map(Url::host_and_port)
        .map(|(host, _)| host.to_owned())
        .collect();
    let generated = generate::self_signed(
        &hosts,
        Validity::days_from(time::now(), years.saturating_mul(365)),
    )?;
    tracing::warn!(
        "certificate-validity-bound-not-after" = time::micros(generated.not_after),
        "automatically generate certificates"
    );
    write(&RealDisk, dir, &paths, &generated).map_err(|error| FileError {
        path: dir.to_owned(),
        reason: system::text(&error),
    })?;
    tracing::info!("path" = %paths[0].display(), "created cert file");
    tracing::info!("path" = %paths[1].display(), "created key file");
    Ok(paths)
}

fn write(disk: &dyn Disk, dir: &Path, paths: &PairPaths, generated: &Generated) -> io::Result<()> {
    disk.create_dir_all(dir)?;
    let unfinished = with_suffix(&paths[0], ".tmp");
    for leftover in paths.iter().chain([&unfinished]) {
        if disk.exists(leftover)? {
            disk.remove(leftover)?;
            disk.sync_dir(dir)?;
        }
    }
    for (path, text) in [
        (&paths[1], &generated.key),
        (&unfinished, &generated.certificate),
    ] {
        let file = disk.open(path, Mode::CreateNew)?;
        file.write_all_at(text.as_bytes(), 0)?;
        file.sync_all()?;
    }
    disk.rename(&unfinished, &paths[0])?;
    disk.sync_dir(dir)
}
