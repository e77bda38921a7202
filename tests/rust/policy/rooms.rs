//! The rooms of the raft, client and server crates: which may name which, and which may reach for the machine.

use std::collections::BTreeSet;

use crate::policy::{code_lines, read, root, sources};

const RAFT: &str = "crates/lockstead-raft/src";
const CLIENT: &str = "crates/lockstead-client/src";
const SERVER: &str = "crates/lockstead-server/src";

/// The loose files, the rooms and their parts, from the bottom up. Each names only those before it.
const ROOMS: &[&str] = &[
    "types",
    "error",
    "metrics",
    "host",
    "storage/identity",
    "storage/feed",
    "storage/store",
    "transport/tls",
    "transport/peer",
    "config",
    "cluster/timing",
    "cluster/quorum",
    "cluster/view",
    "cluster/elector",
    "cluster/consensus",
    "cluster/node",
    "cluster/driver",
    "locks/leader",
    "locks/requests",
    "locks/scripts",
    "admin/members",
    "admin/snapshots",
    "admin/archive",
    "admin/lifecycle",
    "replica/health",
    "replica/bugs",
    "replica",
    "replica/sim",
];

/// The same for the client.
const CLIENT_ROOMS: &[&str] = &[
    "platform",
    "protocol",
    "route",
    "transport",
    "retry",
    "cleanup",
    "registry",
    "admission",
    "acquire",
    "renewer",
    "guard",
    "calls",
    "jobs",
    "watch",
    "admin",
];

/// The same for the server.
const SERVER_ROOMS: &[&str] = &[
    "claim",
    "notes",
    "refused",
    "node",
    "unsent",
    "pager",
    "issuers",
    "log_lines",
    "config",
    "net",
    "jobs",
    "outcome",
    "metrics",
    "gate",
    "redis",
    "http",
    "serve",
    "sim",
];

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
const EXEMPT: [(&str, &[&str]); 12] = [
    // These are the real host.
    ("host/", &[]),
    ("storage/store/disk/", &[]),
    ("storage/store/mod.rs", &["DiskLog"]),
    // This starts the replicas of tests on the real host.
    ("replica/sim/probe.rs", &["Host::real", "Tcp", "tokio::net"]),
    // Certificates come from real files, and expire by the real clock. A replica without TLS runs none of this.
    ("transport/tls/", &[]),
    // These run while no replica does.
    ("storage/identity/migrate.rs", &[]),
    ("storage/identity/offline.rs", &[]),
    ("admin/lifecycle/recover.rs", &["local_files", "Host::real"]),
    // These make a feed and a reply that belong to no replica.
    ("replica/sim/mod.rs", &["SystemClock"]),
    ("locks/requests/undelivered.rs", &["SystemClock"]),
    // `Replica::open` chooses the real host, and reads the planted bug.
    ("replica/start.rs", &["Tcp", "tokio::net", "Host::real"]),
    ("replica/bugs/", &["std::env", "fs::", "DiskLog"]),
];

/// Each file of the crate by its path, with its text up to its tests. Files of tests are left out.
pub(super) fn files(folder: &str) -> Vec<(String, String)> {
    let files = sources(folder).into_iter().map(|path| {
        let name = path.strip_prefix(root().join(folder)).expect("a file of the crate").to_string_lossy().into_owned();
        (name, read(&path).split("#[cfg(test)]\nmod tests {").next().unwrap_or_default().to_owned())
    });
    let files: Vec<_> = files.filter(|(name, _)| !name.contains("tests") && !name.ends_with("fakes.rs")).collect();
    assert!(files.len() > 50, "the source is elsewhere");
    files
}

