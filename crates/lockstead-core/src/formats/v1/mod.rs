//! Requests and outcomes in the frames of level 1, frozen.
//!
//! A value that level 1 can't carry whole fails to encode, so a wrong `level()` can't make it lose a field:
//! - An enum has a remote definition for serde. A newer variant is marked `skip`, and serde refuses to write it.
//! - A struct that has gained fields has a form of level 1 in `forms.rs`, whose `TryFrom` refuses a newer field that is
//!   set.
//!
//! A new variant or field of these types does not compile until it is listed. The other types have not changed since
//! level 1, and are written as they are. Give such a type a form before you change it.
//!
//! Records need no second form: level 2 only adds variants to them.

mod forms;

use serde::{Deserialize, Serialize};

use crate::base::name::LockKey;
use crate::requests::request::{self, Break, Broken, Cancel, Get, GiveBack, Grant, Renew, Renewal};
use crate::requests::shown::Unshown;
use crate::requests::swap::{Found, Swap};
use crate::state::jobs::{JobChange, JobRefusal, JobSetting};
use crate::state::keys::{Denied, KeyChange, KeyRefusal, Verb};
use crate::state::notes::{LockNotes, LockPause, NoteChange, Sequenced};

use forms::converted;

/// The form of [`request::Op`], for `#[serde(with = "v1::Op")]`.
#[derive(Serialize, Deserialize)]
#[serde(remote = "request::Op")]
#[expect(missing_docs, reason = "the variants are those of the remote type")]
pub enum Op {
    Acquire(#[serde(with = "converted")] request::Acquire),
    Release(#[serde(with = "converted")] request::Release),
    Renew(Renew),
    Get(Get),
    GiveBack(GiveBack),
    Break(Break),
    Key(KeyChange),
    #[serde(skip)]
    Job(JobChange),
    #[serde(skip)]
    Swap(Swap),
    #[serde(skip)]
    SetJob(LockKey, JobSetting),
    #[serde(skip)]
    Cancel(Cancel),
    #[serde(skip)]
    Note(LockKey, NoteChange),
}

/// The form of [`request::Outcome`], for `#[serde(with = "v1::Outcome")]`.
#[derive(Serialize, Deserialize)]
#[serde(remote = "request::Outcome")]
#[expect(missing_docs, reason = "the variants are those of the remote type")]
pub enum Outcome {
    Granted(Grant),
    Held(#[serde(with = "converted")] request::HeldBy),
    LimitExceeded {
        #[serde(with = "Limited")]
        what: request::Limited,
        limit: u64,
        current: u64,
    },
    RequestIdReused,
    Released,
    Renewed(Renewal),
    NotHolder,
    Got(#[serde(with = "converted")] request::LockView),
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
    GotPart(request::LockView, Unshown),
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
    #[serde(skip)]
    GrantedFromPool(Grant, LockKey),
    #[serde(skip)]
    Cancelled,
    #[serde(skip)]
    CancelNoted,
    #[serde(skip)]
    Paused(LockKey, Box<LockPause>),
    #[serde(skip)]
    Superseded(LockKey, Box<Sequenced>),
    #[serde(skip)]
    GotNoted(request::LockView, Unshown, Box<LockNotes>),
    #[serde(skip)]
    FailedCheck(String),
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "request::Limited")]
enum Limited {
    Locks,
    Bytes,
    Fences,
    LocksOfKey,
    #[serde(skip)]
    Jobs,
    #[serde(skip)]
    JobBytes,
    #[serde(skip)]
    JobsOfKey,
    #[serde(skip)]
    Pauses,
    #[serde(skip)]
    Sequences,
    #[serde(skip)]
    SequencesOfKey,
}

#[cfg(test)]
mod tests;
