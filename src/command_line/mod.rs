//! The command line as a whole.

pub(crate) mod args;
pub(crate) mod help;
pub(crate) mod input;
#[cfg(test)]
mod reference;
