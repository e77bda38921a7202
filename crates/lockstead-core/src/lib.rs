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
mod compat;
pub mod encoding;
pub mod events;
mod fence_lift;
mod formats;
pub mod history;
pub mod identity;
mod ids;
pub mod insight;
pub mod jobs;
pub mod keys;
pub mod lease_clock;
pub mod level;
pub mod name;
pub mod notes;
pub mod record;
pub mod redisson;
pub mod request;
pub mod residue;
pub mod saved_text;
pub mod shown;
pub mod swap;
pub mod table;
pub mod terms;
pub mod units;
pub mod v0;
pub mod v1;

pub use arbiter::{Arbiter, Decided, Limits, Now, Restating, Round, WaitedFor, Waits};
#[doc(hidden)]
pub use compat::Drain;
pub use compat::SessionId;
pub use fence_lift::LIFT_MAX;
pub use formats::outcomes::OutcomeView;
pub use identity::{ClusterId, Incarnation, NodeId};
pub use jobs::Jobs;
pub use keys::{
    Caller, Denied, Key, KeyAction, KeyChange, KeyHash, KeyRefusal, KeySecret, Keys, Readable, Scope, Target, Verb,
};
pub use lease_clock::{ClockReading, LeaseClock};
pub use level::Level;
pub use name::{BreakReason, KeyName, LockKey, LockName, Metadata, NameError, NamespaceName, OwnerName, RequestId};
pub use record::{Batch, BatchEncoder, Cooldown, DropReason, Hold, Live, Mode, Record};
pub use request::{
    Acquire, Answer, Break, Broken, Cancel, Get, GiveBack, Grant, HeldBy, HolderView, Limited, LockView, Op, Outcome,
    Proof, Release, Renew, Renewal, Request, RequestNumber, WaiterView,
};
pub use residue::{FencesUsedUp, HoldOff, Residue};
pub use shown::{MayRead, TermsView, Unshown};
pub use table::{Applied, Holders, Table};
pub use terms::{Extent, Share, Terms, Via};
pub use units::{Fence, LeaseTime, LocalTime, Token, Ttl, TtlError, WallTime};
