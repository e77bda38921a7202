//! The holds of a waiter's caller: those that it names, and the process by which further ones are guessed.
//!
//! Clients name them in a header. The command line also sends the label `exec`: `PID:FENCE` for each `exec` around it
//! and, from an `exec`, its own `PID`.

use crate::base::name::{KeyName, Metadata, OwnerName};
use crate::base::units::Fence;
use crate::requests::caller_holds::Proof;
use crate::requests::request::Acquire;

/// The most enclosing `exec`s of a waiter that count.
const ENCLOSING_MAX: usize = 16;

/// A process, as far as the leader can tell. It may have threads, and containers may share a host name and a pid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Party<'a> {
    /// The API key is part of it, so that two teams' containers with one host name stay apart.
    Process { key: Option<&'a KeyName>, host: &'a str, pid: &'a str },
    /// A client that names an owner but no process.
    Owner { key: Option<&'a KeyName>, owner: &'a OwnerName },
}

/// The holds that a request names, in its header or in its label `exec`.
pub(super) fn named_holds(acquire: &Acquire) -> impl Iterator<Item = (Fence, Proof)> {
    let words = acquire.metadata.get("exec").unwrap_or_default().split(' ').take(ENCLOSING_MAX);
    let enclosing = words.filter_map(|word| Some((Fence(word.split_once(':')?.1.parse().ok()?), Proof::Known)));
    enclosing.chain(acquire.holds.iter().flat_map(|holds| holds.named.iter().copied()))
}

/// Whether a request leaves it to the leader to guess holds. A first try without a wait doesn't: its next poll will say.
pub(super) fn is_open_to_guesses(acquire: &Acquire) -> bool {
    acquire.holds.as_ref().map_or(acquire.wait_ms > 0, |holds| holds.is_open)
}

impl<'a> Party<'a> {
    /// The party of a hold or a wait, if it can be told from others. An `exec` has none, because it takes only one hold.
    pub(super) fn of(labels: &'a Metadata, owner: Option<&'a OwnerName>, key: Option<&'a KeyName>) -> Option<Self> {
        let last_word = labels.get("exec").and_then(|mark| mark.rsplit(' ').next());
        if last_word.is_some_and(|own_pid| own_pid.parse::<u32>().is_ok()) {
            return None;
        }
        match (labels.get("host"), labels.get("pid")) {
            (Some(host), Some(pid)) => Some(Self::Process { key, host, pid }),
            _ => owner.map(|owner| Self::Owner { key, owner }),
        }
    }
}

/// Whether a waiter with these labels only waits to take over, so that a long wait is normal.
#[must_use]
pub fn is_standby(labels: &Metadata) -> bool {
    labels.get("standby") == Some("true")
}
