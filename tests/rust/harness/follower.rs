//! `lockstead watch --json`, and the holds that it knows of.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread;

use lockstead_chaos::process::isolated;
use serde_json::Value;

use super::api::Api;
use super::clock::{eventually, secs};
use super::node::LOCKSTEAD;

/// A running watch. It is killed when dropped.
pub(crate) struct Follower {
    child: Child,
    events: Receiver<Value>,
    /// Names and fences.
    pub(crate) known: BTreeSet<(String, u64)>,
    pub(crate) states: usize,
}

impl Follower {
    /// Watches at these nodes, with these arguments.
    pub(crate) fn at(apis: &[Api], args: &[&str]) -> Self {
        let endpoints: Vec<_> = apis.iter().map(|api| format!("http://{}", api.address)).collect();
        Self::start(isolated(LOCKSTEAD).env("LOCKSTEAD_ENDPOINTS", endpoints.join(",")), args)
    }

    /// Watches with the environment of `program`.
    pub(crate) fn start(program: &mut Command, args: &[&str]) -> Self {
        let mut child = program.args(["watch", "--json"]).args(args).stdout(Stdio::piped()).spawn().unwrap();
        let (lines, (sender, events)) = (BufReader::new(child.stdout.take().unwrap()).lines(), channel());
        thread::spawn(move || lines.map_while(Result::ok).try_for_each(|line| sender.send(line.parse().unwrap())));
        Self { child, events, known: BTreeSet::new(), states: 0 }
    }

    /// The next event. It fails at one that doesn't follow from those before: one was lost or repeated.
    pub(crate) fn next(&mut self) -> Value {
        let event: Value = self.events.recv_timeout(secs(60)).expect("another event");
        let (kind, data) = (event["event"].as_str().unwrap(), &event["data"]);
        let follows = match kind {
            "state" => {
                self.states += 1;
                self.known = data["holds"].as_array().unwrap().iter().map(name_and_fence).collect();
                true
            }
            "held" => self.known.insert(name_and_fence(data)),
            "ended" => self.known.remove(&name_and_fence(data)),
            _ => self.known.contains(&name_and_fence(data)),
        };
        assert!(follows, "{event}");
        event
    }

    /// Reads events until this lock is known to be held.
    pub(crate) fn until_held(&mut self, name: &str) {
        while !self.known.iter().any(|(known, _)| known == name) {
            self.next();
        }
    }

    /// Waits for its end. Gives the events that were not read too.
    pub(crate) fn end(&mut self) -> (ExitStatus, Vec<Value>) {
        (eventually("the watch ends", secs(30), || self.child.try_wait().unwrap()), self.events.iter().collect())
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        let _ended_before = self.child.kill();
        let _reaped = self.child.wait();
    }
}

fn name_and_fence(hold: &Value) -> (String, u64) {
    (hold["name"].as_str().unwrap().to_owned(), hold["fence"].as_u64().unwrap())
}
