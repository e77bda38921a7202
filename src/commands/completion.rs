//! `lockstead completion`: completion scripts for shells.

use clap::{Args, ValueEnum};
use clap_complete::Shell as Generated;

use crate::output::stdout::print_line;
use crate::output::{Exit, Failure};

pub(crate) const AFTER_HELP: &str = "Examples:
  source <(lockstead completion bash)
  mkdir -p ~/.config/fish/completions
  lockstead completion fish > ~/.config/fish/completions/lockstead.fish";

#[derive(Args, Clone, Debug)]
pub(crate) struct CompletionArgs {
    /// The shell.
    shell: Shell,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Shell {
    Bash,
    Zsh,
    Fish,
}

/// Prints what a shell has to know to complete commands and options.
pub(crate) fn run(args: &CompletionArgs, program: &clap::Command) -> Result<Exit, Failure> {
    let shell = match args.shell {
        Shell::Bash => Generated::Bash,
        Shell::Zsh => Generated::Zsh,
        Shell::Fish => Generated::Fish,
    };
    let mut script = Vec::new();
    let shown = program.get_subcommands().filter(|sub| !sub.is_hide_set());
    let mut command = clap::Command::new("lockstead").subcommands(shown.cloned());
    clap_complete::generate(shell, &mut command, "lockstead", &mut script);
    print_line(&script).map_err(|error| Failure::new(Exit::Internal, error))?;
    Ok(Exit::Done)
}
