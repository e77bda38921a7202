//! The end of a run whose command line asks for help, or is wrong.

use std::env;
use std::ffi::OsString;
use std::io::{self, Write as _};

use clap::Error;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use lockstead_client::api::without_jwts;

use super::help;
use super::summary::summary;
use crate::options::schedule::PUT_IN_QUOTES;
use crate::output::{Exit, Screen};

/// The layout of the short help on a pipe.
const PIPE: Screen = Screen { width: 80, has_colour: false };

/// Commands of other tools that people try: the command that they follow, their names, and what to use instead.
const SUGGESTIONS: [(&str, &[&str], &str); 16] = [
    (
        "lockstead",
        &["lock", "take", "trylock"],
        "`lockstead acquire` takes a lock, and `lockstead exec` runs a command under one",
    ),
    (
        "lockstead",
        &["unlock", "free"],
        "`lockstead release` releases your lock, and `lockstead break` ends somebody else's",
    ),
    ("lockstead", &["run", "with"], "`lockstead exec` runs a command under a lock, and `lockstead serve` runs a node"),
    ("lockstead", &["force-unlock", "kill", "delete", "rm"], "`lockstead break` ends somebody else's hold"),
    ("lockstead", &["extend", "refresh", "keepalive"], "`lockstead renew` extends a hold"),
    ("lockstead", &["ls", "ps", "locks"], "`lockstead list` lists the locks that are held"),
    ("lockstead", &["show", "info", "inspect"], "`lockstead get` shows a lock, and `lockstead status` the cluster"),
    ("lockstead", &["start", "server"], "`lockstead serve` runs a node, and `lockstead dev` a cluster to try out"),
    ("lockstead", &["version"], "`lockstead --version` prints the version"),
    ("lockstead job", &["run", "add", "create", "new"], "`lockstead exec --schedule` creates and runs a job"),
    ("lockstead job", &["delete", "remove", "rm"], "`lockstead job forget` deletes a job's record"),
    ("lockstead job", &["get", "status"], "`lockstead job show` shows a job"),
    ("lockstead key", &["add", "create"], "`lockstead key new` creates an API key"),
    ("lockstead key", &["delete", "remove", "rm"], "`lockstead key revoke` revokes an API key"),
    ("lockstead member", &["delete", "rm"], "`lockstead member remove` removes a node"),
    ("lockstead backup", &["restore"], "`lockstead serve --restore` creates a cluster from a backup"),
];

const HOW_TO_BREAK: &str = "`lockstead get NAME` shows the holder's fence, and `lockstead break NAME --fence N --reason \
                            TEXT` ends that hold without its token";

/// Prints the help or the mistake that clap has found in `words`, and exits.
pub(super) fn exit_with(error: Error, words: &[OsString]) -> ! {
    if error.kind() == ErrorKind::DisplayVersion {
        error.exit();
    }
    let mut program = help::command();
    program.build();
    let (mut path, mut command) = ("lockstead".to_owned(), program);
    for word in words.iter().skip(1) {
        let Some(subcommand) = command.find_subcommand(word).cloned() else { break };
        (path, command) = (format!("{path} {}", subcommand.get_name()), subcommand);
    }
    let is_mistake = error.use_stderr();
    let screen = if is_mistake { Screen::of_stderr() } else { Screen::of_stdout() };
    let text = match error.kind() {
        ErrorKind::DisplayHelp if !asks_for_summary(words) => rendered(&error, screen),
        ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            summary(screen.unwrap_or(PIPE), &path, &mut command) + "\n"
        }
        ErrorKind::InvalidSubcommand => rendered(&with_suggestion(error, &path), screen),
        ErrorKind::UnknownArgument | ErrorKind::MissingRequiredArgument => rendered(&with_tip(error, &path), screen),
        _ => rendered(&with_variable(error), screen),
    };
    // The exit code is the same if nobody reads the text, as in `lockstead --help | head -1`.
    if is_mistake {
        let _unread = io::stderr().write_all(text.as_bytes());
        Exit::Usage.now();
    }
    let _unread = io::stdout().write_all(text.as_bytes());
    Exit::Done.now()
}

