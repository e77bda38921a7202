//! The data of every release, and the options and metrics of the last one, as recorded in tests/releases.

mod cluster;
mod files;
mod options;

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use lockstead_chaos::process::isolated;
use serde_json::Value;
use tempfile::TempDir;

use crate::harness::clock::secs;

/// The oldest release comes first.
const RELEASES: [Release; 9] = [
    Release("3dbcc9b"),
    Release("4c4eb8b"),
    Release("df7ef9a"),
    Release("7a86b8b"),
    Release("9f7ba7ec"),
    Release("d2658352"),
    Release("5900ee15"),
    Release("72ba891f"),
    Release("63f80133"),
];

/// Fields whose values depend on timing, or are meant for people. Only their types have to stay.
const VARYING: &str = "allowed applied built_at bytes clock_skew_ms committed disk_bytes entries index lag \
                       last_contact_ms last_log late_ms lease_ms matched membership message next_period overdue \
                       overdue_at purged_to round_trip_us starts sync_us term version waited_ms";

/// A release, by its commit.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Release(&'static str);

impl Release {
    fn path(self, file: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/releases").join(self.0).join(file)
    }

    fn read(self, file: &str) -> String {
        std::fs::read_to_string(self.path(file)).unwrap()
    }

    /// The commands of its cluster, and what that cluster answered.
    fn recorded(self) -> Value {
        serde_json::from_str(&self.read("cluster.json")).unwrap()
    }

    fn recorded_at(self) -> SystemTime {
        humantime::parse_rfc3339(self.recorded()["backup"]["taken_at"].as_str().unwrap()).unwrap()
    }

    /// A copy of the files that it wrote.
    fn unpack(self) -> TempDir {
        self.unpack_with(&[])
    }

    /// As [`Self::unpack`], without the nodes' logs, which take 50 MB or more.
    fn unpack_without_logs(self) -> TempDir {
        self.unpack_with(&["--exclude=log"])
    }

    fn unpack_with(self, tar_options: &[&str]) -> TempDir {
        let home = TempDir::new().unwrap();
        let mut tar = isolated("tar");
        tar.args(tar_options);
        tar.args(["--no-same-owner", "-xzf"]).arg(self.path("files.tar.gz")).current_dir(home.path());
        assert!(tar.status().unwrap().success());
        home
    }
}

/// The recorded lists of declared, paused, resumed, overdue and failed jobs. Releases before level 3 have none.
fn job_lists(recorded: &Value) -> impl Iterator<Item = (&str, &Value)> {
    let starts = ["/v1/jobs?prefix=snapshot/", "/v1/jobs?prefix=log/", "/v1/jobs?prefix=level-4/"];
    answers(recorded).filter(move |(path, _)| starts.iter().any(|start| path.starts_with(start)))
}

/// The path and the response of each recorded call of the administrator. An API key sees only a part of a list.
fn answers(recorded: &Value) -> impl Iterator<Item = (&str, &Value)> {
    let calls = recorded["calls"].as_array().unwrap().iter().filter(|call| call["key"].is_null());
    calls.map(|call| (call["path"].as_str().unwrap(), &call["answer"]))
}

/// Compares `overdue_at` too, because no other field shows when a job was resumed, or which period it has missed. These
/// jobs are in UTC, so new zone data can't move it.
fn assert_same_jobs(old: &Value, new: &Value) {
    assert_eq!(difference("the list", old, new), None, "{new}");
    for (old, new) in old["jobs"].as_array().unwrap().iter().zip(new["jobs"].as_array().unwrap()) {
        assert_eq!(old["overdue_at"], new["overdue_at"], "{new}");
    }
}

/// Whether a recorded `not_held` shows a pause that has ended by itself since then, or is about to.
fn has_ended_pause(answer: &Value) -> bool {
    let until = answer["error"]["paused"]["until"].as_str().map(|until| humantime::parse_rfc3339(until).unwrap());
    until.is_some_and(|until| (until - secs(3_600)).elapsed().is_ok())
}

/// The first field of an old response that is missing or different in the new one. New fields are allowed.
fn difference(field: &str, old: &Value, new: &Value) -> Option<String> {
    let is_same = match (old, new) {
        (Value::Object(old), Value::Object(new)) => {
            return old.iter().find_map(|(field, old)| match new.get(field) {
                Some(new) => difference(field, old, new),
                None => Some(format!("{field} is missing")),
            });
        }
        // More may come, as when the recorded certificates get old, or when there is a higher level to upgrade to.
        (Value::Array(old), Value::Array(new)) if field == "warnings" => {
            old.iter().all(|old| new.iter().any(|new| difference("a warning", old, new).is_none()))
        }
        (Value::Array(old), Value::Array(new)) if old.len() == new.len() => {
            return old.iter().zip(new).find_map(|(old, new)| difference(field, old, new));
        }
        // What is left of a TTL of one day.
        _ if field.ends_with("_in_ms") => old.as_u64().zip(new.as_u64()).is_some_and(|(a, b)| a.abs_diff(b) < 600_000),
        _ if VARYING.split(' ').any(|varying| varying == field) => {
            old.is_null() || std::mem::discriminant(old) == std::mem::discriminant(new)
        }
        _ => old == new,
    };
    (!is_same).then(|| format!("{field} was {old}, and is {new}"))
}
