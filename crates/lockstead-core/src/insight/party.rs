//! The labels by which holds and waits are joined.
//!
//! Clients send their `host` and `pid`. The command line also sends
//! `exec`: `PID:FENCE` for each `exec` around it and, from an `exec`, its own `PID`.

use crate::name::{KeyName, Metadata, OwnerName};
use crate::units::Fence;

/// The most enclosing `exec`s of a waiter that count.
const ENCLOSING_MAX: usize = 16;

/// Something that holds locks, and can't release them while it waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Party<'a> {
    /// The API key is part of it, so that two teams' containers with one host name stay apart.
    Process { key: Option<&'a KeyName>, host: &'a str, pid: &'a str },
    /// A client that names an owner but no process.
    Owner { key: Option<&'a KeyName>, owner: &'a OwnerName },
    /// The command that runs under the hold with this fence.
    Job(Fence),
}

impl<'a> Party<'a> {
    /// The client of a hold or a wait, if it can be told from others.
    pub(super) fn client(labels: &'a Metadata, owner: Option<&'a OwnerName>, key: Option<&'a KeyName>) -> Option<Self> {
        let own_pid = labels.get("exec").and_then(|mark| mark.rsplit(' ').next()).filter(|word| !word.contains(':'));
        match (labels.get("host"), own_pid.or_else(|| labels.get("pid"))) {
            (Some(host), Some(pid)) => Some(Self::Process { key, host, pid }),
            _ => owner.map(|owner| Self::Owner { key, owner }),
        }
    }

    /// The jobs that a waiter is a part of.
    pub(super) fn jobs(labels: &Metadata) -> impl Iterator<Item = Self> {
        let words = labels.get("exec").unwrap_or_default().split(' ').take(ENCLOSING_MAX);
        words.filter_map(|word| Some(Self::Job(Fence(word.split_once(':')?.1.parse().ok()?))))
    }
}

/// Whether a waiter with these labels only waits to take over, so that a long wait is normal.
#[must_use]
pub fn is_standby(labels: &Metadata) -> bool {
    labels.get("standby") == Some("true")
}
