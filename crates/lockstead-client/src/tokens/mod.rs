//! The calls that [`renew`] and [`release`] a token, and what this process knows about its tokens.
//!
//! Several clients can have one token. So [`process`] knows the [`standing`] of all guards, and the releases that a grant
//! may cross.

mod crossings;
pub(crate) mod own_holds;
pub(crate) mod process;
pub(crate) mod release;
pub(crate) mod renew;
pub(crate) mod standing;
