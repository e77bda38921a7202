//! The `lockstead` that is run.

use std::env::consts::EXE_SUFFIX;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The `lockstead` in the directory that this program was built into. Cargo brings it up to date first, unless the two
/// programs were copied out of its build directory, or their source is gone.
///
/// # Errors
/// When it can neither be found nor built.
pub fn beside_us() -> io::Result<PathBuf> {
    let binary = place()?;
    let is_in_a_build = binary.parent().is_some_and(is_of_cargo) && manifest().is_file();
    if binary.is_file() && !is_in_a_build {
        Ok(binary)
    } else {
        build(&["--package", "lockstead", "--bin", "lockstead"])
    }
}

/// The `lockstead` for a test, built beside it if what is there is missing or old.
///
/// It comes with any integration test, and with the features of the whole workspace: `cargo test --workspace` has built
/// it just so, and compiles nothing twice.
///
/// # Errors
/// When there is no `cargo`, or when it fails.
pub fn for_tests() -> io::Result<PathBuf> {
    build(&["--quiet", "--workspace", "--test", "rust"])
}

/// Builds it beside this program, in its profile.
fn build(what: &[&str]) -> io::Result<PathBuf> {
    let binary = place()?;
    let target = binary.parent().and_then(Path::parent).ok_or_else(|| io::Error::other("no place for a build"))?;
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // The cargo that started us has set these. `ring` watches them, so all that needs it would be compiled again.
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(|name| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")) {
            cargo.env_remove(name);
        }
    }
    cargo.args(["build"]).args(what);
    cargo.arg("--manifest-path").arg(manifest()).arg("--target-dir").arg(target);
    // Each profile but the default one has a directory of its own name.
    if let Some(profile) = binary.parent().and_then(Path::file_name).filter(|directory| *directory != "debug") {
        cargo.arg("--profile").arg(profile);
    }
    let status = cargo.status().map_err(|error| io::Error::other(format!("can't run cargo: {error}. Give --bin")))?;
    if status.success() && binary.is_file() { Ok(binary) } else { Err(io::Error::other("lockstead cannot be built")) }
}

fn manifest() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../Cargo.toml")
}

/// Where it is: beside this program, or for a test, which lies deeper, in the directory of cargo's profile.
fn place() -> io::Result<PathBuf> {
    let own = std::env::current_exe()?;
    let own_dir = own.parent().unwrap_or(Path::new("."));
    let dir = own_dir.ancestors().find(|dir| is_of_cargo(dir)).unwrap_or(own_dir);
    Ok(dir.join(format!("lockstead{EXE_SUFFIX}")))
}

fn is_of_cargo(dir: &Path) -> bool {
    dir.join(".cargo-lock").is_file()
}
