//! The body of a cancel.

use lockstead_core::terms::NAMES_MAX;
use lockstead_core::units::FENCE_MAX;
use lockstead_core::{Acquire, Cancel, Fence, Ttl};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::acquire::AcquireRequest;
use crate::fault::Fault;
use crate::locks::Secret;

/// Cancels an acquire, with all its copies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CancelRequest {
    /// As in the acquire. Give one of `name`, `names` and `any_of`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1_024))]
    pub name: Option<String>,
    /// As in the acquire.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 2, max = NAMES_MAX), inner(length(min = 1, max = 1_024)))]
    pub names: Option<Vec<String>>,
    /// As in the acquire.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = NAMES_MAX), inner(length(min = 1, max = 1_024)))]
    pub any_of: Option<Vec<String>>,
    /// The `request_id` of the acquire to cancel. Never use this ID for another acquire.
    #[schemars(length(min = 16, max = 128))]
    pub request_id: Secret,
    /// If one attempt of the acquire got the lock and you want to keep it, give its fencing token. The cancel then
    /// doesn't release that grant.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = FENCE_MAX.0))]
    pub except_fence: Option<u64>,
}

impl CancelRequest {
    /// The cancel of an acquire; `None` if that has no `request_id`.
    #[must_use]
    pub fn of(acquire: &AcquireRequest, except_fence: Option<u64>) -> Option<Self> {
        let (name, names, any_of) = (acquire.name.clone(), acquire.names.clone(), acquire.any_of.clone());
        Some(Self { name, names, any_of, request_id: acquire.request_id.clone()?, except_fence })
    }

    /// Checks the fields against their limits.
    ///
    /// # Errors
    /// The field that is wrong, or the rule that is broken.
    pub fn check(self) -> Result<Cancel, Fault> {
        let Self { name, names, any_of, request_id, except_fence } = self;
        let acquire = AcquireRequest { name, names, any_of, request_id: Some(request_id), ..AcquireRequest::default() };
        let Acquire { lock, extent, request_id, .. } = acquire.check(Ttl::MAX_MS_DEFAULT)?;
        if except_fence.is_some_and(|fence| !(1..=FENCE_MAX.0).contains(&fence)) {
            return Err(Fault::Field("except_fence"));
        }
        Ok(Cancel {
            lock,
            extent,
            request_id: request_id.ok_or(Fault::Field("request_id"))?,
            except_fence: except_fence.map(Fence),
        })
    }
}
