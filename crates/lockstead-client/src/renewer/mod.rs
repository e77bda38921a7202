//! Renewals. A [`renewer`] has each [`hold`] in its [`queue`], and sends those that are due as a [`batch`]. It puts a hold
//! back after its renewal, whether that has succeeded or failed. [`renew`] is the call for a single token.

pub(crate) mod batch;
pub(crate) mod hold;
pub(crate) mod queue;
pub(crate) mod renew;
#[expect(clippy::module_inception, reason = "the main file of a part has its name, in every client")]
pub(crate) mod renewer;
