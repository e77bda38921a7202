//! One acquire [`call`], from its turn to a valid grant.

pub(crate) mod call;
