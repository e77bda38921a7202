//! Terminals: whether a person reads the output, how wide it may be, and whether it has colour.
//!
//! Scripts parse what the commands print on a pipe. So a layout for people is used only if there is a [`Screen`].

use std::env;
use std::io::{self, IsTerminal};
use std::os::fd::AsFd;
use std::sync::LazyLock;

use rustix::termios::tcgetwinsize;

use super::wrap::{wrapped, wrapped_command};

/// The width of a terminal that does not report one, such as a serial console.
const WIDTH_DEFAULT: usize = 80;

/// A terminal that output goes to.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Screen {
    /// In columns.
    pub(crate) width: usize,
    pub(crate) has_colour: bool,
}

/// The emphasis of a piece of text. The words must say the same, because there may be no colour.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tone {
    /// Something is wrong. It sorts first.
    Trouble,
    /// Something deserves a look.
    Warning,
    #[default]
    Plain,
    Heading,
}

/// Whom a text is worded for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reader {
    /// Somebody at a terminal.
    Person,
    /// A pipe or a file, whose wording must stay, because scripts parse it.
    Script,
}

impl Screen {
    /// The terminal of stdout, if it is one.
    pub(crate) fn of_stdout() -> Option<Self> {
        Self::of(&io::stdout())
    }

    /// The terminal of stderr, if it is one.
    pub(crate) fn of_stderr() -> Option<Self> {
        Self::of(&io::stderr())
    }

    fn of(stream: &(impl AsFd + IsTerminal)) -> Option<Self> {
        // Unit tests must have the same results in a terminal as in CI.
        if cfg!(test) || !stream.is_terminal() {
            return None;
        }
        let reported = tcgetwinsize(stream).ok().map(|size| usize::from(size.ws_col));
        let variable = env::var("COLUMNS").ok().and_then(|columns| columns.parse().ok());
        let width = reported.into_iter().chain(variable).find(|width| *width > 0).unwrap_or(WIDTH_DEFAULT);
        // See https://no-color.org: an empty variable counts as unset.
        let is_refused = env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        let is_dumb = env::var_os("TERM").is_some_and(|term| term == "dumb");
        Some(Self { width, has_colour: !is_refused && !is_dumb })
    }

    /// Colours a text, if this terminal has colour.
    pub(crate) fn paint(self, tone: Tone, text: &str) -> String {
        let code = match tone {
            _ if !self.has_colour || text.is_empty() => return text.to_owned(),
            Tone::Plain => return text.to_owned(),
            Tone::Trouble => "31",
            Tone::Warning => "33",
            Tone::Heading => "1",
        };
        format!("\x1b[{code}m{text}\x1b[0m")
    }

    /// Breaks the lines that are wider than this terminal.
    pub(crate) fn wrap(self, text: &str) -> String {
        wrapped(text, self.width)
    }
}

impl Reader {
    /// The reader of results, which go to stdout.
    pub(crate) fn of_results() -> Self {
        // A long list asks for each of its names.
        static IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| Screen::of_stdout().is_some());
        if *IS_TERMINAL { Self::Person } else { Self::Script }
    }

    /// The reader of messages, which go to stderr.
    pub(crate) fn of_messages() -> Self {
        if Screen::of_stderr().is_some() { Self::Person } else { Self::Script }
    }
}

/// Breaks the lines of a text for stdout, if that is a terminal.
pub(crate) fn fitted(text: &str) -> String {
    Screen::of_stdout().map_or_else(|| text.to_owned(), |screen| screen.wrap(text))
}

/// Breaks a shell command for stdout, if that is a terminal. It can still be pasted.
pub(crate) fn pastable(command: &str) -> String {
    Screen::of_stdout().map_or_else(|| command.to_owned(), |screen| wrapped_command(command, screen.width))
}
