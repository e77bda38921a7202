//! The events of a watch, and the past holds of a lock.

use std::collections::BTreeMap;
use std::fmt;

use lockstead_core::events::{Change, Position};
use lockstead_core::jobs::RunResult;
use lockstead_core::{ClusterId, Fence, HolderView, MayRead, WallTime, history};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::holders::{Holder, Terms};
use crate::locks::{HolderBody, LockMode, rfc3339};

/// The id of an event: `<cluster>.<log index>.<step>`, where the step may be `end`. Clients send it back unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EventId {
    /// The cluster whose log it refers to.
    pub cluster: ClusterId,
    /// The place in that log.
    pub position: Position,
}

impl EventId {
    /// The id of this position.
    #[must_use]
    pub fn new(cluster: ClusterId, position: Position) -> Self {
        Self { cluster, position }
    }

    /// Reads an id.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (cluster, rest) = text.split_once('.')?;
        let (index, step) = rest.split_once('.')?;
        let index = index.parse().ok()?;
        let position =
            if step == "end" { Position::end_of(index) } else { Position { index, step: step.parse().ok()? } };
        Some(Self { cluster: cluster.parse().ok()?, position })
    }
}

impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cluster, position: Position { index, step } } = self;
        if self.position == Position::end_of(*index) {
            write!(f, "{cluster}.{index}.end")
        } else {
            write!(f, "{cluster}.{index}.{step}")
        }
    }
}

/// The data of the event `state`. It replaces all that the watcher knew.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct WatchState {
    /// All holds of the watched locks, by name and then by fence.
    pub holds: Vec<WatchedHold>,
}

/// One holder of one lock: the data of the events `held`, `renewed`, `done`, `cooldown` and `ended`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct WatchedHold {
    /// The lock. A hold of several locks has an event for each.
    pub name: String,
    /// The holder after the change.
    #[serde(flatten)]
    pub holder: Holder,
    /// Only in `ended`: `released`, `expired`, `given_back`, `broken` or `cooldown_over`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
}

impl WatchedHold {
    /// A holder of the lock `name`, after this change or in a state.
    #[must_use]
    pub fn new(name: &str, holder: &HolderView, change: Option<Change>) -> Self {
        let mut shown = Self { name: name.to_owned(), holder: Holder::new(name, holder), why: None };
        if let Some(Change::Ended(why)) = change {
            shown.holder.body.expires_in_ms = 0;
            shown.why = Some(why.as_str().to_owned());
        }
        shown
    }

    /// The name of the event for a change.
    #[must_use]
    pub fn event_of(change: Change) -> &'static str {
        match change {
            // Every watcher must learn of new labels, and only those that ask for it get `renewed`.
            Change::Held | Change::Relabelled => "held",
            Change::Renewed => "renewed",
            Change::Done => "done",
            Change::Cooldown => "cooldown",
            Change::Ended(_) => "ended",
        }
    }
}

/// The past holds of a lock, as the answering node remembers them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct LockHistory {
    /// The lock, or the prefix.
    pub name: String,
    /// One entry for each past holder, with the most recently ended first. `GET /v1/locks/get` shows the current
    /// holders.
    pub holds: Vec<PastHold>,
    /// True if the node has older entries than those on this page. Ask for the next page, or use a higher `limit`.
    pub has_more: bool,
    /// The node remembers every hold of this lock that ended after this time: RFC 3339, UTC.
    pub since: String,
    /// Give this as `after` to get the older holds; null if there are none.
    #[serde(default)]
    pub next: Option<String>,
    /// True if your API key may read only some of the names that you asked for. Names that it may not read are left
    /// out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub filtered: bool,
}

impl LockHistory {
    /// The history of the lock `name`.
    #[must_use]
    pub fn new(name: &str, holds: Vec<PastHold>, has_more: bool, since: WallTime) -> Self {
        Self { name: name.to_owned(), holds, has_more, since: rfc3339(since), next: None, filtered: false }
    }
}

/// A hold that has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct PastHold {
    /// The lock. A holder that took several locks in one request has an entry for each lock.
    pub name: String,
    /// The fencing token of the grant.
    #[schemars(with = "u64")]
    pub fence: Fence,
    /// The owner, if the holder named one.
    pub owner: Option<String>,
    /// The name of the API key that the lock was taken with.
    pub key: Option<String>,
    /// Whether the holder had the lock exclusively or shared it.
    pub mode: LockMode,
    /// What it took.
    #[serde(flatten)]
    pub terms: Terms,
    /// The holder's labels.
    pub metadata: BTreeMap<String, String>,
    /// When the lock was granted: RFC 3339, UTC.
    pub acquired_at: String,
    /// When the hold ended: RFC 3339, UTC.
    pub ended_at: String,
    /// The time between `acquired_at` and `ended_at`, in milliseconds.
    pub held_ms: u64,
    /// How long the holder had waited for the lock, in milliseconds.
    pub waited_ms: u64,
    /// How the hold ended: `released`, `expired`, `broken`, `given_back` or `done`. `given_back` means that the cluster
    /// released the lock because the grant never reached the client. `done` means that the holder finished its work,
    /// and kept the lock so that nobody would repeat the work.
    pub why: String,
    /// The reason that was given for breaking the lock.
    pub reason: Option<String>,
    /// The name of the API key with which the lock was broken.
    #[serde(default)]
    pub broken_by: Option<String>,
    /// True if the break freed the lock at once.
    pub holder_is_dead: bool,
    /// For a run of a scheduled job: when its period began.
    #[serde(default)]
    pub period: Option<String>,
    /// `done`, `failed` or `timed_out`, as the holder has reported it. A run of a scheduled job can also be `expired` or
    /// `broken`. Null without a result.
    #[serde(default)]
    pub result: Option<String>,
    /// The exit code of a command that `failed`, if it was reported.
    #[serde(default)]
    pub exit_code: Option<u8>,
}

impl PastHold {
    /// A past hold of the lock `name`, as a reader sees it.
    #[must_use]
    pub fn new(name: &str, past: &history::PastHold, may_read: MayRead<'_>) -> Self {
        let Holder { body, terms } =
            Holder::new(name, &HolderView::for_reader(&past.hold, past.hold.deadline, may_read));
        let HolderBody { fence, owner, key, mode, acquired_at, metadata, cooldown, .. } = body;
        let (ended_at, held_ms, why) = (rfc3339(past.ended_at), past.held_ms(), past.ending.as_str().to_owned());
        let reason = cooldown.and_then(|cooldown| cooldown.reason);
        let details = past.details.as_deref().cloned().unwrap_or_default();
        Self {
            name: name.to_owned(),
            fence,
            owner,
            key,
            mode,
            terms,
            metadata,
            acquired_at,
            ended_at,
            held_ms,
            waited_ms: past.hold.waited_ms.into(),
            why,
            reason,
            broken_by: details.broken_by.map(|key| key.as_str().to_owned()),
            holder_is_dead: past.hold.has_dead_holder(),
            period: details.period.map(rfc3339),
            result: details.result.map(|result| result.as_str().to_owned()),
            exit_code: details.result.and_then(RunResult::exit_code),
        }
    }
}
