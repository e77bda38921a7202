//! The limits on a client's acquires. A call waits for its turn among the [`waiters`] of its lock, and for its
//! [`admission`] under the [`limit`].

#[expect(clippy::module_inception, reason = "the main file of a part has its name, in every client")]
pub(crate) mod admission;
pub(crate) mod limit;
pub(crate) mod waiters;
