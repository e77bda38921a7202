//! The first page of the help, which groups the subcommands by purpose.

use clap::CommandFactory;

use super::args::Cli;
use crate::output::Screen;

/// The commands by purpose.
pub(super) const COMMANDS: [(&str, &[&str]); 3] = [
    (
        "Locks",
        &[
            "exec", "acquire", "renew", "release", "get", "list", "waiting", "top", "watch", "history", "check",
            "break", "pause", "resume", "sequence", "job",
        ],
    ),
    (
        "Clusters",
        &[
            "dev", "setup", "serve", "status", "member", "upgrade", "hold-off", "cert", "key", "whoami", "backup",
            "recover", "bench",
        ],
    ),
    ("This program", &["completion", "man"]),
];

/// The command line, with its help ordered.
pub(crate) fn command() -> clap::Command {
    let mut command = Cli::command();
    if let Some(screen) = Screen::of_stdout() {
        command = command.term_width(screen.width);
    }
    let commands = by_purpose(&command);
    command.help_template(format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n{commands}\nOptions:\n{{options}}{{after-help}}"
    ))
}

fn by_purpose(command: &clap::Command) -> String {
    let line = |name: &&str| {
        let about = command.find_subcommand(name).and_then(clap::Command::get_about);
        format!("  {name:<12}{}\n", about.map_or_default(ToString::to_string))
    };
    let group =
        |(purpose, names): &(&str, &[&str])| format!("\n{purpose}:\n{}", names.iter().map(line).collect::<String>());
    COMMANDS.iter().map(group).collect()
}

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
            let examples = crate::commands::man::notes_of(sub);
            let long = examples.lines().find(|line| line.starts_with("  ") && line.chars().count() > 80);
            assert_eq!(long, None, "{}", sub.get_name());
        }
    }
}
