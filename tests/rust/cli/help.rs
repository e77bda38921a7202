//! The help on a terminal of 80 columns and 24 rows.

use crate::cli::pty::Terminal;
use crate::harness::gather::{all, client};

/// Checks the help of a command and of its subcommands, and returns their number.
fn check(command: &str) -> usize {
    let terminal = Terminal::at(&[]);
    let (short, long) = (terminal.fits(&format!("{command} -h"), 0), terminal.fits(&format!("{command} --help"), 0));
    assert!(short.lines().count() < 24, "{short}");
    let options = long.lines().filter_map(|line| line.strip_prefix("      --")?.split([' ', '[']).next());
    for option in options {
        assert!(short.contains(&format!("--{option}")), "--{option} is missing:\n{short}");
    }
    let commands = long.split_once("<COMMAND>\n").and_then(|(_, rest)| rest.split("\nOptions:").next());
    let names = commands.unwrap_or_default().lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    let names = names.filter(|name| !name.is_empty() && *name != "help");
    let subcommands = names.map(|name| format!("{command} {name}")).map(|command| client(move || check(&command)));
    1 + all(subcommands.collect()).into_iter().sum::<usize>()
}

#[test]
fn every_help_fits_the_width_and_the_short_one_fits_the_screen() {
    assert!(check("") > 50);
}

#[test]
fn a_wide_terminal_gets_long_lines_and_a_subcommand_shows_its_exit_codes() {
    let help = Terminal::at(&[]).of_width(140).fits("member add --help", 0);
    assert!(help.lines().any(|line| line.len() > 100) && help.contains("Exit codes:"), "{help}");
}

#[test]
fn a_command_of_another_tool_gets_a_suggestion() {
    for (line, suggestion) in [
        ("lock L", "`lockstead acquire`"),
        ("unlock L", "`lockstead release`"),
        ("run L -- true", "`lockstead exec`"),
        ("job run L", "`lockstead exec --schedule`"),
        ("exce", "'exec'"),
    ] {
        let shown = Terminal::at(&[]).fits(line, 2);
        assert!(shown.contains(suggestion) && !shown.contains("exec-"), "{shown}");
    }
}

#[test]
fn the_help_of_exec_begins_with_examples_and_groups_its_options() {
    let help = Terminal::at(&[]).fits("exec --help", 0);
    let parts = ["Examples:", "Usage:", "Options:", "Schedules:", "      --zone", "Cluster:", "Exit codes"];
    assert!(parts.map(|part| help.find(&format!("\n{part}")).expect(part)).is_sorted(), "{help}");
}