/// The names of a crate that point upwards. The files that are made of its public names are above all rooms.
pub(super) fn upwards(folder: &str, order: &[&str]) -> BTreeSet<String> {
    let rank = |path: &[&str]| {
        (1..=path.len()).rev().find_map(|length| order.iter().position(|room| *room == path[..length].join("/")))
    };
    let mut upwards = BTreeSet::new();
    for (name, text) in
        files(folder).into_iter().filter(|(name, _)| !["lib.rs", "compat.rs", "blocking.rs"].contains(&name.as_str()))
    {
        let module: Vec<_> = name.trim_end_matches(".rs").trim_end_matches("/mod").split('/').collect();
        for path in code_lines(&text).flat_map(|(_, line)| paths_in(line, &module)) {
            let own = rank(&module).unwrap_or_else(|| panic!("{name} is in no known room"));
            // A name that is in no room comes through a module above the rooms, which could export anything.
            let other = rank(&path);
            if other.is_none_or(|other| other > own) {
                let other = other.map_or_else(|| path.join("/"), |other| order[other].to_owned());
                upwards.insert(format!("{name} names {other}"));
            }
        }
    }
    upwards
}

/// The paths within the crate that a line of `module` has, each from the crate's root.
fn paths_in<'a>(line: &'a str, module: &[&'a str]) -> Vec<Vec<&'a str>> {
    let words = line.split(|letter: char| !letter.is_alphanumeric() && !"_:".contains(letter));
    let resolve = |word: &'a str| {
        let names: Vec<_> = word.split("::").collect();
        let ups = names.iter().take_while(|name| **name == "super").count();
        match names[0] {
            "crate" => Some(names[1..].to_vec()),
            "self" => Some([module, &names[1..]].concat()),
            "super" => Some([&module[..module.len().saturating_sub(ups)], &names[ups..]].concat()),
            _ => None,
        }
    };
    words.filter(|word| word.contains("::")).filter_map(resolve).collect()
}

#[test]
fn a_room_names_only_the_rooms_below_it() {
    assert_eq!(upwards(CLIENT, CLIENT_ROOMS), [].into());
    assert_eq!(upwards(SERVER, SERVER_ROOMS), [].into());
    // The host hands out the log's storage, whose interface is written in the terms of the store.
    assert_eq!(upwards(RAFT, ROOMS), ["host/mod.rs names storage/store".to_owned()].into());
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

#[test]
fn the_view_and_the_elector_read_no_clock_share_nothing_and_never_wait() {
    let is_pure = |name: &str| name.starts_with("cluster/view/") || name.starts_with("cluster/elector/");
    let pure: Vec<_> = files(RAFT).into_iter().filter(|(name, _)| is_pure(name)).collect();
    assert!(pure.len() > 10, "they are elsewhere");
    for (name, text) in pure {
        for (number, line) in code_lines(&text) {
            for word in ["now()", "elapsed()", "async", "Mutex", "Atomic", "tokio::sync", "tracing", "Host", "Entropy"]
            {
                assert!(!line.contains(word), "{name}:{number} uses {word}");
            }
        }
    }
}

#[test]
fn only_the_formats_of_the_transport_build_or_match_its_twins() {
    let calls = ["PeerCall::Lock", "PeerCall::Waits", "PeerCall::Queues", "PeerCall::Chains", "OpExtra::"];
    let answers =
        ["PeerAnswer::Decided", "PeerAnswer::Each", "PeerAnswer::Waits", "PeerAnswer::Queues", "PeerAnswer::Chains"];
    for (name, text) in files(RAFT).into_iter().filter(|(name, _)| name != "transport/peer/formats.rs") {
        for (number, line) in code_lines(&text) {
            assert!(!calls.iter().chain(&answers).any(|twin| line.contains(twin)), "{name}:{number}");
        }
    }
}

/// Otherwise the programs of the simulator would share it, even across seeds.
#[test]
fn each_static_of_the_client_has_a_value_for_each_process() {
    let simulated =
        files(CLIENT).into_iter().filter(|(name, _)| !name.starts_with("platform/") && name != "blocking.rs");
    for (name, text) in simulated {
        for (number, line) in code_lines(&text).filter(|(_, line)| line.split(' ').any(|word| word == "static")) {
            let is_task_local = !line.contains('=');
            assert!(line.contains(": PerProcess<") || is_task_local, "{name}:{number}");
        }
    }
}
