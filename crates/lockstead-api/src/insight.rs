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
    /// The lock that is waited for. Null if your key may not read it: the link then names nobody, and is the last.
    pub name: Option<String>,
    /// How long it has been waited for, in milliseconds.
    pub waiting_ms: u64,
    /// The blocker's fencing token. Null if the blocker is an earlier waiter.
    #[schemars(with = "Option<u64>")]
    pub fence: Option<Fence>,
    /// How long the blocker has held the lock, in milliseconds. Null if it is an earlier waiter.
    pub held_ms: Option<u64>,
    /// The blocker's owner, if it named one.
    pub owner: Option<String>,
    /// Its labels `host`, `pid`, `program` and `program_script`.
    pub metadata: BTreeMap<String, String>,
    /// The link is part of a cycle that lasts. The last link of the cycle waits for the first.
    pub possible_deadlock: bool,
    /// No guess leads to this link, or closes its cycle. The first link is in the waiter's way in any case.
    #[serde(default)]
    pub certain: bool,
    /// Set if no program uses the hold any more: `kept` after its work, or `broken` or `expired` during its cooldown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// On the last link: the paused lock that this blocker surely waits for.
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
    /// The figures are of the holds and waits that have ended since then, or still last: RFC 3339, UTC. A new leader begins
    /// again.
    pub since: String,
    /// There were too many names to count each, so figures may be too low. They are never too high.
    pub approximate: bool,
    /// The `limit` highest locks by each of the four figures, those with the most time waited first.
    pub locks: Vec<TopRow>,
    /// The same for the prefixes that end with `/` or `:`, or before an ID.
    pub prefixes: Vec<TopRow>,
    /// True if your key may read only some of the names that you asked for. The others are left out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub filtered: bool,
}

/// The figures of a lock or a prefix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct TopRow {
    /// The lock or the prefix.
    pub name: String,
    /// The time that requests have waited, added up, in milliseconds. Standbys don't count.
    pub waited_ms: u64,
    /// The time that holders have held it, added up, in milliseconds.
    pub held_ms: u64,
    /// How many holds that is.
    pub holds: u64,
    /// Acquires that were refused because it was held, also those of Redis clients.
    pub refusals: u64,
    /// Holds that expired.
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
