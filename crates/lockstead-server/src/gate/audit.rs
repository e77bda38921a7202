//! Audit lines: the log of operators' requests, and of requests that an API key did not allow.

use std::sync::{Arc, OnceLock};

use super::rate_limit::RateLimit;
use crate::net::Sender;

/// The lock, job or key that an audited request is about. The handler sets it after it has read the body.
#[derive(Clone, Debug, Default)]
pub(crate) struct AuditObject(Arc<OnceLock<String>>);

impl AuditObject {
    pub(crate) fn set(&self, object: String) {
        let _set_before = self.0.set(object);
    }
}

/// The audit line of one request. It is written when it is dropped, so also if the client leaves early.
pub(crate) struct AuditLine {
    by: String,
    sender: Sender,
    call: String,
    pub(crate) object: AuditObject,
    /// The `sub` of the caller's JWT.
    pub(crate) subject: Option<String>,
    /// The HTTP status. `None` if the request got no response.
    pub(crate) status: Option<u16>,
    refusals: Arc<RateLimit>,
}

impl AuditLine {
    pub(super) fn new(by: String, sender: Sender, call: String, refusals: Arc<RateLimit>) -> Self {
        Self { by, sender, call, object: AuditObject::default(), subject: None, status: None, refusals }
    }
}

impl Drop for AuditLine {
    fn drop(&mut self) {
        let Self { by, sender, call, object, subject, status, refusals } = self;
        if *status == Some(403) && !refusals.allow() {
            return;
        }
        let client = sender.address.map_or_else(|| "gone".to_owned(), |address| address.to_string());
        let object = object.0.get().map_or("", String::as_str);
        // Without `%`, a string is quoted. The issuer's users choose parts of this one.
        let sub = subject.as_deref();
        tracing::info!(target: "audit", %by, sub, %client, %object, status, "{call}");
    }
}
