//! The parts of the replicated state: holds, keys, jobs and notes, the records that change them, and the events that
//! report a change. The table puts these parts together.

pub mod events;
pub(crate) mod hold;
pub mod jobs;
pub mod keys;
pub mod notes;
pub(crate) mod record;
pub mod redisson;
pub mod residue;
pub mod steps;
pub mod terms;
