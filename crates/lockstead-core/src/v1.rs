//! Requests and outcomes in the frames of level 1, frozen.
//!
//! These are serde's remote definitions of today's types. A field that level 1 lacks is skipped, so a value may be
//! written this way only if its `level()` is 1. A new field or variant does not compile until it is listed here.
//!
//! Records need no second form: level 2 only adds variants to them.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::jobs::{Due, JobChange, JobRefusal, RunResult};
use crate::keys::{Denied, KeyChange, KeyRefusal, Verb};
use crate::name::{KeyName, LockKey, Metadata, OwnerName, RequestId};
use crate::record::{Cooldown, Mode};
use crate::request::{Break, Broken, Get, GiveBack, Grant, Limited, Renew, Renewal};
use crate::shown::{TermsView, Unshown};
use crate::swap::{Found, Swap};
use crate::terms::Extent;
use crate::units::{Fence, Token, Ttl, WallTime};

/// Reads and writes a list of a type by its remote definition.
macro_rules! list_of {
    ($module:ident, $type:ty, $form:literal) => {
        mod $module {
            use super::{Deserialize, Deserializer, Serialize, Serializer};

            #[derive(Serialize, Deserialize)]
            struct Item(#[serde(with = $form)] $type);

            pub(super) fn serialize<S: Serializer>(list: &[$type], serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_seq(list.iter().cloned().map(Item))
            }

            pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<$type>, D::Error> {
                Ok(Vec::<Item>::deserialize(deserializer)?.into_iter().map(|item| item.0).collect())
            }
        }
    };
}

list_of!(holders, crate::HolderView, "super::HolderView");
list_of!(waiters, crate::WaiterView, "super::WaiterView");

/// The form of [`crate::Op`], for `#[serde(with = "v1::Op")]`.
#[derive(Serialize, Deserialize)]
#[serde(remote = "crate::Op")]
#[expect(missing_docs, reason = "the variants are those of the remote type")]
pub enum Op {
    Acquire(#[serde(with = "Acquire")] crate::Acquire),
    Release(#[serde(with = "Release")] crate::Release),
    Renew(Renew),
    Get(Get),
    GiveBack(GiveBack),
    Break(Break),
    Key(KeyChange),
    #[serde(skip)]
    Job(JobChange),
    #[serde(skip)]
    Swap(Swap),
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "crate::Acquire")]
struct Acquire {
    lock: LockKey,
    ttl: Ttl,
    wait_ms: u64,
    queued_ms: u64,
    owner: Option<OwnerName>,
    request_id: Option<RequestId>,
    delay_ms: u64,
    metadata: Metadata,
    unless_done: bool,
    #[serde(skip)]
    mode: Mode,
    #[serde(skip)]
    extent: Extent,
    #[serde(skip)]
    due: Option<Box<Due>>,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "crate::Release")]
struct Release {
    lock: LockKey,
    token: Option<Token>,
    #[serde(skip)]
    result: Option<RunResult>,
}

/// The form of [`crate::Outcome`], for `#[serde(with = "v1::Outcome")]`.
#[derive(Serialize, Deserialize)]
#[serde(remote = "crate::Outcome")]
#[expect(missing_docs, reason = "the variants are those of the remote type")]
pub enum Outcome {
    Granted(Grant),
    Held(#[serde(with = "HeldBy")] crate::HeldBy),
    LimitExceeded {
        what: Limited,
        limit: u64,
        current: u64,
    },
    RequestIdReused,
    Released,
    Renewed(Renewal),
    NotHolder,
    Got(#[serde(with = "LockView")] crate::LockView),
    NotHeld,
    GaveBack,
    Broken(Broken),
    Denied(Denied),
    KeyChanged,
    KeyRefused(KeyRefusal),
    #[serde(skip)]
    NeedsUpgrade,
    #[serde(skip)]
    DeniedFurther {
        verb: Verb,
        lock: Option<LockKey>,
    },
    #[serde(skip)]
    BrokenSeveral(Broken, Vec<LockKey>),
    #[serde(skip)]
    GotPart(crate::LockView, Unshown),
    #[serde(skip)]
    JobChanged,
    #[serde(skip)]
    JobRefused(JobRefusal),
    #[serde(skip)]
    Swapped,
    #[serde(skip)]
    Seen(Vec<Found>),
    #[serde(skip)]
    OtherKey,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "crate::HeldBy")]
struct HeldBy {
    #[serde(with = "holders")]
    holders: Vec<crate::HolderView>,
    queue_len: u64,
    hold_off_ms: u64,
    is_done: bool,
    #[serde(skip)]
    unshown: Unshown,
    #[serde(skip)]
    lock: Option<LockKey>,
    #[serde(skip)]
    running_period: Option<WallTime>,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "crate::LockView")]
struct LockView {
    #[serde(with = "holders")]
    holders: Vec<crate::HolderView>,
    #[serde(with = "waiters")]
    waiters: Vec<crate::WaiterView>,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "crate::HolderView")]
struct HolderView {
    fence: Fence,
    owner: Option<OwnerName>,
    key: Option<KeyName>,
    mode: Mode,
    acquired_at: WallTime,
    left_ms: u64,
    metadata: Metadata,
    cooldown: Option<Cooldown>,
    done: bool,
    #[serde(skip)]
    terms: TermsView,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "crate::WaiterView")]
struct WaiterView {
    owner: Option<OwnerName>,
    waiting_ms: u64,
    metadata: Metadata,
    #[serde(skip)]
    terms: TermsView,
}
