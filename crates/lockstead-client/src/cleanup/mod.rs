//! The [`release`] of a token, and the [`cancel`] after an acquire. The [`queue`] repeats those that no node has answered.

pub(crate) mod cancel;
pub(crate) mod queue;
pub(crate) mod release;
