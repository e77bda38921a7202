//! The load of a node: how long requests queue, and in an overload who sends them.
//!
//! A request queues for a worker thread, for the permits of a batch, and for the leader's decision. The node keeps the
//! longest such time of each second. Its *queue delay* is the shortest of the last few of those, so that one election or
//! pause does not count as an overload.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::fmt::Write as _;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use lockstead_core::KeyHash;
use schemars::JsonSchema;
use serde::Serialize;

// From these on a node is overloaded. They are the thresholds of deploy/prometheus/alerts.yml.
const DELAY_MS_MAX: u64 = 100;
const ROOM_PERCENT_MAX: u64 = 90;
/// For how many seconds a delay must last.
const SECONDS: usize = 3;
/// How many senders are told apart in one second. One that floods is almost surely among the first.
const SENDERS_MAX: usize = 4_096;
const SENDERS_SHOWN: usize = 3;

/// The state of an overloaded node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(inline)]
pub(crate) struct Overload {
    /// In each of the last three seconds, a request was queued for at least this many milliseconds. Waits for a held lock
    /// don't count.
    queue_delay_ms: u64,
    /// How full its room for waiters and watches is, or the half of it that one API key may take.
    waiting_room_percent: u64,
    /// Up to three senders, those with the most requests in the last second.
    busiest: Vec<BusySender>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(inline)]
struct BusySender {
    /// Its IP address. Behind a proxy it is the proxy's.
    address: String,
    /// The name of its API key; null without one.
    key: Option<String>,
    /// Each operation of a batch counts as a request, and so does each new connection.
    requests_per_second: u64,
}

/// The measurements of one node.
#[derive(Debug, Default)]
pub(crate) struct Load {
    /// The longest delay of this second.
    delay_ms: AtomicU64,
    /// Senders are counted only under strain, so that a calm node takes no lock for it.
    counts_senders: AtomicBool,
    seconds: Mutex<Seconds>,
}

#[derive(Debug, Default)]
struct Seconds {
    /// The requests of this second.
    senders: HashMap<(IpAddr, Option<KeyHash>), u64>,
    delays_ms: [u64; SECONDS],
    overload: Option<Overload>,
}

impl Load {
    /// Notes for how long a request was queued.
    pub(crate) fn note_delay(&self, delay: Duration) {
        self.delay_ms.fetch_max(u64::try_from(delay.as_millis()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    pub(super) fn count(&self, address: IpAddr, key: Option<KeyHash>, requests: usize) {
        if !self.counts_senders.load(Ordering::Relaxed) {
            return;
        }
        let (senders, sender) = (&mut self.seconds().senders, (address.to_canonical(), key));
        if senders.len() < SENDERS_MAX || senders.contains_key(&sender) {
            *senders.entry(sender).or_default() += requests as u64;
        }
    }

    /// Ends a second that has lasted for `length`, and returns the queue delay.
    pub(super) fn end_second(
        &self,
        length: Duration,
        waiting_room_percent: u64,
        name_of: impl Fn(KeyHash) -> Option<String>,
    ) -> Duration {
        let (delay_ms, is_full) = (self.delay_ms.swap(0, Ordering::Relaxed), waiting_room_percent >= ROOM_PERCENT_MAX);
        self.counts_senders.store(delay_ms >= DELAY_MS_MAX || is_full, Ordering::Relaxed);
        let mut senders = Vec::from_iter(std::mem::take(&mut self.seconds().senders));
        senders.sort_unstable_by_key(|(_, requests)| Reverse(*requests));
        let busiest = senders.into_iter().take(SENDERS_SHOWN).map(|((address, key), requests)| BusySender {
            address: address.to_string(),
            key: key.and_then(&name_of),
            requests_per_second: (requests * 1_000).div_ceil(u64::try_from(length.as_millis()).unwrap_or(1).max(1)),
        });
        let busiest = busiest.collect();
        let mut seconds = self.seconds();
        seconds.delays_ms.rotate_right(1);
        seconds.delays_ms[0] = delay_ms;
        let queue_delay_ms = seconds.delays_ms.into_iter().min().unwrap_or(0);
        let is_overloaded = queue_delay_ms >= DELAY_MS_MAX || is_full;
        seconds.overload = is_overloaded.then_some(Overload { queue_delay_ms, waiting_room_percent, busiest });
        Duration::from_millis(queue_delay_ms)
    }

    /// `None` while the node keeps up.
    pub(crate) fn overload(&self) -> Option<Overload> {
        self.seconds().overload.clone()
    }

    /// A poisoned mutex is safe to use here, because these are only measurements.
    fn seconds(&self) -> MutexGuard<'_, Seconds> {
        self.seconds.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Overload {
    /// The line for the log; `None` before senders have been counted.
    pub(super) fn in_words(&self) -> Option<String> {
        let Self { queue_delay_ms, waiting_room_percent, busiest } = self;
        let mut text = format!(
            "this node is overloaded: requests queue for {queue_delay_ms} ms, and its waiting room is \
             {waiting_room_percent} % full. Requests per second:"
        );
        for (number, BusySender { address, key, requests_per_second }) in busiest.iter().enumerate() {
            let (comma, key) = (if number == 0 { "" } else { "," }, key.as_ref().map(|key| format!(" with key {key}")));
            let _infallible = write!(text, "{comma} {requests_per_second} from {address}{}", key.unwrap_or_default());
        }
        (!busiest.is_empty()).then_some(text)
    }
}

#[cfg(test)]
mod tests {
    use lockstead_api::key_hash;

    use super::*;

    /// Plays one second with this delay and three senders, and returns the log line.
    fn second(load: &Load, delay_ms: u64, room_percent: u64) -> Option<String> {
        load.note_delay(Duration::from_millis(delay_ms));
        load.note_delay(Duration::ZERO);
        load.count([10, 0, 0, 1].into(), None, 2);
        load.count("::ffff:10.0.0.2".parse().unwrap(), Some(key_hash("secret")), 600);
        load.count([10, 0, 0, 2].into(), Some(key_hash("secret")), 400);
        load.end_second(Duration::from_secs(2), room_percent, |_| Some("ci".to_owned()));
        load.overload()?.in_words()
    }

    #[test]
    fn only_a_delay_that_lasts_is_an_overload_and_it_names_the_busiest_sender_first() {
        let load = Load::default();
        for delay_ms in [4_000, 3_000, 5, 400, 300] {
            assert_eq!(second(&load, delay_ms, 0), None);
        }
        let told = second(&load, 500, 10).unwrap();
        assert!(told.contains("queue for 300 ms"), "{told}");
        assert!(told.ends_with(": 500 from 10.0.0.2 with key ci, 1 from 10.0.0.1"), "{told}");
        assert_eq!(second(&load, 5, 10), None);
    }

    #[test]
    fn a_full_waiting_room_is_an_overload() {
        let load = Load::default();
        second(&load, 0, 95);
        assert!(second(&load, 0, 95).unwrap().contains("95 % full"));
    }
}
