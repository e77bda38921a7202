//! The pure core of Lockstead: names, fences, records, the table, the arbiter's decisions, lease-clock arithmetic.
//!
//! Nothing here reads a clock, draws a random number, performs I/O or is `async`: time, tokens and the table are passed
//! in, so the same state and the same input always give the same output.
//!
//! The client and the node both depend on this crate. So it also has two pure text helpers that both need, and that the
//! lock logic never calls: [`saved_text`] and [`HoldOff::notice`].
//!
//! This crate is internal to the `lockstead` program. Its public names stay, but its types may gain fields and
//! variants.

pub mod arbiter;
mod base;
mod compat;
mod formats;
pub mod history;
pub mod insight;
mod requests;
mod state;
pub mod table;

// The public paths of these modules leave out their folders.
pub use base::{encoding, identity, lease_clock, level, name, saved_text, units};
pub use formats::{v0, v1};
pub use requests::{request, shown, swap};
pub use state::{events, jobs, keys, notes, record, redisson, residue, terms};

pub use arbiter::fence_lift::LIFT_MAX;
pub use arbiter::{Arbiter, Decided, Limits, Now, Restating, Round, WaitedFor, Waits};
pub use base::identity::{ClusterId, Incarnation, NodeId};
pub use base::lease_clock::{ClockReading, LeaseClock};
pub use base::level::Level;
pub use base::name::{
    BreakReason, KeyName, LockKey, LockName, Metadata, NameError, NamespaceName, OwnerName, RequestId,
};
pub use base::units::{Fence, LeaseTime, LocalTime, Token, Ttl, TtlError, WallTime};
#[doc(hidden)]
pub use compat::Drain;
pub use compat::SessionId;
pub use formats::outcomes::OutcomeView;
pub use requests::request::{
    Acquire, Answer, Break, Broken, Cancel, Get, GiveBack, Grant, HeldBy, HolderView, Limited, LockView, Op, Outcome,
    Proof, Release, Renew, Renewal, Request, RequestNumber, WaiterView,
};
pub use requests::shown::{MayRead, TermsView, Unshown};
pub use state::jobs::Jobs;
pub use state::keys::{
    Caller, Denied, Key, KeyAction, KeyChange, KeyHash, KeyRefusal, KeySecret, Keys, Readable, Scope, Target, Verb,
};
pub use state::record::{Batch, BatchEncoder, Cooldown, DropReason, Hold, Live, Mode, Record};
pub use state::residue::{FencesUsedUp, HoldOff, Residue};
pub use state::terms::{Extent, Share, Terms, Via};
pub use table::{Applied, Holders, Table};
