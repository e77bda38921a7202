//! A process of its own for one test, which costs far less than a test binary of its own.
//!
//! A test needs one if it measures or limits its whole process. So does a test that calls `Client::connect`, which takes
//! credentials from the environment.

use std::env;
use std::process::Command;

/// This variable is set in the process that runs the one test.
const ALONE: &str = "LOCKSTEAD_TEST_ALONE";

/// Runs the test of this full name in a new process, which inherits no `LOCKSTEAD_*` variable, and returns true once it
/// has passed. In that process it returns false, so that the test goes on.
pub(crate) fn has_rerun_alone(test: &str) -> bool {
    if env::var_os(ALONE).is_some() {
        return false;
    }
    let mut command = Command::new(env::current_exe().expect("the test binary"));
    for (name, _) in env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"LOCKSTEAD_")) {
        command.env_remove(name);
    }
    let output = command.env(ALONE, "1").args(["--exact", test]).output().expect("the test binary starts");
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(said.contains("test result: ok. 1 passed"), "{said}{}", String::from_utf8_lossy(&output.stderr));
    true
}
