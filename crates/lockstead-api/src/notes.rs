//! Pauses of locks and sequence numbers: the bodies that change them, and how they are shown.

use std::collections::BTreeMap;

use lockstead_core::notes::{LockPause, NoteChange, Sequenced};
use lockstead_core::units::FENCE_MAX;
use lockstead_core::{Fence, LockKey};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::fault::Fault;
use crate::jobs::PauseBody;
use crate::locks::{lock, reason, rfc3339};

/// The longest pause that ends by itself, in milliseconds: ten years.
pub(crate) const PAUSE_MS_MAX: u64 = 3_650 * 86_400_000;

/// Pauses a lock. This replaces the reason and the end of an earlier pause.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct PauseLockBody {
    /// The lock. It can be paused even if nobody holds it.
    #[schemars(length(min = 1, max = 1_024))]
    pub name: String,
    /// Why you pause the lock, as free text of 1 to 256 bytes. Everybody who asks for the lock sees the reason.
    #[schemars(length(min = 1, max = 256))]
    pub reason: String,
    /// The pause ends by itself after this many milliseconds of wall time. By default, the pause lasts until you resume
    /// the lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = PAUSE_MS_MAX))]
    pub for_ms: Option<u64>,
}

impl PauseLockBody {
    /// Checks the fields against their limits.
    ///
    /// # Errors
    /// The field that is wrong.
    pub fn check(self) -> Result<(LockKey, NoteChange), Fault> {
        if self.for_ms.is_some_and(|ms| !(1..=PAUSE_MS_MAX).contains(&ms)) {
            return Err(Fault::Field("for_ms"));
        }
        Ok((lock(&self.name)?, NoteChange::Pause(reason(&self.reason)?, self.for_ms)))
    }
}

/// Forgets the sequence number of a lock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ResetSequenceBody {
    /// The lock.
    #[schemars(length(min = 1, max = 1_024))]
    pub name: String,
    /// The lock's `sequence.fence`, as `GET /v1/locks/get` shows it. If the lock has been granted with a sequence
    /// number again since you read that value, the reset fails with `superseded`.
    #[schemars(range(min = 1, max = FENCE_MAX.0))]
    pub fence: u64,
}

impl ResetSequenceBody {
    /// Checks the fields against their limits.
    ///
    /// # Errors
    /// The field that is wrong.
    pub fn check(self) -> Result<(LockKey, NoteChange), Fault> {
        if !(1..=FENCE_MAX.0).contains(&self.fence) {
            return Err(Fault::Field("fence"));
        }
        Ok((lock(&self.name)?, NoteChange::ResetSequence(Fence(self.fence))))
    }
}

/// The last grant of a lock that had a sequence number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct SequenceBody {
    /// The sequence number of the grant. Acquires with a lower number are refused.
    pub number: u64,
    /// The fencing token of the grant.
    pub fence: u64,
    /// When the lock was granted with this sequence number.
    pub acquired_at: String,
    /// The name of the holder's API key, if one was needed.
    pub key: Option<String>,
    /// The holder's labels, as far as they fit into 320 bytes.
    pub metadata: BTreeMap<String, String>,
}

impl From<&Sequenced> for SequenceBody {
    fn from(Sequenced { number, fence, at, key, labels }: &Sequenced) -> Self {
        Self {
            number: *number,
            fence: fence.0,
            acquired_at: rfc3339(*at),
            key: key.as_ref().map(|key| key.as_str().to_owned()),
            metadata: Vec::from(labels.clone()).into_iter().collect(),
        }
    }
}

impl From<&LockPause> for PauseBody {
    fn from(LockPause { pause, until }: &LockPause) -> Self {
        let mut body = Self::from(pause);
        body.until = until.map(rfc3339);
        body
    }
}
