//! What the workspace may depend on, and what its source must not contain.
//!
//! Read from `cargo metadata` and from the files themselves, so that a change of a boundary is a change of this file.

mod circles;
mod core;
mod rooms;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use cargo_metadata::{DependencyKind, Metadata, MetadataCommand, Package};

/// Each crate of the workspace, and the crates of the workspace that it may name: dependencies point inwards.
const DIRECTIONS: [(&str, &[&str]); 11] = [
    ("lockstead-core", &[]),
    ("lockstead-api", &["lockstead-core"]),
    ("lockstead-flock", &[]),
    ("lockstead-chaos", &[]),
    ("lockstead-raft", &["lockstead-api", "lockstead-core", "lockstead-flock"]),
    ("lockstead-client", &["lockstead-api", "lockstead-core", "lockstead-flock"]),
    ("lockstead-bench", &["lockstead-client"]),
    (
        "lockstead-sim",
        &["lockstead-api", "lockstead-core", "lockstead-raft", "lockstead-server", "lockstead-sim-client"],
    ),
    ("lockstead-sim-client", &["lockstead-api", "lockstead-core", "lockstead-flock"]),
    ("lockstead-server", &["lockstead-api", "lockstead-core", "lockstead-raft"]),
    (
        "lockstead",
        &[
            "lockstead-api",
            "lockstead-bench",
            "lockstead-chaos",
            "lockstead-client",
            "lockstead-core",
            "lockstead-flock",
            "lockstead-raft",
            "lockstead-server",
        ],
    ),
];

/// All that the pure crate is built on.
const CORE_DEPENDENCIES: [&str; 5] = ["bincode", "encoding_rs", "hashbrown", "serde", "thiserror"];

/// What only one crate may name.
const ONLY_IN: [(&str, &str); 4] = [
    ("openraft", "lockstead-raft"),
    ("sled", "lockstead-raft"),
    ("axum", "lockstead-server"),
    ("bincode", "lockstead-core"),
];

/// Exact versions: what they do was measured, or their next version is known to be unfit.
const PINS: [(&str, &str); 3] = [("openraft", "=0.10.2"), ("sled", "=0.34.7"), ("bincode", "=2.0.1")];

/// What the pure crate must not reach for: time, randomness and I/O are passed in.
const NOT_IN_CORE: [&str; 9] =
    ["std::time", "SystemTime", "Instant", "tokio", "std::fs", "std::net", "std::thread", "rand::", "getrandom"];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// What is built on Linux, as `Cargo.lock` says.
fn metadata() -> Metadata {
    let platform = format!("{}-unknown-linux-gnu", std::env::consts::ARCH);
    let options = ["--locked", "--filter-platform", &platform].map(str::to_owned).to_vec();
    MetadataCommand::new().current_dir(root()).other_options(options).exec().expect("cargo metadata runs")
}

fn dependencies(package: &Package, is_wanted: impl Fn(DependencyKind) -> bool) -> BTreeSet<&str> {
    let wanted = package.dependencies.iter().filter(|dependency| is_wanted(dependency.kind));
    wanted.map(|dependency| dependency.name.as_str()).collect()
}

fn member<'a>(metadata: &'a Metadata, name: &str) -> &'a Package {
    let members = metadata.workspace_packages();
    members.into_iter().find(|package| package.name.as_str() == name).expect("a crate of the workspace")
}

#[test]
fn dependencies_between_the_crates_point_inwards() {
    let metadata = metadata();
    let members = metadata.workspace_packages();
    let names: BTreeSet<&str> = members.iter().map(|package| package.name.as_str()).collect();
    let listed: BTreeSet<&str> = DIRECTIONS.iter().map(|(name, _)| *name).collect();
    assert_eq!(names, listed, "each crate of the workspace has its line in DIRECTIONS");
    for (name, allowed) in DIRECTIONS {
        for dependency in dependencies(member(&metadata, name), |_| true).intersection(&names) {
            assert!(allowed.contains(dependency), "{name} may not depend on {dependency}");
        }
    }
}

#[test]
fn the_pure_crate_is_built_only_on_the_listed_crates() {
    let metadata = metadata();
    let core = dependencies(member(&metadata, "lockstead-core"), |kind| kind != DependencyKind::Development);
    assert_eq!(core, BTreeSet::from(CORE_DEPENDENCIES));
}

#[test]
fn consensus_storage_and_http_are_each_named_by_one_crate() {
    let metadata = metadata();
    for (dependency, home) in ONLY_IN {
        for package in metadata.workspace_packages() {
            let is_named = dependencies(package, |_| true).contains(dependency);
            assert_eq!(is_named, package.name.as_str() == home, "{} and {dependency}", package.name);
        }
    }
}

