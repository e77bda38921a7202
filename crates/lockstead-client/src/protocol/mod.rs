//! Requests, outcomes and errors, as callers see them.

pub(crate) mod error;
pub(crate) mod in_the_way;
pub(crate) mod lease;
pub(crate) mod outcome;
pub(crate) mod request;
pub(crate) mod schedule;
pub(crate) mod terms;
