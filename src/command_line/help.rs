//! Help that is ordered by what somebody wants to do, completions for shells, and manual pages.

use clap::CommandFactory;
use clap_complete::Shell as Generated;

use crate::command_line::args::{Cli, CompletionArgs, ManArgs, Shell};
use crate::output::exit::{Exit, Failure};
use crate::output::text::print_line;

/// The commands by purpose.
const COMMANDS: [(&str, &[&str]); 3] = [
    ("Locks", &["exec", "acquire", "renew", "release", "get", "list", "waiting", "watch", "history", "break", "job"]),
    (
        "Clusters",
        &["dev", "serve", "status", "member", "upgrade", "hold-off", "cert", "key", "backup", "recover", "bench"],
    ),
    ("This program", &["completion", "man"]),
];

/// The command line, with its help ordered.
pub(crate) fn command() -> clap::Command {
    let command = Cli::command();
    let commands = by_purpose(&command);
    command.help_template(format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n{commands}\nOptions:\n{{options}}{{after-help}}"
    ))
}

fn by_purpose(command: &clap::Command) -> String {
    let line = |name: &&str| {
        let about = command.find_subcommand(name).and_then(clap::Command::get_about);
        format!("  {name:<12}{}\n", about.map(ToString::to_string).unwrap_or_default())
    };
    let group =
        |(purpose, names): &(&str, &[&str])| format!("\n{purpose}:\n{}", names.iter().map(line).collect::<String>());
    COMMANDS.iter().map(group).collect()
}

/// Prints what a shell has to know to complete commands and options.
pub(crate) fn complete(args: &CompletionArgs) -> Result<Exit, Failure> {
    let shell = match args.shell {
        Shell::Bash => Generated::Bash,
        Shell::Zsh => Generated::Zsh,
        Shell::Fish => Generated::Fish,
    };
    let (all, mut script) = (command(), Vec::new());
    let shown = all.get_subcommands().filter(|sub| !sub.is_hide_set());
    let mut command = clap::Command::new("lockstead").subcommands(shown.cloned());
    clap_complete::generate(shell, &mut command, "lockstead", &mut script);
    print_line(&script).map_err(|error| Failure::new(Exit::Internal, error))?;
    Ok(Exit::Done)
}

/// Writes a manual page for each command.
pub(crate) fn write_manual(args: &ManArgs) -> Result<Exit, Failure> {
    let written = std::fs::create_dir_all(&args.dir).and_then(|()| clap_mangen::generate_to(Cli::command(), &args.dir));
    written.map_err(|error| Failure::usage(format!("{}: {error}", args.dir.display())))?;
    Ok(Exit::Done)
}

#[cfg(test)]
mod reference;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_has_its_purpose() {
        let command = Cli::command();
        let shown = command.get_subcommands().filter(|sub| !sub.is_hide_set());
        let mut there: Vec<&str> = shown.map(clap::Command::get_name).collect();
        let mut listed: Vec<&str> = COMMANDS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        there.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, there);
    }

    #[test]
    fn what_is_to_be_pasted_is_not_broken_on_a_terminal_of_eighty_columns() {
        for sub in command().get_subcommands() {
            let examples = sub.get_after_help().map(ToString::to_string).unwrap_or_default();
            let long = examples.lines().find(|line| line.starts_with("  ") && line.chars().count() > 80);
            assert_eq!(long, None, "{}", sub.get_name());
        }
    }
}
