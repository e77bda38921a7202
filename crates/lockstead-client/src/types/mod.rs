//! Requests, outcomes and errors, as callers see them.

pub(crate) mod error;
pub(crate) mod lease;
pub(crate) mod not_acquired;
pub(crate) mod outcome;
pub(crate) mod request;
pub(crate) mod schedule;
pub(crate) mod terms;
