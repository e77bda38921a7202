//! The tokens that this process holds.
//!
//! Several clients can have one token. So the [`registry`] knows the [`status`] of all guards, and the releases that a grant
//! may cross.

pub(crate) mod caller_holds;
mod crossings;
#[expect(clippy::module_inception, reason = "the main file of a part has its name, in every client")]
pub(crate) mod registry;
pub(crate) mod status;
