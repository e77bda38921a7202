//! Names, numbers, levels and their encoding. Nothing here knows what a hold is.

pub mod encoding;
pub mod identity;
pub(crate) mod ids;
pub mod lease_clock;
pub mod level;
pub mod name;
pub mod saved_text;
pub mod units;
pub(crate) mod watched;
