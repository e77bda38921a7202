//! The load of a node: how long requests queue, and in an overload who sends them.
//!
//! A request queues for a worker thread, for the permits of a batch, and for the leader's decision. The node keeps the
//! longest such time of each second. Its *queue delay* is the shortest of the last few of those, so that one election or
//! pause does not count as an overload. Nor does a slow disk, which delays even a few requests by some syncs.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::fmt::Write as _;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use lockstead_api::{BusySender, Overload, WaitingSender};
use lockstead_core::{KeyHash, KeyName};

use super::waiting_room::WaitingRoom;

// From these on a node is overloaded. They are the thresholds of deploy/prometheus/alerts.yml.
const DELAY_MS_MAX: u64 = 100;
const ROOM_PERCENT_MAX: u64 = 90;
/// A request that finds a commit under way waits for at most this many syncs. Beyond that, commits overlap.
const SYNCS_PER_COMMIT: u32 = 3;
/// For how many seconds a delay must last.
const SECONDS: usize = 3;
/// How many senders are told apart in one second. One that floods is almost surely among the first.
const SENDERS_MAX: usize = 4_096;
const SENDERS_SHOWN: usize = 3;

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
        self.delay_ms.fetch_max(ms(delay), Ordering::Relaxed);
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

    /// Ends a second that has lasted for `length`, and returns the queue delay. `sync` is the leader's usual one.
    pub(super) fn end_second(
        &self,
        length: Duration,
        sync: Duration,
        room: &WaitingRoom,
        name_of: impl Fn(KeyHash) -> Option<String>,
    ) -> Duration {
        let delay_ms = self.delay_ms.swap(0, Ordering::Relaxed).saturating_sub(ms(SYNCS_PER_COMMIT * sync));
        self.counts_senders.store(delay_ms >= DELAY_MS_MAX, Ordering::Relaxed);
        let senders = Vec::from_iter(std::mem::take(&mut self.seconds().senders));
        let busiest = largest(senders).map(|((address, key), requests)| {
            let per_second = (requests * 1_000).div_ceil(ms(length).max(1));
            BusySender::new(address.to_string(), key.and_then(&name_of), per_second)
        });
        let waiting_room_percent = room.percent_used();
        let is_full = waiting_room_percent >= ROOM_PERCENT_MAX;
        let most_waiting =
            largest(if is_full { room.senders() } else { Vec::new() }).map(|((address, key), places)| {
                let key = key.as_ref().map(KeyName::as_str).map(str::to_owned);
                WaitingSender::new(address.to_string(), key, places)
            });
        let (mut busiest, most_waiting) = (busiest.collect::<Vec<_>>(), most_waiting.collect());
        let mut seconds = self.seconds();
        seconds.delays_ms.rotate_right(1);
        seconds.delays_ms[0] = delay_ms;
        let queue_delay_ms = seconds.delays_ms.into_iter().min().unwrap_or(0);
        let is_late = queue_delay_ms >= DELAY_MS_MAX;
        busiest.retain(|_| is_late);
        seconds.overload =
            (is_late || is_full).then(|| Overload::new(queue_delay_ms, waiting_room_percent, busiest, most_waiting));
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

fn ms(length: Duration) -> u64 {
    u64::try_from(length.as_millis()).unwrap_or(u64::MAX)
}

fn largest<T>(mut counts: Vec<(T, u64)>) -> impl Iterator<Item = (T, u64)> {
    counts.sort_unstable_by_key(|(_, count)| Reverse(*count));
    counts.into_iter().take(SENDERS_SHOWN)
}

/// The line for the log.
pub(super) fn in_words(overload: &Overload) -> String {
    let Overload { queue_delay_ms, waiting_room_percent, busiest, most_waiting, .. } = overload;
    let mut text = format!(
        "this node is overloaded: requests queue for {queue_delay_ms} ms, and its waiting room is \
         {waiting_room_percent} % full"
    );
    let busiest = busiest.iter().map(|it| (it.requests_per_second, &it.address, &it.key)).collect();
    let most_waiting = most_waiting.iter().map(|it| (it.places, &it.address, &it.key)).collect::<Vec<_>>();
    for (title, senders) in [(". Requests per second:", busiest), (". Waiting:", most_waiting)] {
        for (number, (count, address, key)) in senders.into_iter().enumerate() {
            let (before, key) =
                (if number == 0 { title } else { "," }, key.as_ref().map(|key| format!(" with key {key}")));
            let _infallible = write!(text, "{before} {count} from {address}{}", key.unwrap_or_default());
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use lockstead_api::key_hash;

    use super::*;

    /// Plays one second with this delay, three senders and syncs of 10 ms, and returns the log line.
    fn second(load: &Load, delay_ms: u64, room: &WaitingRoom) -> Option<String> {
        load.note_delay(Duration::from_millis(delay_ms));
        load.note_delay(Duration::ZERO);
        load.count([10, 0, 0, 1].into(), None, 2);
        load.count("::ffff:10.0.0.2".parse().unwrap(), Some(key_hash("secret")), 600);
        load.count([10, 0, 0, 2].into(), Some(key_hash("secret")), 400);
        load.end_second(Duration::from_secs(2), Duration::from_millis(10), room, |_| Some("ci".to_owned()));
        load.overload().as_ref().map(in_words)
    }

    #[test]
    fn only_a_delay_that_lasts_is_an_overload_and_it_names_the_busiest_sender_first() {
        let (load, room) = (Load::default(), WaitingRoom::new(10));
        for delay_ms in [4_000, 3_000, 129, 400, 330] {
            assert_eq!(second(&load, delay_ms, &room), None);
        }
        let told = second(&load, 500, &room).unwrap();
        assert!(told.contains("queue for 300 ms"), "{told}");
        assert!(told.ends_with(": 500 from 10.0.0.2 with key ci, 1 from 10.0.0.1"), "{told}");
        assert_eq!(second(&load, 5, &room), None);
    }

    #[test]
    fn a_full_waiting_room_is_an_overload_that_names_who_waits_and_not_who_sends() {
        let (load, room) = (Load::default(), std::sync::Arc::new(WaitingRoom::new(10)));
        let _permits = [7, 8, 8, 8, 8, 8, 8, 8, 8].map(|host| room.enter(Some([10, 0, 0, host].into()), None, 1));
        second(&load, 500, &room);
        let told = second(&load, 0, &room).unwrap();
        assert!(told.ends_with("90 % full. Waiting: 8 from 10.0.0.8, 1 from 10.0.0.7"), "{told}");
    }
}
