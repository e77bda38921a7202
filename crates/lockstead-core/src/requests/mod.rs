//! The arbiter's input and output: requests, their outcomes, and the views of a lock that outcomes carry.

pub mod request;
pub mod shown;
pub mod swap;
