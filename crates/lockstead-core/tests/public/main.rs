//! The tests that use only the public interface of the crate. They are one binary, so that they run side by side.

mod bounded_tail;
mod convergence;
mod log_format;
mod memory;
#[path = "../../../../tests/rust/harness/mutations.rs"]
mod mutations;
mod parsing;
#[path = "../../../../tests/rust/harness/rerun.rs"]
mod rerun;