fn asks_for_summary(words: &[OsString]) -> bool {
    words.iter().find(|word| *word == "-h" || *word == "--help").is_some_and(|word| word == "-h")
}

/// clap wraps only the descriptions in a help page, and neither its usage line nor an error.
fn rendered(error: &Error, screen: Option<Screen>) -> String {
    let text = error.render();
    let text = if screen.is_some_and(|screen| screen.has_colour) { text.ansi().to_string() } else { text.to_string() };
    // The help shows the values of variables too.
    let text = without_jwts(&text).into_owned();
    let text = if error.kind() == ErrorKind::ValueValidation { with_plain_range(&text).unwrap_or(text) } else { text };
    screen.map(|screen| screen.wrap(&text)).unwrap_or(text)
}

/// Rewrites clap's "8 is not in 1..=7", which is Rust's syntax.
fn with_plain_range(text: &str) -> Option<String> {
    let (before, range) = text.rsplit_once(" is not in ")?;
    let (min, rest) = range.split_once("..")?;
    let (max, after) = rest.split_once('\n')?;
    let allowed = match max.strip_prefix('=') {
        Some(max) => format!("{min} to {max}"),
        None if max.parse() == Ok(u64::MAX) => format!("{min} or more"),
        None => format!("{min} to {}", max.parse::<u64>().ok()?.checked_sub(1)?),
    };
    Some(format!("{before} is out of range; allowed: {allowed}\n{after}"))
}

/// Replaces clap's suggestion, which goes by spelling, if the unknown command has a known meaning.
fn with_suggestion(mut error: Error, path: &str) -> Error {
    let given = error.get(ContextKind::InvalidSubcommand).map_or_default(ToString::to_string).to_lowercase();
    let known = SUGGESTIONS.iter().find(|(parent, names, _)| *parent == path && names.contains(&given.as_str()));
    if let Some(ContextValue::Strings(mut similar)) = error.remove(ContextKind::SuggestedSubcommand) {
        // clap also suggests the hidden parts of `exec`.
        similar.retain(|name| !name.starts_with("exec-"));
        if known.is_none() && !similar.is_empty() {
            error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(similar));
        }
    }
    if let Some((_, _, suggestion)) = known {
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![(*suggestion).into()]));
    }
    error
}

/// Replaces clap's tips if an unknown or missing argument shows what the user wants.
fn with_tip(mut error: Error, path: &str) -> Error {
    let argument = error.get(ContextKind::InvalidArg).map_or_default(ToString::to_string);
    let is_extra_word = error.kind() == ErrorKind::UnknownArgument && !argument.starts_with('-');
    let tip = match (path.trim_start_matches("lockstead "), argument.as_str()) {
        ("release" | "break" | "acquire", "--force" | "-f" | "--steal")
        | ("exec", "--force" | "--steal")
        | ("release", "--fence" | "--reason" | "--holder-is-dead") => HOW_TO_BREAK,
        ("break", _) if is_extra_word || argument.contains("--fence <") => HOW_TO_BREAK,
        ("release" | "renew", _) if is_extra_word => "give one lock, and its token in LOCKSTEAD_TOKEN or --token",
        ("job next", _) if is_extra_word => PUT_IN_QUOTES,
        _ => return error,
    };
    error.remove(ContextKind::SuggestedArg);
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    error
}

/// Adds the variable's name to an error. clap names only the option, even if the wrong value came from a variable.
fn with_variable(mut error: Error) -> Error {
    let shown = error.get(ContextKind::InvalidArg).map_or_default(ToString::to_string);
    let option = shown.split([' ', '[', '=']).next().unwrap_or_default();
    let variable = format!("LOCKSTEAD_{}", option.trim_start_matches('-').replace('-', "_").to_uppercase());
    if matches!(error.kind(), ErrorKind::InvalidValue | ErrorKind::ValueValidation)
        && env::var_os(&variable).is_some()
        && !env::args_os().any(|word| word.to_string_lossy().split('=').next() == Some(option))
    {
        error.insert(ContextKind::InvalidArg, ContextValue::String(format!("{variable} ({option})")));
    }
    error
}
