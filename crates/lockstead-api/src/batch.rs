//! Several independent operations in one request.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::acquire::AcquireRequest;
use crate::cancel::CancelRequest;
use crate::error::{ErrorBody, ErrorCode};
use crate::jobs::ReleaseRequest;
use crate::locks::{AcquireAnswer, ReleaseAnswer, RenewAnswer, RenewBody};

/// The most operations in a batch.
pub const BATCH_OPERATIONS_MAX: usize = 256;
/// What the field `operations` may be.
pub(crate) const OPERATIONS: &str =
    "a list of objects that have one field each, acquire, renew, release or cancel, whose value is an object";

/// Independent operations. It is no transaction: they are decided in any order, and each succeeds or fails alone.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct BatchBody {
    /// At most 256 operations. Each is an object with one field: `acquire`, `renew`, `release` or `cancel`. The field's
    /// value is the request body of that call. An acquire can't wait.
    #[schemars(with = "Vec<DescribedOperation>", length(max = BATCH_OPERATIONS_MAX))]
    pub operations: Vec<Box<RawValue>>,
}

/// One operation of a [`BatchBody`], with the body of its call still unread.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Operation<'a> {
    /// With an [`AcquireRequest`].
    Acquire(#[serde(borrow)] &'a RawValue),
    /// With a [`RenewBody`].
    Renew(#[serde(borrow)] &'a RawValue),
    /// With a [`ReleaseRequest`].
    Release(#[serde(borrow)] &'a RawValue),
    /// With a [`CancelRequest`].
    Cancel(#[serde(borrow)] &'a RawValue),
}

#[derive(JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
#[expect(dead_code, reason = "it only describes a schema")]
enum DescribedOperation {
    Acquire(Box<AcquireRequest>),
    Renew(RenewBody),
    Release(ReleaseRequest),
    Cancel(CancelRequest),
}

impl<'a> Operation<'a> {
    /// Reads which call an operation is.
    ///
    /// # Errors
    /// It is none, as the body of a 400.
    pub fn parse(text: &'a RawValue) -> Result<Self, ErrorBody> {
        let has_object =
            |(Self::Acquire(body) | Self::Renew(body) | Self::Release(body) | Self::Cancel(body)): &Self| {
                body.get().starts_with('{')
            };
        let operation = serde_json::from_str(text.get()).ok().filter(has_object);
        operation.ok_or_else(|| ErrorBody::field(ErrorCode::InvalidField, "operations", OPERATIONS))
    }
}

/// The answers to the operations of a batch.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct BatchAnswer<'a> {
    /// One response for each operation, in the order of `operations`.
    #[serde(borrow)]
    pub answers: Vec<OperationAnswer<'a>>,
}

/// What an operation would have been answered alone.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[schemars(inline)]
#[non_exhaustive]
pub struct OperationAnswer<'a> {
    /// The HTTP status of the operation. If it is 413, send the operation again as a request of its own.
    pub status: u16,
    /// The body.
    #[serde(borrow)]
    #[schemars(with = "DescribedAnswer")]
    pub body: &'a RawValue,
}

#[derive(JsonSchema)]
#[serde(untagged)]
#[schemars(inline)]
#[expect(dead_code, reason = "it only describes a schema")]
enum DescribedAnswer {
    Granted(AcquireAnswer),
    Renewed(RenewAnswer),
    Released(ReleaseAnswer),
    Cancelled {},
    Refused(ErrorBody),
}
