//! The version of a membership, and a node's lag. Both responses and errors have them.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The log id of a membership: it changes whenever the membership does, and each time that a member is started again.
///
/// Written as `<term>-<index>`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
pub struct MembershipId {
    /// The term of its leader.
    pub term: u64,
    /// Its log index.
    pub index: u64,
}

impl fmt::Display for MembershipId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.term, self.index)
    }
}

impl FromStr for MembershipId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (term, index) = text.split_once('-').unwrap_or_default();
        let id = plain_number(term).zip(plain_number(index)).map(|(term, index)| Self { term, index });
        id.ok_or("a membership's id is TERM-INDEX, as in 3-17")
    }
}

impl TryFrom<String> for MembershipId {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<MembershipId> for String {
    fn from(id: MembershipId) -> Self {
        id.to_string()
    }
}

/// What a node still lacks of the leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[non_exhaustive]
pub struct ToGo {
    /// The number of missing log entries.
    pub entries: u64,
    /// The size of the missing entries in bytes, estimated from the average size of a log entry.
    pub bytes: u64,
}

impl ToGo {
    /// This many entries, of this size.
    #[must_use]
    pub fn new(entries: u64, bytes: u64) -> Self {
        Self { entries, bytes }
    }
}

/// Reads a number in digits alone, without a sign.
pub(crate) fn plain_number<T: FromStr>(text: &str) -> Option<T> {
    text.parse().ok().filter(|_| text.bytes().all(|byte| byte.is_ascii_digit()))
}
