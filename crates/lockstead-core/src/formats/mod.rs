//! The released formats of the log and of the frames between nodes.
//!
//! A released variant can't gain a field. So some records and outcomes have *twins*: later variants that say the same,
//! and more. For example, `GotPart` and `GotNoted` are twins of `Got`.
//!
//! Invariants:
//! 1. Only this module builds or matches twins, so no other code can overlook one.
//! 2. A constructor picks the oldest twin that can carry its arguments, because that is what the last release writes.

pub(crate) mod batch;
pub(crate) mod outcomes;
pub(crate) mod records;
pub mod v0;
