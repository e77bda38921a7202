//! Answers that show holders with their terms: permits, limits and names.

use lockstead_core::{HolderView, LockKey, LockView, TermsView, Unshown, Via, WaiterView};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::insight::Blocker;
use crate::jobs::PauseBody;
use crate::locks::{HolderBody, LockMode, WaiterBody};
use crate::notes::SequenceBody;

/// What a holder takes, or a waiter asks for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Terms {
    /// All locks that were requested together, sorted by name. Locks that your API key may not read are left out.
    pub names: Vec<String>,
    /// How many permits were requested of each lock in `names`.
    pub permits: u32,
    /// The `limit` of the acquire: the most permits that all holders together may take. It is 1 for an exclusive lock,
    /// and null if there is no limit.
    pub limit: Option<u32>,
    /// `redis` or `terraform`, if the acquire came through that protocol. The server sets this field, so a client can't
    /// forge it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub via: Option<String>,
}

impl Terms {
    fn new(name: &str, terms: &TermsView) -> Self {
        let names =
            if terms.locks.is_empty() || terms.is_pool { vec![name.to_owned()] } else { names_of(&terms.locks) };
        let via = match terms.via {
            Via::Native => None,
            Via::Redis => Some("redis".to_owned()),
            Via::Terraform => Some("terraform".to_owned()),
        };
        Self { names, permits: terms.share.permits(), limit: terms.share.limit(), via }
    }
}

pub(crate) fn names_of(locks: &[LockKey]) -> Vec<String> {
    locks.iter().map(|lock| lock.name().to_owned()).collect()
}

/// A holder of a lock, as anybody may see it: never with its token or request id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "HolderBody")]
#[non_exhaustive]
pub struct Holder {
    /// Who it is.
    #[serde(flatten)]
    pub body: HolderBody,
    /// What it takes.
    #[serde(flatten)]
    pub terms: Terms,
}

impl Holder {
    pub(crate) fn new(name: &str, holder: &HolderView) -> Self {
        Self { body: holder.into(), terms: Terms::new(name, &holder.terms) }
    }
}

/// A waiter, as anybody may see it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "WaiterBody")]
#[non_exhaustive]
pub struct Waiter {
    /// Who it is.
    #[serde(flatten)]
    pub body: WaiterBody,
    /// Whether the waiter wants the lock exclusively or shared.
    pub mode: LockMode,
    /// What it asks for.
    #[serde(flatten)]
    pub terms: Terms,
    /// If the waiter asked for any one lock from a list: that list, without the locks that your API key may not read.
    /// The waiter's `names` then has only the lock that you asked about.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub any_of: Vec<String>,
}

/// The holders of one lock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Holders {
    /// Who holds the lock, the oldest first: at most 100, and fewer if they have long names or labels. In a 409 `held`
    /// error, the list may have only the oldest holder if very many acquires are refused at once.
    pub holders: Vec<Holder>,
    /// The total number of the lock's holders.
    pub holder_count: u64,
    /// The total number of permits that the lock's holders have taken.
    pub permits_taken: u64,
}

impl Holders {
    /// The holders of the lock `name`.
    #[must_use]
    pub fn new(name: &str, shown: &[HolderView], unshown: Unshown) -> Self {
        let show = |holder| Holder::new(name, holder);
        let permits: u64 = shown.iter().map(|holder| u64::from(holder.terms.share.permits())).sum();
        Self {
            holders: shown.iter().map(show).collect(),
            holder_count: shown.len() as u64 + unshown.holders,
            permits_taken: permits + unshown.permits,
        }
    }

    /// The only holder of the file lock `name`.
    #[must_use]
    pub fn of_file_lock(name: &str, body: HolderBody) -> Self {
        let terms = Terms { names: vec![name.to_owned()], permits: 1, limit: Some(1), via: None };
        Self { holders: vec![Holder { body, terms }], holder_count: 1, permits_taken: 1 }
    }
}

/// Who holds a lock and who waits for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "GetAnswer")]
#[non_exhaustive]
pub struct LockState {
    /// The lock.
    pub name: String,
    /// Who holds it.
    #[serde(flatten)]
    pub held: Holders,
    /// Who waits, in the order of the queue: at most the first 100. Always empty in a stale response.
    pub waiters: Vec<Waiter>,
    /// True if the node answered from its own data, which may be out of date.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stale: bool,
    /// The chain of blockers: the first entry blocks the lock's first waiter, and each further entry blocks the entry
    /// before it. Absent if it would only repeat `holders`. Also absent during the first second of a wait.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub chain: Vec<Blocker>,
    /// Set while the lock is paused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused: Option<PauseBody>,
    /// The lock's latest grant whose acquire had a `sequence` number, if there was one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sequence: Option<SequenceBody>,
}

impl LockState {
    /// The answer to a linearizable read of `name`.
    #[must_use]
    pub fn new(name: &str, view: &LockView, unshown: Unshown) -> Self {
        let show = |waiter: &WaiterView| Waiter {
            body: waiter.into(),
            mode: waiter.terms.share.mode().into(),
            terms: Terms::new(name, &waiter.terms),
            any_of: if waiter.terms.is_pool { names_of(&waiter.terms.locks) } else { Vec::new() },
        };
        let (held, waiters) = (Holders::new(name, &view.holders, unshown), view.waiters.iter().map(show).collect());
        Self { name: name.to_owned(), held, waiters, stale: false, chain: Vec::new(), paused: None, sequence: None }
    }
}

/// Locks that are held, in the order of their names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ListAnswer")]
#[non_exhaustive]
pub struct LockPage {
    /// One page of locks, all read at the same moment after the request arrived. A holder that took several locks in
    /// one request is listed under each lock.
    pub locks: Vec<HeldLock>,
    /// Give this as `after` to get the next page; null on the last page.
    pub next: Option<String>,
    /// True if your API key may read only some of the names that you asked for. Names that it may not read are left
    /// out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub filtered: bool,
}

impl LockPage {
    /// A page of these locks.
    #[must_use]
    pub fn new(locks: Vec<HeldLock>, has_more: bool) -> Self {
        Self { next: locks.last().filter(|_| has_more).map(|last| last.name.clone()), locks, filtered: false }
    }
}

/// A lock that is held.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[non_exhaustive]
pub struct HeldLock {
    /// The lock.
    pub name: String,
    /// Who holds it.
    #[serde(flatten)]
    pub held: Holders,
    /// Set while the lock is paused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused: Option<PauseBody>,
    /// The lock's latest grant whose acquire had a `sequence` number, if there was one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sequence: Option<SequenceBody>,
}

impl HeldLock {
    /// The lock `name` with these holders.
    #[must_use]
    pub fn new(name: &str, shown: &[HolderView], unshown: Unshown) -> Self {
        Self { name: name.to_owned(), held: Holders::new(name, shown, unshown), paused: None, sequence: None }
    }
}
