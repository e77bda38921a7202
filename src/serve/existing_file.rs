//! `--existing-cluster-file`: a record, outside the data directory, that this host has belonged to a cluster.
//!
//! The node writes a file, and does not use one up. So copying the configuration to the host again does not allow a
//! second cluster.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, absolute};

use lockstead_raft::{Replica, has_node};
use tracing::error;

use super::config::ServeOptions;
use crate::output::Failure;
use crate::system::check_can_create;

const OPTION: &str = "--existing-cluster-file";

/// Whether the option is given and its file exists.
pub(super) fn exists(options: &ServeOptions) -> Result<bool, String> {
    let Some(file) = &options.existing_cluster_file else { return Ok(false) };
    let shown = file.display();
    if absolute(file).is_ok_and(|file| absolute(&options.data_dir).is_ok_and(|dir| file.starts_with(dir))) {
        return Err(format!("{OPTION}: {shown} would be lost together with the data: put it outside --data-dir"));
    }
    match file.metadata() {
        Ok(found) if found.is_dir() => Err(format!("{OPTION}: {shown} is a directory")),
        Ok(_) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        // A member needs no answer to restart.
        Err(_) if has_node(&options.data_dir) => Ok(true),
        Err(error) => Err(format!("{OPTION}: {shown}: {error}")),
    }
}

/// Refuses a first start after which the file could not be written, because the cluster would then be unprotected.
pub(super) fn check_writable(options: &ServeOptions) -> Result<(), Failure> {
    let Some(file) = options.existing_cluster_file.as_ref().filter(|file| !file.exists()) else { return Ok(()) };
    check_can_create(file).map_err(|(dir, error)| {
        let (file, dir) = (file.display(), dir.display());
        let advice = "Let this user write to its folder. Under systemd, that also takes ReadWritePaths";
        Failure::usage(format!("{OPTION}: {file} can't be created: {dir}: {error}. {advice}"))
    })
}

/// Writes the file, unless it exists. A member runs on if that fails. This blocks the thread.
pub(super) fn write(replica: &Replica, options: &ServeOptions) {
    let Some(file) = options.existing_cluster_file.as_ref().filter(|file| !file.exists()) else { return };
    let cluster = replica.cluster_id().map_or_default(|id| id.to_string());
    let text = format!("This host has belonged to cluster {cluster}. While this file exists, it creates no other.\n");
    if let Err(error) = create(file, &text) {
        error!(
            "{OPTION}: {}: {error}. If this node loses its data, it may create a second cluster: correct that and \
             restart it, or add --existing-cluster",
            file.display()
        );
    }
}

fn create(file: &Path, text: &str) -> io::Result<()> {
    let file = absolute(file)?;
    let dir = file.parent().unwrap_or(&file);
    fs::create_dir_all(dir)?;
    let mut out = File::create_new(&file)?;
    out.write_all(text.as_bytes())?;
    out.sync_all()?;
    File::open(dir)?.sync_all()
}
