//! The steps of a pipeline: commands that work under their owner's hold, and keep it until they have ended.

use serde::{Deserialize, Serialize};

use crate::base::units::{LeaseTime, Token};

/// The most steps of one hold at a time. A matrix on GitHub has up to this many jobs.
pub const STEPS_MAX: usize = 256;

/// The name of a step, which its client draws at random. Whoever knows it can end the step, so it is a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StepId(pub Token);

/// A step that has begun, and has not reported its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunningStep {
    /// Its id.
    pub id: StepId,
    /// When it expires unless it is renewed. That is never after the deadline of its hold.
    pub deadline: LeaseTime,
}

/// The steps of one hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Steps {
    /// 1 to [`STEPS_MAX`] of them. One that has expired stays until a request changes the steps.
    pub running: Vec<RunningStep>,
    /// The hold was released, and ends with the last of these steps.
    pub is_released: bool,
}
