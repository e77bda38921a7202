//! The folders of lockstead-core, and the files that may know of its released formats.

use crate::policy::code_lines;
use crate::policy::rooms::{files, upwards};

const CORE: &str = "crates/lockstead-core/src";

/// The folders, from the bottom up. Each names only those before it.
const FOLDERS: &[&str] = &["base", "state", "requests", "formats", "table", "history", "insight", "arbiter"];

/// Each family of twins, by the ends of their paths. The first variant counts too, because a match on it alone overlooks
/// the others. The exception is `Outcome::Denied`, which is also the result of a key's check on one lock.
const TWINS: [&[&str]; 6] = [
    &["Outcome::Granted", "GrantedFromPool"],
    &["Outcome::Got", "GotPart", "GotNoted"],
    &["Outcome::Broken", "BrokenSeveral"],
    &["DeniedFurther"],
    &["Record::Job", "NotedJob", "ExtendedJob"],
    &["Record::Drop", "ExtendedDrop"],
];

/// The files that may name twins, by the beginning of their paths.
const MAY_NAME_TWINS: [&str; 4] = [
    "lockstead-core/src/formats/",
    // The judge must not rely on the code that it checks.
    "lockstead-sim/src/judge/",
    // These are parts of tests.
    "lockstead-sim/src/scenarios/",
    "lockstead-raft/src/replica/bugs/",
];

/// Whether a path leads to a twin. A bare name doesn't: that is the variant's definition.
fn names(path: &str, twin: &str) -> bool {
    path.contains("::") && path.strip_suffix(twin).is_some_and(|start| start.is_empty() || start.ends_with("::"))
}

#[test]
fn a_folder_of_core_names_only_the_folders_below_it() {
    assert_eq!(upwards(CORE, FOLDERS), [].into());
}

#[test]
fn only_the_formats_build_or_match_twins() {
    let twins = TWINS.concat();
    let mut found = Vec::new();
    for (name, text) in ["crates", "src"].into_iter().flat_map(files) {
        if MAY_NAME_TWINS.iter().any(|start| name.starts_with(start)) {
            continue;
        }
        for (number, line) in code_lines(&text) {
            let paths = line.split(|letter: char| !letter.is_alphanumeric() && letter != ':');
            let named = paths.filter(|path| twins.iter().any(|twin| names(path, twin)));
            found.extend(named.map(|path| format!("{name}:{number} names {path}")));
        }
    }
    assert_eq!(found, [""; 0], "use `Outcome::view`, `Record::into_fact` or a constructor of core's `formats`");
}

#[test]
fn the_arbiter_asks_a_level_by_name() {
    for (name, text) in files(CORE).into_iter().filter(|(name, _)| name.starts_with("arbiter/")) {
        for (number, line) in code_lines(&text) {
            assert!(!line.contains("Level::"), "{name}:{number} must ask a method such as `stores_wait_times`");
        }
    }
}
