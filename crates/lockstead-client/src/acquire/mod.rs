//! One acquire, from its turn to its last trace.
//!
//! A [`call`] waits for its turn among the [`waiters`] of its lock, and for its [`admission`]. If it may have
//! [`leftovers`] at the nodes, it cancels them. What no node answers is repeated by [`chores`].

pub(crate) mod admission;
pub(crate) mod call;
pub(crate) mod chores;
pub(crate) mod leftovers;
pub(crate) mod limit;
pub(crate) mod waiters;
