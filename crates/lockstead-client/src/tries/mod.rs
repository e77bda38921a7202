//! Retries. A call to the [`nodes`] is a [`series`] of tries. The [`transport`] sends each, and the [`verdict`] on its
//! response says whether that decides the call, or is one of its [`failures`].

pub(crate) mod backoff;
pub(crate) mod failures;
pub(crate) mod json;
pub(crate) mod nodes;
pub(crate) mod series;
pub(crate) mod transport;
pub(crate) mod verdict;
