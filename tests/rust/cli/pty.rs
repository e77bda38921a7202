//! Runs commands of the binary in a pseudo-terminal.

use lockstead_chaos::process::isolated;
use unicode_width::UnicodeWidthStr;

use crate::cli::run::run_with;
use crate::harness::api::Api;
use crate::harness::node::LOCKSTEAD;

pub(crate) const RED: &str = "\x1b[31m";

/// A terminal with its width, and the variables of the commands in it.
pub(crate) struct Terminal {
    columns: usize,
    variables: Vec<(&'static str, String)>,
}

impl Terminal {
    /// A terminal of 80 columns without colour, whose commands ask these nodes.
    pub(crate) fn at(apis: &[Api]) -> Self {
        let endpoints: Vec<_> = apis.iter().map(|api| api.address.to_string()).collect();
        let terminal = Self { columns: 80, variables: vec![("LOCKSTEAD_ENDPOINTS", endpoints.join(","))] };
        terminal.with("TERM", "xterm").with("NO_COLOR", "1")
    }

    pub(crate) fn with(mut self, variable: &'static str, value: &str) -> Self {
        self.variables.push((variable, value.to_owned()));
        self
    }

    pub(crate) fn of_width(self, columns: usize) -> Self {
        Self { columns, ..self }
    }

    /// What a command shows, on stdout and stderr. A shell splits `line` into words.
    #[track_caller]
    pub(crate) fn shows(&self, line: &str, code: i32) -> String {
        let line = format!("stty cols {} rows 24; exec {LOCKSTEAD} {line}", self.columns);
        let mut script = isolated("script");
        script.args(["--quiet", "--return", "--command", &line, "/dev/null"]);
        script.env("SHELL", "/bin/sh").envs(self.variables.clone());
        run_with(script, "").must_exit(code).stdout.replace("\r\n", "\n")
    }

    /// As [`Self::shows`], and checks that no line is wider than the terminal.
    #[track_caller]
    pub(crate) fn fits(&self, line: &str, code: i32) -> String {
        let shown = self.shows(line, code);
        assert!(shown.lines().all(|row| row.width() <= self.columns), "lockstead {line}\n{shown}");
        shown
    }
}
