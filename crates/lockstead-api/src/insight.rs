//! Who blocks whom, and which locks are contended.

use std::collections::BTreeMap;

use lockstead_core::insight::{Figures, Link, LinkExtra, Top};
use lockstead_core::{Fence, LockKey};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::locks::{rfc3339, shown};

/// One link of a chain: a holder or an earlier waiter that is in a waiter's way. The next link is in its own way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Blocker {
    /// The lock at which this blocker makes a request wait. If your API key may not read that lock, the name is null,
    /// the blocker is not identified, and the chain ends here.
    pub name: Option<String>,
    /// How long the blocked request has waited for the lock, in milliseconds.
    pub waiting_ms: u64,
    /// The blocker's fencing token. Null if the blocker is not a holder, but a waiter further ahead in the queue.
    #[schemars(with = "Option<u64>")]
    pub fence: Option<Fence>,
    /// How long the blocker has held the lock, in milliseconds. Null if the blocker is not a holder, but a waiter
    /// further ahead in the queue.
    pub held_ms: Option<u64>,
    /// The blocker's owner, if it named one.
    pub owner: Option<String>,
    /// The blocker's labels `host`, `pid`, `program` and `program_script`.
    pub metadata: BTreeMap<String, String>,
    /// True if this blocker is part of a persistent cycle of waits, in which the last blocker waits for the first.
    pub possible_deadlock: bool,
    /// False if the chain up to this entry, or a cycle that the entry is part of, depends on a guess. The leader
    /// guesses when it can't be sure that a holder and a waiter are the same caller. Even if this is false, the chain's
    /// first entry does block the waiter.
    pub certain: bool,
    /// Set if the blocker no longer uses the lock, but the lock is not free yet. `kept` means that the blocker has
    /// finished its work, and keeps the lock so that nobody repeats the work. `broken` and `expired` say how the
    /// blocker has lost the lock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// If this blocker is known to be waiting for a paused lock: that lock's name. Only the chain's last entry can have
    /// this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_for_paused: Option<String>,
}

impl From<Link> for Blocker {
    fn from(Link { lock, waiting_ms, hold, owner, labels, is_in_cycle, extras }: Link) -> Self {
        let (fence, held_ms) = hold.unzip();
        let mut blocker = Self {
            name: lock.map(|lock| lock.name().to_owned()),
            waiting_ms,
            fence,
            held_ms,
            owner: owner.map(|owner| owner.as_str().to_owned()),
            metadata: shown(&labels),
            possible_deadlock: is_in_cycle,
            certain: false,
            state: None,
            waits_for_paused: None,
        };
        for extra in extras {
            match extra {
                LinkExtra::Certain => blocker.certain = true,
                LinkExtra::Kept => blocker.state = Some("kept".to_owned()),
                LinkExtra::Broken => blocker.state = Some("broken".to_owned()),
                LinkExtra::Expired => blocker.state = Some("expired".to_owned()),
                LinkExtra::WaitsForPaused(lock) => blocker.waits_for_paused = Some(lock.name().to_owned()),
            }
        }
        blocker
    }
}

/// The locks and the prefixes with the most time waited, time held, refusals and expiries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct TopAnswer {
    /// The start of the time window: RFC 3339, UTC. Time spent holding or waiting for a lock counts unless it ended
    /// before the window began. After a change of leader, all figures start again from zero.
    pub since: String,
    /// True if there were too many lock names to track them all. The figures may then be too low, but never too high.
    pub approximate: bool,
    /// The locks that are among the top `limit` by `waited_ms`, `held_ms`, `refusals` or `expiries`. The list is sorted
    /// by `waited_ms`, highest first.
    pub locks: Vec<TopRow>,
    /// Like `locks`, but added up by name prefix. A prefix ends with `/` or `:`, or just before an ID in the name, such
    /// as `user-` in `user-17`.
    pub prefixes: Vec<TopRow>,
    /// True if your API key may read only some of the names that you asked for. Names that it may not read are left
    /// out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub filtered: bool,
}

/// The figures of a lock or a prefix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct TopRow {
    /// The lock or the prefix.
    pub name: String,
    /// The time that requests have waited, added up, in milliseconds. Waiters with the label `standby=true` don't
    /// count.
    pub waited_ms: u64,
    /// The total time for which the lock, or the locks with the prefix, were held, in milliseconds. Each holder counts.
    pub held_ms: u64,
    /// How many grants are counted in `held_ms`.
    pub holds: u64,
    /// How many acquires were refused because the lock was held, including acquires by Redis clients.
    pub refusals: u64,
    /// How many times a holder's TTL ran out.
    pub expiries: u64,
}

impl From<Top> for TopAnswer {
    fn from(Top { since, is_approximate, locks, prefixes }: Top) -> Self {
        let row = |(lock, Figures { waited_ms, held_ms, refusals, expiries, holds }): (LockKey, Figures)| TopRow {
            name: lock.name().to_owned(),
            waited_ms,
            held_ms,
            holds,
            refusals,
            expiries,
        };
        let [locks, prefixes] = [locks, prefixes].map(|rows| rows.into_iter().map(row).collect());
        Self { since: rfc3339(since), approximate: is_approximate, locks, prefixes, filtered: false }
    }
}