#[test]
fn pinned_crates_are_pinned_exactly_wherever_they_are_named() {
    let metadata = metadata();
    for (pinned, requirement) in PINS {
        let named = metadata.workspace_packages().into_iter().flat_map(|package| &package.dependencies);
        let requirements: BTreeSet<String> =
            named.filter(|dependency| dependency.name == pinned).map(|dependency| dependency.req.to_string()).collect();
        assert_eq!(requirements, BTreeSet::from([requirement.to_owned()]), "{pinned}");
    }
}

// ---- source

/// The Rust files below a folder of the repository.
fn sources(folder: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    let mut folders = vec![root().join(folder)];
    while let Some(folder) = folders.pop() {
        for item in fs::read_dir(&folder).expect("a folder of the repository") {
            let path = item.expect("an item of a folder").path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                files.push(path);
            }
        }
    }
    files.sort();
    files
}

fn all_sources() -> Vec<PathBuf> {
    let own = root().join(file!());
    let files = ["src", "crates", "tests"].into_iter().flat_map(sources).filter(|path| *path != own);
    let files: Vec<PathBuf> = files.collect();
    assert!(files.len() > 50, "the source is elsewhere");
    files
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).expect("a source file in UTF-8")
}

/// The lines of a file that are no comments, with their numbers.
fn code_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let numbered = text.lines().enumerate().map(|(at, line)| (at + 1, line.trim()));
    numbered.filter(|(_, line)| !line.starts_with("//"))
}

#[test]
fn the_pure_crate_reaches_for_no_clock_no_chance_and_no_device() {
    for path in sources("crates/lockstead-core/src") {
        for (number, line) in code_lines(&read(&path)) {
            for word in NOT_IN_CORE {
                assert!(!line.contains(word), "{}:{number} reaches for {word}", path.display());
            }
        }
    }
}

#[test]
fn a_test_is_ignored_only_for_what_it_needs_and_no_source_lies_outside_the_repository() {
    for path in all_sources() {
        for (number, line) in code_lines(&read(&path)) {
            let place = format!("{}:{number}", path.display());
            let names_need = line.starts_with("#[ignore = \"needs ");
            assert!(!line.starts_with("#[ignore") || names_need, "{place} ignores a test, and names no need");
            assert!(!line.starts_with("#[path = \"/"), "{place} takes in a file from outside");
        }
    }
}

#[test]
fn no_test_passes_the_callers_settings_on_to_a_node_or_a_command() {
    let chaos = ["crates/lockstead-chaos/src/cluster", "crates/lockstead-chaos/tests"];
    let paths =
        ["tests/rust/cli", "tests/rust/cluster", "tests/rust/harness"].into_iter().chain(chaos).flat_map(sources);
    // These files only start their own test again.
    for path in paths.filter(|path| !path.ends_with("harness/mutations.rs") && !path.ends_with("harness/rerun.rs")) {
        for (number, line) in code_lines(&read(&path)) {
            assert!(!line.contains("Command::new"), "{}:{number} must use `process::isolated`", path.display());
        }
    }
}

/// Each test target costs time even if it is empty, so the manifests switch those off. Cargo would then skip a new test
/// without a word.
#[test]
fn no_test_is_in_a_target_whose_tests_are_switched_off() {
    for package in metadata().workspace_packages() {
        for target in package.targets.iter().filter(|target| target.is_lib() || target.is_bin()) {
            let folder = target.src_path.parent().expect("a file is in a folder");
            let paths = if target.is_lib() { sources(folder.as_str()) } else { vec![target.src_path.clone().into()] };
            for path in paths {
                let text = read(&path);
                let has_tests = text.contains("#[test]") || text.contains("#[tokio::test");
                assert!(target.test || !has_tests, "{} has tests: remove `test = false`", path.display());
                let mut opening_fences = text.lines().filter_map(|line| line.split_once(" ```")).step_by(2);
                let has_examples = target.is_lib() && opening_fences.any(|(_, language)| language != "text");
                assert!(target.doctest || !has_examples, "{} has examples: remove `doctest = false`", path.display());
            }
        }
    }
}

#[test]
fn every_crate_takes_the_lints_of_the_workspace() {
    for package in metadata().workspace_packages() {
        let manifest = read(package.manifest_path.as_std_path());
        assert!(manifest.contains("[lints]\nworkspace = true"), "{} sets lints of its own", package.name);
    }
}
