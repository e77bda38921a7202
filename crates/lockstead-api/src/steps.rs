//! The body and the answer of the call for the steps of a pipeline.

use lockstead_core::units::FENCE_MAX;
use lockstead_core::{Fence, LockKey, OwnerName, StepChange, StepId, StepReport, Token, Ttl};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::fault::Fault;
use crate::locks::{Secret, at_most, lock, owner};

/// Changes an owner's hold. Give at most one of `begin`, `renew`, `end` and `release`. Without any, the call only reports the
/// hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct StepBody {
    /// The lock.
    #[schemars(length(min = 1, max = 1_024))]
    pub name: String,
    /// The owner who holds the lock.
    #[schemars(length(min = 1, max = 256))]
    pub owner: String,
    /// Begin a step with this ID: 32 random lower-case hex digits. Keep it as secret as a lock token. This also renews the
    /// hold.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub begin: Option<Secret>,
    /// Renew the step with this ID, and its hold. A step that has ended or expired can't be renewed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub renew: Option<Secret>,
    /// With `begin` or `renew`: how long the step lasts from now on, in milliseconds. The default and the maximum is the
    /// hold's TTL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<i64>,
    /// End the step with this ID.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub end: Option<Secret>,
    /// Release the hold, if it has this fencing token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub release: Option<u64>,
    /// With `release`, after 409 `other_use`: the `use_number` of that error. The default is 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = FENCE_MAX.0))]
    pub use_number: Option<u64>,
}

impl StepBody {
    /// The body that asks for this change.
    #[must_use]
    pub fn new(name: &str, owner: &str, change: StepChange) -> Self {
        let body = Self { name: name.to_owned(), owner: owner.to_owned(), ..Self::default() };
        let in_ms = |ttl: Option<Ttl>| ttl.map(|ttl| ttl.as_ms().cast_signed());
        match change {
            StepChange::Find => body,
            StepChange::Begin(id, ttl) => Self { begin: Some(id.0.into()), ttl_ms: in_ms(ttl), ..body },
            StepChange::Renew(id, ttl) => Self { renew: Some(id.0.into()), ttl_ms: in_ms(ttl), ..body },
            StepChange::End(id) => Self { end: Some(id.0.into()), ..body },
            StepChange::Release(fence, number) => {
                Self { release: Some(fence.0), use_number: (number > 0).then_some(number), ..body }
            }
        }
    }

    /// Checks the fields against their limits.
    ///
    /// # Errors
    /// The field that is wrong.
    pub fn check(self, ttl_ms_max: u64) -> Result<(LockKey, OwnerName, StepChange), Fault> {
        let id = |text: Secret, field| Token::parse(text.as_str()).map(StepId).ok_or(Fault::Field(field));
        let ttl = self.ttl_ms.map(|ttl_ms| Ttl::from_request(Some(ttl_ms), ttl_ms_max)).transpose();
        let ttl = ttl.map_err(|_| Fault::Field("ttl_ms"))?;
        if self.use_number.is_some() && self.release.is_none() {
            return Err(Fault::UseNumberWithoutRelease);
        }
        let use_number = at_most(FENCE_MAX.0, self.use_number).ok_or(Fault::Field("use_number"))?;
        let change = match (self.begin, self.renew, self.end, self.release) {
            (Some(begin), None, None, None) => StepChange::Begin(id(begin, "begin")?, ttl),
            (None, Some(renew), None, None) => StepChange::Renew(id(renew, "renew")?, ttl),
            (None, None, ..) if ttl.is_some() => return Err(Fault::TtlWithoutStep),
            (None, None, Some(end), None) => StepChange::End(id(end, "end")?),
            (None, None, None, Some(fence)) if (1..=FENCE_MAX.0).contains(&fence) => {
                StepChange::Release(Fence(fence), use_number)
            }
            (None, None, None, Some(_)) => return Err(Fault::Field("release")),
            (None, None, None, None) => StepChange::Find,
            _ => return Err(Fault::SeveralStepChanges),
        };
        Ok((lock(&self.name)?, owner(&self.owner)?, change))
    }
}

/// The step's lease after `begin` and `renew`, and otherwise the state of the hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct StepAnswer {
    /// The lock.
    pub name: String,
    /// The fencing token of the hold.
    #[schemars(with = "u64")]
    pub fence: Fence,
    /// After `begin` and `renew`: the step's TTL, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<u64>,
    /// After `begin` and `renew`: the time that the step had left when the response was written, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_in_ms: Option<u64>,
    /// After the other calls: true if the hold is released. It has ended if `steps` is 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub released: Option<bool>,
    /// After the other calls: how many steps are still running.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub steps: Option<u64>,
}

impl StepAnswer {
    /// The answer with the state of a hold. A renewal gets a [`RenewAnswer`](crate::RenewAnswer), whose fields are among
    /// these.
    #[must_use]
    pub fn new(name: &str, StepReport { fence, is_released, steps }: StepReport) -> Self {
        let name = name.to_owned();
        Self { name, fence, ttl_ms: None, expires_in_ms: None, released: Some(is_released), steps: Some(steps) }
    }

    /// The state of the hold; `None` after `begin` and `renew`.
    #[must_use]
    pub fn report(&self) -> Option<StepReport> {
        Some(StepReport { fence: self.fence, is_released: self.released?, steps: self.steps? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse;

    const ID: StepId = StepId(Token([0xab; 16]));

    fn read(body: &str) -> Result<StepChange, String> {
        let read = parse(body.as_bytes(), 60_000, |body: StepBody| body.check(60_000));
        read.map(|(_, _, change)| change).map_err(|refusal| refusal.error.message)
    }

    #[test]
    fn what_a_client_writes_is_what_the_server_reads() {
        let (begin, renew) = (StepChange::Begin(ID, Some(Ttl::DEFAULT)), StepChange::Renew(ID, None));
        let releases = [0, 3].map(|use_number| StepChange::Release(Fence(7), use_number));
        for change in [StepChange::Find, begin, renew, StepChange::End(ID)].into_iter().chain(releases) {
            let body = StepBody::new("a", "o", change);
            assert_eq!(read(&serde_json::to_string(&body).unwrap()), Ok(change));
            assert!(!format!("{body:?}{change:?}").contains("abab"));
        }
    }

    #[test]
    fn a_wrong_body_is_refused_with_its_field() {
        let id = ID.0;
        for (fields, expected) in [
            (r#""begin":7"#.to_owned(), "begin must be a step ID"),
            (r#""renew":"ab""#.to_owned(), "renew must be a step ID"),
            (r#""end":"""#.to_owned(), "end must be a step ID"),
            (r#""release":0"#.to_owned(), "release must be an integer from 1"),
            (r#""release":7,"use_number":-1"#.to_owned(), "use_number must be an integer from 0"),
            (format!(r#""end":"{id}","use_number":1"#), "use_number must be given only with release"),
            (format!(r#""begin":"{id}","ttl_ms":60001"#), "ttl_ms must be an integer from"),
            (format!(r#""end":"{id}","ttl_ms":500"#), "ttl_ms must be given only with begin or renew"),
            (format!(r#""end":"{id}","release":7"#), "at most one of begin, renew, end and release"),
        ] {
            let refusal = read(&format!(r#"{{"name":"a","owner":"o",{fields}}}"#)).unwrap_err();
            assert!(refusal.contains(expected), "{fields}: {refusal}");
        }
    }
}
