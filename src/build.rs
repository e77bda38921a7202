//! Sets `cfg(posix_form)`, with which the program makes no calls that only Linux has: see `src/system/platform`.

use std::env;

/// Selects the POSIX form on Linux too, so that it can be tested there.
const VARIABLE: &str = "LOCKSTEAD_TEST_POSIX_FORM";

fn main() {
    println!("cargo::rustc-check-cfg=cfg(posix_form)");
    println!("cargo::rerun-if-env-changed={VARIABLE}");
    if env::var("CARGO_CFG_TARGET_OS").is_ok_and(|system| system != "linux") || env::var_os(VARIABLE).is_some() {
        println!("cargo::rustc-cfg=posix_form");
    }
}
