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
    let program = program.mut_subcommand("exec", |exec| exec.clone().after_help(notes_of(&exec)));
    let written = std::fs::create_dir_all(&args.dir).and_then(|()| clap_mangen::generate_to(program, &args.dir));
    written.map_err(|error| Failure::usage(format!("{}: {error}", args.dir.display())))?;
    Ok(Exit::Done)
}

/// The text after a command's options in a manual. It ends with the examples, also if `--help` begins with them.
pub(crate) fn notes_of(command: &clap::Command) -> String {
    let parts = command.get_after_help().into_iter().chain(command.get_before_help());
    parts.map(ToString::to_string).collect::<Vec<_>>().join("\n\n")
}
