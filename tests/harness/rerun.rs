//! For tests that call `Client::connect`, which takes credentials from the environment of the test's own process.

use std::env;
use std::process::Command;

/// If any `LOCKSTEAD_*` variable is set, runs this test in a process without them, and returns true.
pub(crate) fn has_rerun_without_settings(test: &str) -> bool {
    let mut settings = env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"LOCKSTEAD_")).peekable();
    if settings.peek().is_none() {
        return false;
    }
    let mut command = Command::new(env::current_exe().expect("the test binary"));
    for (name, _) in settings {
        command.env_remove(name);
    }
    let output = command.args(["--exact", test]).output().expect("the test binary starts");
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(said.contains("test result: ok. 1 passed"), "{said}");
    true
}
