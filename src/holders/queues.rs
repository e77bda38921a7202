//! The response of `waiting`, with the fields for which the API's released type has no room. Older nodes send none of them.

use lockstead_client::Reply;
use lockstead_client::api::{Blocker, PauseBody, WaitingAnswer};
use serde::Deserialize;

use crate::output::{Tone, counted};

/// What is waited for.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Queues {
    pub(crate) waiting: u64,
    pub(crate) locks_waited_for: u64,
    pub(crate) possible_deadlocks: u64,
    /// Possible deadlocks first, and locks with only standbys last.
    pub(crate) locks: Vec<Queue>,
    /// Whether the API key may read only some locks.
    pub(crate) filtered: bool,
}

/// A lock that is waited for.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Queue {
    pub(crate) name: String,
    /// Standbys are included.
    pub(crate) waiting: usize,
    pub(crate) standbys: usize,
    pub(crate) longest_wait_ms: u64,
    pub(crate) chain: Vec<Blocker>,
    pub(crate) paused: Option<PauseBody>,
}

impl Queues {
    /// Reads a reply again. If a newer node has changed the chains, the rest is still shown.
    pub(crate) fn of(reply: &Reply<WaitingAnswer>) -> Self {
        let known = || serde_json::to_value(&reply.outcome).and_then(serde_json::from_value).unwrap_or_default();
        serde_json::from_slice(&reply.body).unwrap_or_else(|_| known())
    }
}

impl Queue {
    /// Whether somebody waits who is no standby.
    pub(crate) fn is_urgent(&self) -> bool {
        self.waiting > self.standbys
    }

    pub(crate) fn tone(&self) -> Tone {
        if self.is_urgent() { Tone::Warning } else { Tone::Plain }
    }

    /// As in `3 waiting`, `3 waiting, 1 standby` or `2 standbys`.
    pub(crate) fn count_in_words(&self) -> String {
        let urgent = self.is_urgent().then(|| format!("{} waiting", self.waiting - self.standbys));
        let standbys = (self.standbys > 0).then(|| counted(self.standbys, "standby"));
        urgent.into_iter().chain(standbys).collect::<Vec<_>>().join(", ")
    }
}
