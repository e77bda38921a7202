//! Generator and check of the references in docs/cli.md and docs/configuration.md.
//!
//! The tests fail if a page differs from the command line's definition. With `UPDATE_DOCS=1` they rewrite it instead.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::fmt::Write as _;
use std::path::Path;

use clap::{Arg, Args, Command};

use super::help::{COMMANDS, command};
use crate::options::Nodes;

const UPDATE: &str = "UPDATE_DOCS=1 cargo test -p lockstead --bin lockstead reference";
const END: &str = "<!-- end of generated text -->\n";

/// Each block of exit codes on the page so far, and the command that has it.
type ExitCodes = HashMap<String, String>;

/// The rows that stand once on the page, for all commands that have them.
struct Common {
    /// The first is that of `--endpoints`.
    connection: Vec<String>,
    shared: Vec<String>,
}

#[test]
fn the_configuration_page_has_every_option_of_serve() {
    let program = command();
    let serve = program.find_subcommand("serve").unwrap();
    // The page gives the rule for the names of the environment variables once, so the rows leave them out.
    let shown = serve.get_arguments().filter(|option| !option.is_hide_set());
    let rows: Vec<String> = shown.map(|option| row(&format!("`--{}`", option.get_long().unwrap()), option)).collect();
    check_page("docs/configuration.md", &table(&rows));
}

#[test]
fn the_command_line_page_has_every_command_and_option() {
    let program = command();
    let connection = rows(&Nodes::augment_args(Command::new("connection")));
    let mut exit_codes = ExitCodes::new();
    let general = after_help("lockstead", &program, &mut exit_codes);
    let common = Common { shared: shared_rows(&program, &connection), connection };
    let [connection, shared] = [&common.connection, &common.shared].map(|rows| table(rows));
    let file_locks = file_endpoints(&program, &common.connection[0]);
    let mut page = format!("{general}\n## Connection options\n{connection}{file_locks}\n## Common options\n{shared}");
    for (purpose, names) in COMMANDS {
        writeln!(page, "\n## {purpose}").unwrap();
        for name in names {
            describe(&mut page, "lockstead", program.find_subcommand(name).unwrap(), &common, &mut exit_codes);
        }
    }
    check_page("docs/cli.md", &page);
}

/// A paragraph on the commands whose `--endpoints` can also be a directory, so that the option needs only one row.
fn file_endpoints(program: &Command, usual_row: &str) -> String {
    let mut commands_by_help = BTreeMap::<String, Vec<String>>::new();
    for command in program.get_subcommands().filter(|command| !command.is_hide_set()) {
        let option = command.get_arguments().find(|option| option.get_long() == Some("endpoints"));
        let help = option.and_then(Arg::get_help).map_or_default(ToString::to_string);
        let added: Vec<_> = help.split(". ").filter(|sentence| !usual_row.contains(sentence)).collect();
        if !added.is_empty() {
            commands_by_help.entry(added.join(". ")).or_default().push(format!("`{}`", command.get_name()));
        }
    }
    let mut text = String::new();
    for (help, commands) in commands_by_help {
        writeln!(text, "\nSome commands ({}) also accept a directory in `--endpoints`. {help}.", commands.join(", "))
            .unwrap();
    }
    text
}

/// The rows of the options that several commands have. Of different rows for one option, it has the most frequent.
fn shared_rows(program: &Command, connection: &[String]) -> Vec<String> {
    let (mut counts, mut commands) = (BTreeMap::<String, usize>::new(), vec![program]);
    while let Some(command) = commands.pop() {
        commands.extend(command.get_subcommands().filter(|it| !it.is_hide_set() && it.get_name() != "serve"));
        let is_optional = |row: &String| row.starts_with("| `--") && !row.contains("| required |");
        for row in rows(command).into_iter().filter(|row| is_optional(row) && !has_option(connection, row)) {
            *counts.entry(row).or_default() += 1;
        }
    }
    let mut shared: Vec<_> = counts.into_iter().filter(|(_, count)| *count > 1).collect();
    shared.sort_by_key(|(row, count)| (option_in(row).to_owned(), Reverse(*count)));
    shared.dedup_by(|later, first| option_in(&later.0) == option_in(&first.0));
    shared.into_iter().map(|(row, _)| row).collect()
}

/// Whether one of `rows` is about the same option as `row`, perhaps in other words.
fn has_option(rows: &[String], row: &str) -> bool {
    rows.iter().any(|other| option_in(other) == option_in(row))
}

/// The option that a row is about, without its value.
fn option_in(row: &str) -> &str {
    row.trim_start_matches("| `").split([' ', '`']).next().unwrap()
}

