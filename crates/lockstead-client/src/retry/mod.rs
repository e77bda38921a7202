//! Retries and hedging. A call to the [`nodes`] runs a [`retry_loop`], which has [`send`] make each try. The [`verdict`] on
//! the response says whether that decides the call, or is one of its [`failures`].

pub(crate) mod backoff;
pub(crate) mod failures;
pub(crate) mod json;
pub(crate) mod nodes;
pub(crate) mod retry_loop;
pub(crate) mod send;
pub(crate) mod verdict;
