//! Values that a newer node may send. An unknown value is read as the known one that promises least.

use serde::{Deserialize, Deserializer};

use crate::cluster::MemberRole;
use crate::locks::{CooldownBody, CooldownWhy, LockMode};

/// An unknown mode is read as `Exclusive`.
impl<'de> Deserialize<'de> for LockMode {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(if String::deserialize(deserializer)? == "shared" { Self::Shared } else { Self::Exclusive })
    }
}

/// An unknown role is read as `Learner`: nobody should count on its vote.
impl<'de> Deserialize<'de> for MemberRole {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(match String::deserialize(deserializer)?.as_str() {
            "leader" => Self::Leader,
            "follower" => Self::Follower,
            _ => Self::Learner,
        })
    }
}

/// An unknown cause is read as `Expired`.
impl<'de> Deserialize<'de> for CooldownWhy {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(if String::deserialize(deserializer)? == "broken" { Self::Broken } else { Self::Expired })
    }
}

/// An unknown `why` goes before the reason: see [`CooldownBody::unknown_why`].
impl<'de> Deserialize<'de> for CooldownBody {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        struct Said {
            why: String,
            reason: Option<String>,
        }
        let Said { why, reason } = Said::deserialize(deserializer)?;
        Ok(match (why.as_str(), reason) {
            ("broken", reason) => Self { why: CooldownWhy::Broken, reason },
            ("expired", reason) => Self { why: CooldownWhy::Expired, reason },
            (_, None) => Self { why: CooldownWhy::Expired, reason: Some(why) },
            (_, Some(reason)) => Self { why: CooldownWhy::Expired, reason: Some(format!("{why}: {reason}")) },
        })
    }
}

impl CooldownBody {
    /// The node's own words, if the lock was lost in a way that this version does not know. `why` is `Expired` then.
    #[must_use]
    pub fn unknown_why(&self) -> Option<&str> {
        // A lock that has really expired has no reason.
        self.reason.as_deref().filter(|_| self.why == CooldownWhy::Expired)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::from_str;

    use super::*;

    #[test]
    fn unknown_values_are_read_as_those_that_promise_least() {
        assert_eq!(
            from_str::<[LockMode; 2]>(r#"["shared","semaphore"]"#).unwrap(),
            [LockMode::Shared, LockMode::Exclusive]
        );
        assert_eq!(from_str::<MemberRole>(r#""witness""#).unwrap(), MemberRole::Learner);
        from_str::<MemberRole>("7").unwrap_err();
    }

    #[test]
    fn an_unknown_cause_of_a_cooldown_is_not_lost() {
        let unknown_why = |json| from_str::<CooldownBody>(json).unwrap().unknown_why().map(str::to_owned);
        assert_eq!(unknown_why(r#"{"why":"revoked","reason":"stuck"}"#).unwrap(), "revoked: stuck");
        assert_eq!(unknown_why(r#"{"why":"revoked"}"#).unwrap(), "revoked");
        assert_eq!(unknown_why(r#"{"why":"broken","reason":"stuck"}"#), None);
        assert_eq!(unknown_why(r#"{"why":"expired","reason":null}"#), None);
    }
}
