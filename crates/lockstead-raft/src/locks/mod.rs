//! The path of a request: `requests` brings it to the leader, and `leader` decides it. `scripts` shares the scripts of
//! Redis clients between nodes.

pub(crate) mod leader;
pub(crate) mod requests;
pub(crate) mod scripts;
