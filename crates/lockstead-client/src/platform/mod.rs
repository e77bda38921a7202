//! The machine: its clocks, entropy, time zone and TCP connections, and the process.
//!
//! `lockstead-sim-client` builds the other folders over a simulated machine, so they must not reach past this one.

pub(crate) mod clock;
pub(crate) mod connect;
pub(crate) mod endpoint;
pub(crate) mod log;
pub(crate) mod os;
pub(crate) mod process;
pub(crate) mod random;
pub(crate) mod zone;
