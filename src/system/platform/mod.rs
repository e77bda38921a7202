//! The calls that only Linux has, and their POSIX form for macOS. `src/build.rs` chooses one.
//!
//! The POSIX form knows a job only as a process group, and never learns who sent a signal. `docs/exec-reference.md` says what that
//! means for users.

#[cfg(not(posix_form))]
mod linux;
#[cfg(posix_form)]
mod posix;

#[cfg(not(posix_form))]
pub(crate) use linux::*;
#[cfg(posix_form)]
pub(crate) use posix::*;
