//! Numbers that must not be mixed up: moments, lengths, fences, tokens.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A moment on the cluster's clock: milliseconds of lease time since the lineage began, issued by the leader only.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LeaseTime(pub u64);

/// A moment on one node's own clock: milliseconds since that node started. Never compared across nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct LocalTime(pub u64);

/// A wall-clock moment: milliseconds since the Unix epoch. No lock expires by it; API keys do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct WallTime(pub u64);

/// A number that rises with every grant of a lineage; one counter for the whole cluster, at most 2^53 − 1.
///
/// A resource that remembers the highest fence it has seen can refuse a writer that was overtaken (Kleppmann, "How to
/// do distributed locking", 2016).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Fence(pub u64);

/// The largest fence: the largest integer that every JSON reader keeps exact (RFC 8259, section 6).
pub const FENCE_MAX: Fence = Fence((1 << 53) - 1);

impl LeaseTime {
    /// This moment plus a length in milliseconds.
    #[must_use]
    pub fn plus_ms(self, length_ms: u64) -> Self {
        Self(self.0.saturating_add(length_ms))
    }

    /// Milliseconds from `earlier` to this moment, 0 if it is not earlier.
    #[must_use]
    pub fn ms_since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl LocalTime {
    /// This moment plus a length in milliseconds.
    #[must_use]
    pub fn plus_ms(self, length_ms: u64) -> Self {
        Self(self.0.saturating_add(length_ms))
    }

    /// Milliseconds from `earlier` to this moment, 0 if it is not earlier.
    #[must_use]
    pub fn ms_since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

/// The secret that proves a hold: 128 random bits, fresh at every grant, made by the leader.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Token(pub [u8; 16]);

impl Token {
    /// Reads 32 lower-case hex digits; anything else is no token of ours.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let digits = text.as_bytes();
        if digits.len() != 32 {
            return None;
        }
        // The digits are random, so a branch for each would often be mispredicted.
        let is_hex =
            digits.iter().fold(true, |all, digit| all & (digit.is_ascii_digit() | (b'a'..=b'f').contains(digit)));
        let value = |digit: u8| (digit & 0xf) + 9 * (digit >> 6);
        is_hex.then(|| Self(std::array::from_fn(|at| value(digits[2 * at]) << 4 | value(digits[2 * at + 1]))))
    }

    /// A checksum of 32 bits, followed by zeros. The history recognises a token by it, and can't give the token away.
    #[must_use]
    pub fn fingerprint(self) -> Self {
        Self(std::array::from_fn(
            |at| if at < 4 { self.0[at..].iter().step_by(4).fold(0, |sum, it| sum ^ it) } else { 0 },
        ))
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

/// A secret is not for logs.
impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(..)")
    }
}

/// How long a hold lasts without a renewal: a length in milliseconds within the allowed range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Ttl(u64);

/// A TTL outside the allowed range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a TTL above 0 must be {min_ms} to {max_ms} ms")]
pub struct TtlError {
    /// The shortest TTL, in milliseconds.
    pub min_ms: u64,
    /// The longest TTL, in milliseconds.
    pub max_ms: u64,
}

impl Ttl {
    /// The TTL of a request that names none, zero or a negative one.
    pub const DEFAULT: Self = Self(30_000);
    /// The shortest TTL that can be asked for, in milliseconds.
    pub const MIN_MS: u64 = 100;
    /// The longest TTL unless configured otherwise, in milliseconds.
    pub const MAX_MS_DEFAULT: u64 = 86_400_000;

    /// Takes what a request asked for: nothing, zero and negative mean [`Ttl::DEFAULT`].
    ///
    /// # Errors
    /// [`TtlError`] below [`Ttl::MIN_MS`] or above `max_ms`.
    pub fn from_request(ttl_ms: Option<i64>, max_ms: u64) -> Result<Self, TtlError> {
        let Some(asked_ms) = ttl_ms.and_then(|ms| u64::try_from(ms).ok()).filter(|ms| *ms > 0) else {
            return Ok(Self::DEFAULT);
        };
        if (Self::MIN_MS..=max_ms).contains(&asked_ms) {
            Ok(Self(asked_ms))
        } else {
            Err(TtlError { min_ms: Self::MIN_MS, max_ms })
        }
    }

    /// The length in milliseconds.
    #[must_use]
    pub fn as_ms(self) -> u64 {
        self.0
    }
}

/// A length for people, in the two largest units that say something: `23 h 59 min`, `41 s`.
#[must_use]
pub fn in_words(length_ms: u64) -> String {
    let seconds = length_ms / 1_000;
    let ((first, unit), (rest, smaller)) = match seconds {
        0 => return format!("{length_ms} ms"),
        1..60 => return format!("{seconds} s"),
        60..3_600 => ((seconds / 60, "min"), (seconds % 60, "s")),
        3_600..86_400 => ((seconds / 3_600, "h"), (seconds / 60 % 60, "min")),
        _ => ((seconds / 86_400, "d"), (seconds / 3_600 % 24, "h")),
    };
    if rest == 0 { format!("{first} {unit}") } else { format!("{first} {unit} {rest} {smaller}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_length_for_people_has_two_units_at_the_most() {
        let said = [0, 999, 41_999, 60_000, 125_000, 86_399_000, 86_400_000, 90_000_000].map(in_words);
        assert_eq!(said, ["0 ms", "999 ms", "41 s", "1 min", "2 min 5 s", "23 h 59 min", "1 d", "1 d 1 h"]);
    }
}