/// Compares the generated part of a page with `expected`, or rewrites it if `UPDATE_DOCS` is set.
fn check_page(name: &str, expected: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(name);
    let found = std::fs::read_to_string(&path).unwrap();
    let begin = format!("<!-- generated: {UPDATE} -->\n");
    let (before, rest) = found.split_once(begin.as_str()).expect("the page marks where generated text begins");
    let (_, after) = rest.split_once(END).expect("the page marks where generated text ends");
    let page = format!("{before}{begin}{expected}\n{END}{after}");
    if found != page {
        assert!(std::env::var_os("UPDATE_DOCS").is_some(), "{name} is out of date. Run: {UPDATE}");
        std::fs::write(path, page).unwrap();
    }
}

/// Appends a section for a command and each of its subcommands. Links replace the `common` rows.
fn describe(page: &mut String, parent: &str, command: &Command, common: &Common, exit_codes: &mut ExitCodes) {
    let name = format!("{parent} {}", command.get_name());
    let about = command.get_long_about().or(command.get_about()).map_or_default(ToString::to_string);
    writeln!(page, "\n### `{name}`\n\n{}.", about.trim_end_matches('.')).unwrap();
    let mut options = rows(command);
    if command.get_name() == "serve" {
        page.push_str("\nIts options are in [Configuration](configuration.md).\n");
        options.clear();
    }
    let mut links = Vec::new();
    if common.connection[1..].iter().all(|option| options.contains(option)) {
        links.push("[connection options](#connection-options)".to_owned());
        options.retain(|option| !has_option(&common.connection, option));
    }
    for row in options.extract_if(.., |row| common.shared.contains(row)) {
        links.push(format!("[`{}`](#common-options)", option_in(&row)));
    }
    page.push_str(&table(&options));
    if !links.is_empty() {
        let label = if options.is_empty() { "Options" } else { "Further options" };
        writeln!(page, "\n{label}: {}.", links.join(", ")).unwrap();
    }
    page.push_str(&after_help(&name, command, exit_codes));
    for subcommand in command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set()) {
        describe(page, &name, subcommand, common, exit_codes);
    }
}

/// The text after a command's options. If an earlier command has the same exit codes, a link replaces them.
fn after_help(name: &str, command: &Command, exit_codes: &mut ExitCodes) -> String {
    let text = crate::commands::man::notes_of(command);
    let (mut link, mut paragraphs) = (String::new(), Vec::new());
    for paragraph in text.split_terminator("\n\n") {
        if let Some(first) = exit_codes.get(paragraph) {
            link = format!("\nIt has the exit codes of [`{first}`](#{}).\n", first.replace(' ', "-"));
            continue;
        }
        if paragraph.starts_with("Exit codes") {
            exit_codes.insert(paragraph.to_owned(), name.to_owned());
        }
        paragraphs.push(paragraph);
    }
    if paragraphs.is_empty() { link } else { format!("{link}\n```text\n{}\n```\n", paragraphs.join("\n\n")) }
}

fn table(rows: &[String]) -> String {
    if rows.is_empty() {
        return String::new();
    }
    format!("\n| option | default | what it does |\n|---|---|---|\n{}", rows.concat())
}

fn rows(command: &Command) -> Vec<String> {
    command.get_arguments().filter(|option| !option.is_hide_set()).map(|option| row(&syntax(option), option)).collect()
}

fn row(label: &str, option: &Arg) -> String {
    let help = option.get_help().map_or_default(ToString::to_string);
    let defaults: Vec<_> = option.get_default_values().iter().map(|value| value.to_string_lossy()).collect();
    let (help, default) = match help.split_once(" [default: ") {
        Some((help, default)) => (help, default.trim_end_matches(']').to_owned()),
        None if option.is_required_set() => (help.as_str(), "required".to_owned()),
        None => (help.as_str(), defaults.join(",")),
    };
    let cells = [label, default.as_str(), help].map(|cell| cell.replace('|', "\\|").replace('\n', " "));
    format!("| {} |\n", cells.join(" | "))
}

/// The option as it is typed, with its short form and its environment variable if it has them.
fn syntax(option: &Arg) -> String {
    let mut forms = vec![match option.get_long() {
        Some(long) if option.get_action().takes_values() => format!("`--{long} {}`", placeholder(option)),
        Some(long) => format!("`--{long}`"),
        None if option.is_last_set() => format!("`-- {}`", placeholder(option)),
        None => format!("`{}`", placeholder(option)),
    }];
    forms.extend(option.get_short().map(|short| format!("`-{short}`")));
    forms.extend(option.get_env().map(|variable| format!("`${}`", variable.to_string_lossy())));
    forms.join(", ")
}

/// The values that an option allows, or else the name of its value.
fn placeholder(option: &Arg) -> String {
    let choices: Vec<String> = option.get_possible_values().iter().map(|value| value.get_name().to_owned()).collect();
    match option.get_value_names() {
        _ if !choices.is_empty() => choices.join("|"),
        Some([name, ..]) => name.to_string(),
        _ => option.get_id().as_str().to_uppercase(),
    }
}
