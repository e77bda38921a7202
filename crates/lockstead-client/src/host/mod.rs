//! The machine: its clocks, entropy, time zone and TCP connections.

pub(crate) mod clock;
pub(crate) mod connect;
pub(crate) mod endpoint;
pub(crate) mod platform;
pub(crate) mod random;
pub(crate) mod zone;
