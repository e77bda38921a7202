//! Runs commands of the binary.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use lockstead_chaos::process::isolated;
use rustix::process::Signal;

use crate::harness::api::Api;
use crate::harness::node::LOCKSTEAD;

/// What a command came to.
#[derive(Debug)]
pub(crate) struct Ran {
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Ran {
    #[track_caller]
    pub(crate) fn must_exit(self, code: i32) -> Self {
        assert_eq!(self.code, Some(code), "{self:?}");
        self
    }

    /// The one line on stdout, without its end.
    #[track_caller]
    pub(crate) fn only_line(&self) -> &str {
        let line = self.stdout.strip_suffix('\n').unwrap_or_else(|| panic!("no whole line: {self:?}"));
        assert!(!line.contains('\n'), "more than one line: {self:?}");
        line
    }
}

/// The exit code after this signal. The POSIX form dies of SIGINT instead, and so has none.
pub(crate) fn code_after(signal: Signal) -> Option<i32> {
    (!cfg!(posix_form) || signal != Signal::INT).then_some(128 + signal.as_raw())
}

/// A command with these arguments that asks these nodes.
pub(crate) fn lockstead(apis: &[Api], args: &[&str]) -> Command {
    // Whoever runs the tests in the background has these ignored, and so would the command.
    let mut command = isolated("env");
    command.args(["--default-signal=HUP,INT,QUIT", LOCKSTEAD]);
    let endpoints: Vec<String> = apis.iter().map(|api| format!("http://{}", api.address)).collect();
    command.args(args).env("LOCKSTEAD_ENDPOINTS", endpoints.join(","));
    command
}

/// Runs a command with something on its stdin.
pub(crate) fn run_with(mut command: Command, stdin: &str) -> Ran {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the binary starts");
    // It may end without reading.
    let _unread = child.stdin.take().expect("a pipe").write_all(stdin.as_bytes());
    let output = child.wait_with_output().expect("it ends");
    let text = |bytes| String::from_utf8(bytes).expect("UTF-8");
    Ran { code: output.status.code(), stdout: text(output.stdout), stderr: text(output.stderr) }
}

/// Runs `lockstead` with these arguments and an empty stdin.
pub(crate) fn run(apis: &[Api], args: &[&str]) -> Ran {
    run_with(lockstead(apis, args), "")
}

/// Runs a bash script in `home`, with `lockstead` on its path and its locks at `place`.
pub(crate) fn script(home: &Path, place: &str, script: &str) -> Ran {
    let mut bash = isolated("timeout");
    bash.args(["100", "bash", "-c", &format!("PATH=$0:$PATH; {script}")]).arg(Path::new(LOCKSTEAD).with_file_name(""));
    bash.current_dir(home).env("LOCKSTEAD_ENDPOINTS", place).env("TZ", "UTC");
    run_with(bash, "")
}
