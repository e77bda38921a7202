//! The rooms of lockstead-raft: which may name which, and which may reach for the machine.

use std::collections::BTreeSet;

use crate::circles::modules;
use crate::{code_lines, read, root, sources};

const RAFT: &str = "crates/lockstead-raft/src";

/// The folders and loose files, from the bottom up. Each names only those before it.
const ROOMS: [&str; 21] = [
    "types",
    "error",
    "metrics",
    "host",
    "tls",
    "config",
    "identity",
    "feed",
    "store",
    "peer",
    "consensus",
    "node",
    "vitals",
    "leader",
    "requests",
    "members",
    "snapshots",
    "lifecycle",
    "health",
    "bugs",
    "replica",
];

/// Calls that go past the host. The order of a hash map differs from run to run, so it is entropy too.
const PAST_THE_HOST: [&str; 23] = [
    "SystemTime",
    "std::time::Instant",
    "UnixTime",
    "wall_time(",
    "SystemClock",
    "rustix",
    "getrandom",
    "HashMap",
    "HashSet",
    "Tcp",
    "tokio::net",
    "fs::",
    "File::",
    ".exists()",
    ".is_dir()",
    ".is_file()",
    "local_files",
    "lockstead_flock",
    "thread",
    "spawn_blocking",
    "std::env",
    "std::process",
    "Host::real",
];

/// The files that may make such calls, by the beginning of their paths, and the calls. An empty list allows all.
const EXEMPT: [(&str, &[&str]); 10] = [
    // These are the real host.
    ("host/", &[]),
    ("store/disk/", &[]),
    // Certificates are loaded before a replica exists, and a replica without them runs none of this.
    ("tls/", &[]),
    // These run while no replica does.
    ("identity/migrate.rs", &[]),
    ("identity/offline.rs", &[]),
    ("lifecycle/recover.rs", &["local_files", "Host::real"]),
    ("store/first.rs", &["local_files"]),
    ("compat.rs", &["SystemClock"]),
    // `Replica::open` chooses the real host, and reads the planted bug.
    ("replica/start.rs", &["Tcp", "tokio::net", "Host::real"]),
    ("bugs/", &["std::env", "fs::"]),
];

#[test]
fn a_room_names_only_the_rooms_below_it() {
    let rank = |room: &str| ROOMS.iter().position(|known| *known == room);
    let mut upwards = BTreeSet::new();
    for (module, source) in modules(RAFT) {
        let Some(room) = module.first().filter(|room| *room != "compat") else { continue };
        let own = rank(room).unwrap_or_else(|| panic!("{room} is missing in ROOMS"));
        let named = source.paths.iter().filter(|path| path[0] == "crate").filter_map(|path| path.get(1));
        let above = named.filter(|other| rank(other).is_some_and(|other| other > own));
        upwards.extend(above.map(|other| format!("{} names {other}", module.join("/"))));
    }
    // The host hands out the log's storage, whose interface is written in the terms of the store.
    assert_eq!(upwards, ["host names store".to_owned()].into());
}

#[test]
fn a_replica_reaches_its_machine_only_through_the_host() {
    let (mut found, mut checked) = (Vec::new(), 0);
    for path in sources(RAFT) {
        let name = path.strip_prefix(root().join(RAFT)).unwrap().to_str().unwrap().to_owned();
        let exempt = EXEMPT.iter().find(|(start, _)| name.starts_with(start)).map(|(_, calls)| *calls);
        if name.contains("tests") || name.ends_with("fakes.rs") || exempt.is_some_and(<[_]>::is_empty) {
            continue;
        }
        checked += 1;
        let text = read(&path);
        for (number, line) in code_lines(text.split("#[cfg(test)]\nmod tests {").next().unwrap()) {
            let has = |call: &str| {
                line.match_indices(call).any(|(at, _)| call.starts_with('.') || !line[..at].ends_with('_'))
            };
            let calls = PAST_THE_HOST.iter().filter(|call| has(call) && !exempt.unwrap_or_default().contains(call));
            found.extend(calls.map(|call| format!("{name}:{number} uses {call}")));
            if ["static ", "pub(crate) static ", "pub(super) static "].iter().any(|start| line.starts_with(start)) {
                found.push(format!("{name}:{number} has state that all replicas of a process would share"));
            }
        }
    }
    assert!(checked > 50, "the source is elsewhere");
    assert_eq!(found, [""; 0]);
}
