//! The calls that programs make: [`client`] has the client and the calls of the HTTP API, and [`lock`] the usual ways to
//! take a lock. The other files add one subject each.
//!
//! The other clients call this part `api`. Here that is the public name of `lockstead_api`.

// These two come first, so that the documentation of `Client` begins with `connect`.
pub(crate) mod client;
pub(crate) mod lock;

#[cfg(unix)]
pub(crate) mod files;
pub(crate) mod program;
