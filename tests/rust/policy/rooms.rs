//! The rooms of lockstead-raft and of lockstead-client: which may name which, and which may reach for the machine.

use std::collections::BTreeSet;

use crate::policy::{code_lines, read, root, sources};

const RAFT: &str = "crates/lockstead-raft/src";
const CLIENT: &str = "crates/lockstead-client/src";

/// The folders and loose files, from the bottom up. Each names only those before it.
const ROOMS: [&str; 24] = [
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
    "scripts",
    "archive",
    "lifecycle",
    "health",
    "bugs",
    "replica",
    "sim",
];

/// The same for the client.
const CLIENT_ROOMS: [&str; 10] =
    ["host", "types", "route", "http", "tries", "tokens", "acquire", "guards", "calls", "admin"];

/// Calls that go past the host. The order of a hash map differs from run to run, so it is entropy too.
const PAST_THE_HOST: &[&str] = &[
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
    ".metadata()",
    ".read_dir()",
    ".try_exists()",
    "DiskLog",
    "local_files",
    "lockstead_flock",
    "thread",
    "spawn_blocking",
    "std::env",
    "std::process",
    "Host::real",
];

/// The files that may make such calls, by the beginning of their paths, and the calls. An empty list allows all.
const EXEMPT: [(&str, &[&str]); 11] = [
    // These are the real host.
    ("host/", &[]),
    ("store/disk/", &[]),
    ("store/mod.rs", &["DiskLog"]),
    // This starts the replicas of tests on the real host.
    ("sim/probe.rs", &["Host::real", "Tcp", "tokio::net"]),
    // Certificates come from real files, and expire by the real clock. A replica without TLS runs none of this.
    ("tls/", &[]),
    // These run while no replica does.
    ("identity/migrate.rs", &[]),
    ("identity/offline.rs", &[]),
    ("lifecycle/recover.rs", &["local_files", "Host::real"]),
    ("compat.rs", &["SystemClock"]),
    // `Replica::open` chooses the real host, and reads the planted bug.
    ("replica/start.rs", &["Tcp", "tokio::net", "Host::real"]),
    ("bugs/", &["std::env", "fs::", "DiskLog"]),
];

/// Each file of the crate by its path, with its text up to its tests. Files of tests are left out.
fn files(folder: &str) -> Vec<(String, String)> {
    let files = sources(folder).into_iter().map(|path| {
        let name = path.strip_prefix(root().join(folder)).expect("a file of the crate").to_string_lossy().into_owned();
        (name, read(&path).split("#[cfg(test)]\nmod tests {").next().unwrap_or_default().to_owned())
    });
    let files: Vec<_> = files.filter(|(name, _)| !name.contains("tests") && !name.ends_with("fakes.rs")).collect();
    assert!(files.len() > 60, "the source is elsewhere");
    files
}

/// The names of a crate that point upwards. The files that are made of its public names are above all rooms.
fn upwards(folder: &str, order: &[&str]) -> BTreeSet<String> {
    let rank = |room: &str| order.iter().position(|known| *known == room);
    let mut upwards = BTreeSet::new();
    for (name, text) in
        files(folder).into_iter().filter(|(name, _)| !["lib.rs", "compat.rs", "blocking.rs"].contains(&name.as_str()))
    {
        let module: Vec<_> = name.trim_end_matches(".rs").trim_end_matches("/mod").split('/').collect();
        let own = rank(module[0]).unwrap_or_else(|| panic!("{} is no known room", module[0]));
        let roots = ["crate::".to_owned(), "super::".repeat(module.len())];
        for (_, line) in code_lines(&text) {
            for rest in roots.iter().flat_map(|root| line.split(root.as_str()).skip(1)) {
                // A name that is no room comes through the crate's root, which could export anything.
                let other = rest.split(|letter: char| !letter.is_alphanumeric()).next().unwrap();
                if rank(other).is_none_or(|other| other > own) {
                    upwards.insert(format!("{name} names {other}"));
                }
            }
        }
    }
    upwards
}

#[test]
fn a_room_names_only_the_rooms_below_it() {
    assert_eq!(upwards(CLIENT, &CLIENT_ROOMS), [].into());
    // The host hands out the log's storage, whose interface is written in the terms of the store.
    assert_eq!(upwards(RAFT, &ROOMS), ["host/mod.rs names store".to_owned()].into());
}

#[test]
fn a_replica_reaches_its_machine_only_through_the_host() {
    let mut found = Vec::new();
    for (name, text) in files(RAFT) {
        let exempt = EXEMPT.iter().find(|(start, _)| name.starts_with(start)).map(|(_, calls)| *calls);
        if exempt.is_some_and(<[_]>::is_empty) {
            continue;
        }
        for (number, line) in code_lines(&text) {
            let has = |call: &str| {
                line.match_indices(call).any(|(at, _)| call.starts_with('.') || !line[..at].ends_with('_'))
            };
            let calls = PAST_THE_HOST.iter().filter(|call| has(call) && !exempt.unwrap_or_default().contains(call));
            found.extend(calls.map(|call| format!("{name}:{number} uses {call}")));
            if line.split(' ').any(|word| word == "static") {
                found.push(format!("{name}:{number} has state that all replicas of a process would share"));
            }
        }
    }
    assert_eq!(found, [""; 0]);
}

/// Otherwise the programs of the simulator would share it, even across seeds.
#[test]
fn each_static_of_the_client_has_a_value_for_each_process() {
    let simulated = files(CLIENT).into_iter().filter(|(name, _)| !name.starts_with("host/") && name != "blocking.rs");
    for (name, text) in simulated {
        for (number, line) in code_lines(&text).filter(|(_, line)| line.split(' ').any(|word| word == "static")) {
            let is_task_local = !line.contains('=');
            assert!(line.contains(": PerProcess<") || is_task_local, "{name}:{number}");
        }
    }
}

/// Programs filter by the targets, which would otherwise change whenever a file moves.
#[test]
fn each_log_line_of_the_client_names_its_target() {
    for (name, text) in files(CLIENT).into_iter().filter(|(name, _)| name != "host/log.rs") {
        assert_eq!(text.matches("tracing::").count(), text.matches("target: \"lockstead_client::").count(), "{name}");
    }
}

/// Operators filter by the targets too, with `--log-level`.
#[test]
fn each_log_line_of_a_replica_names_its_target() {
    for (name, text) in files(RAFT) {
        for level in ["error!(", "warn!(", "info!(", "debug!(", "trace!("] {
            assert!(text.split(level).skip(1).all(|rest| rest.trim_start().starts_with("target: ")), "{name}");
        }
    }
}
