//! The [`guard`] that a program holds, and the [`end`] of its lock: a release, or a [`keep`].

pub(crate) mod end;
#[expect(clippy::module_inception, reason = "the main file of a part has its name, in every client")]
pub(crate) mod guard;
pub(crate) mod keep;
