//! Connections between nodes, and their TLS.

pub(crate) mod peer;
pub(crate) mod tls;
