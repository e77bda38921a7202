//! `lockstead man`: manual pages.

use std::path::PathBuf;

use clap::Args;

use crate::output::{Exit, Failure};

#[derive(Args, Clone, Debug)]
pub(crate) struct ManArgs {
    /// The directory for the pages, as in /usr/local/share/man/man1.
    dir: PathBuf,
}

/// Writes a manual page for each command.
pub(crate) fn run(args: &ManArgs, program: clap::Command) -> Result<Exit, Failure> {
    let written = std::fs::create_dir_all(&args.dir).and_then(|()| clap_mangen::generate_to(program, &args.dir));
    written.map_err(|error| Failure::usage(format!("{}: {error}", args.dir.display())))?;
    Ok(Exit::Done)
}
