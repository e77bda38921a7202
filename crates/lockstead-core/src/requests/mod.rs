//! The arbiter's input and output: requests, their outcomes, and the views of a lock that outcomes carry.

pub(crate) mod caller_holds;
pub mod request;
pub mod shown;
pub mod swap;
