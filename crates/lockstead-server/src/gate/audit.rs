//! The log lines of what operators did, and of what keys did not allow.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use lockstead_raft::Role;
use tokio::time::Instant;

/// The other end of a connection. The default is a stranger.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sender {
    pub(crate) address: Option<SocketAddr>,
    /// Whom its certificate names.
    pub(crate) role: Option<Role>,
}

/// Room for so many of something in each second.
#[derive(Debug)]
pub(crate) struct PerSecond {
    max: u32,
    /// When the second began, and how many came in it.
    second: Mutex<(Instant, u32)>,
}

impl PerSecond {
    pub(crate) fn new(max: u32) -> Self {
        Self { max, second: Mutex::new((Instant::now(), 0)) }
    }

    pub(crate) fn has_room(&self) -> bool {
        let mut second = self.second.lock().unwrap_or_else(PoisonError::into_inner);
        if second.0.elapsed() >= Duration::from_secs(1) {
            *second = (Instant::now(), 0);
        }
        second.1 = second.1.saturating_add(1);
        second.1 <= self.max
    }
}

/// What an operator's call is about, once its body was read.
#[derive(Clone, Debug, Default)]
pub(crate) struct Object(Arc<OnceLock<String>>);

impl Object {
    pub(crate) fn set(&self, object: String) {
        let _set_before = self.0.set(object);
    }
}

/// The log line of an operator's call, or of one that a key did not allow. It is written when it is dropped.
pub(crate) struct AuditLine {
    by: String,
    sender: Sender,
    call: String,
    pub(crate) object: Object,
    /// None without an answer.
    pub(crate) status: Option<u16>,
    refusals: Arc<PerSecond>,
}

impl AuditLine {
    pub(crate) fn new(by: String, sender: Sender, call: String, refusals: Arc<PerSecond>) -> Self {
        Self { by, sender, call, object: Object::default(), status: None, refusals }
    }
}

impl Drop for AuditLine {
    fn drop(&mut self) {
        let Self { by, sender, call, object, status, refusals } = self;
        if *status == Some(403) && !refusals.has_room() {
            return;
        }
        let client = sender.address.map_or_else(|| "gone".to_owned(), |address| address.to_string());
        let object = object.0.get().map_or("", String::as_str);
        tracing::info!(target: "audit", %by, %client, %object, status, "{call}");
    }
}
