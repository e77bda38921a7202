//! Items that exist only for programs written against an earlier release.

use serde::{Deserialize, Serialize};

/// The id of a session. No hold has one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SessionId(pub u64);
