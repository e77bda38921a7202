//! The limits that the expiry of a JWT sets for a request.
//!
//! An expired JWT may still keep or end a hold, if the request has a secret of that hold: the lock's token, or the ID of a
//! step. Such a secret proves an earlier sign-in. So an issuer's outage ends no held lock. An owner, a fence and a request
//! ID of the caller's choice are no secrets.
//!
//! A JWT that is not valid yet has the rights of an expired one, so that clocks which are set back end no held lock either.

use std::sync::Arc;

use axum::extract::Request;
use lockstead_api::ErrorBody;
use lockstead_core::{Op, Proof, Renew, StepChange};

use crate::issuers::Jwt;
use crate::node::Locks;

/// No wait is made shorter than this, which is the length of a client's poll. A client that got its 401 in the middle of a
/// poll would repeat the whole poll with its new JWT, and then take the node for silent.
const WAIT_MS_MIN: u64 = 5_000;

/// The JWT that a request has signed in with, if any. `access` puts it into the request's extensions.
#[derive(Clone, Debug, Default)]
pub(super) struct Expiry(pub(super) Option<Arc<Jwt>>);

impl Expiry {
    pub(super) fn of(request: &Request) -> Self {
        request.extensions().get().cloned().unwrap_or_default()
    }

    /// Refuses a JWT that has expired, or is not valid yet.
    pub(super) fn check(&self, node: &impl Locks) -> Result<(), ErrorBody> {
        self.0.as_ref().map_or(Ok(()), |jwt| jwt.check_times(node.cluster_time()))
    }

    /// Refuses such a JWT, unless the operation has a secret of its hold.
    pub(super) fn check_for(&self, op: &Op, node: &impl Locks) -> Result<(), ErrorBody> {
        if has_secret_of_hold(op) { Ok(()) } else { self.check(node) }
    }

    /// Shortens a long wait so that it ends with the JWT. If it does, it returns the refusal for the end of that wait.
    pub(super) fn shorten(&self, wait_ms: &mut u64, node: &impl Locks) -> Option<ErrorBody> {
        let jwt = self.0.as_ref().filter(|_| *wait_ms > WAIT_MS_MIN)?;
        let left_ms = jwt.left_ms(node.cluster_time()).max(WAIT_MS_MIN);
        (left_ms < *wait_ms).then(|| {
            *wait_ms = left_ms;
            jwt.expired()
        })
    }

    /// The JWT's `sub`, for audit lines.
    pub(super) fn subject(&self) -> Option<&str> {
        self.0.as_ref()?.subject.as_deref()
    }
}

pub(super) fn has_secret_of_hold(op: &Op) -> bool {
    matches!(
        op,
        Op::Release(_)
            | Op::Renew(Renew { proof: Proof::Token(_), .. })
            | Op::Step(_, _, StepChange::Renew(..) | StepChange::End(_))
    )
}
