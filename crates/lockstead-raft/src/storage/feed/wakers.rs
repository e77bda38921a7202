//! Wakers for watchers that have read all their events. Watchers of the same name or prefix share one waker, which
//! fires once and is then removed. So an event costs nothing for watchers of other locks, or for those that are awake
//! already.

use std::collections::BTreeMap;
use std::ops::Bound;

use lockstead_core::events::Watched;
use tokio::sync::watch;

/// Wakers without watchers are removed once the number of wakers has grown by this much since the last removal.
const UNUSED_MAX: usize = 1_024;

/// Wakers by lock name or by prefix. A waker sends the number of the event that fired it.
type ByText = BTreeMap<Vec<u8>, watch::Sender<Option<u64>>>;

#[derive(Default)]
pub(super) struct Wakers {
    names: ByText,
    prefixes: ByText,
    /// The number of wakers that the last removal left.
    kept: usize,
}

/// One watcher's subscription to a waker.
#[derive(Debug)]
pub(super) struct Wakeup(watch::Receiver<Option<u64>>);

impl Wakeup {
    pub(super) async fn wait(&mut self) {
        // The wait fails only if the node has stopped. The watcher finds that out at its next read.
        let _stopped = self.0.wait_for(Option::is_some).await;
    }

    /// The number of the event that fired the waker, if it has fired.
    pub(super) fn woken_by(&self) -> Option<u64> {
        *self.0.borrow()
    }
}

impl Wakers {
    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Subscribes to the next event of these locks.
    pub(super) fn subscribe(&mut self, watched: &Watched) -> Wakeup {
        if self.len() >= self.kept + UNUSED_MAX {
            self.names.retain(|_, waker| !waker.is_closed());
            self.prefixes.retain(|_, waker| !waker.is_closed());
            self.kept = self.len();
        }
        let (wakers, text) = match watched {
            Watched::Name(name) => (&mut self.names, name.as_str()),
            Watched::Prefix(prefix) => (&mut self.prefixes, prefix.as_str()),
        };
        Wakeup(wakers.entry(text.into()).or_default().subscribe())
    }

    /// Wakes the watchers of the lock `name` and of all its prefixes, for the event `number`.
    pub(super) fn wake(&mut self, name: &str, number: u64) {
        let mut rest = name.as_bytes();
        wake(&mut self.names, rest, number);
        // The loop takes the last key that sorts at or before `rest`. Any remaining prefix of the name is also a prefix
        // of that key, so `rest` can be cut to what the two share. Each step removes a waker or shortens `rest`.
        while let Some((text, _)) =
            self.prefixes.range::<[u8], _>((Bound::Unbounded, Bound::Included(rest))).next_back()
        {
            rest = &rest[..text.iter().zip(rest).take_while(|(one, other)| one == other).count()];
            wake(&mut self.prefixes, rest, number);
        }
    }

    pub(super) fn wake_all(&mut self, number: u64) {
        let Self { names, prefixes, kept: _ } = std::mem::take(self);
        for waker in names.into_values().chain(prefixes.into_values()) {
            waker.send_replace(Some(number));
        }
    }

    fn len(&self) -> usize {
        self.names.len() + self.prefixes.len()
    }
}

fn wake(wakers: &mut ByText, text: &[u8], number: u64) {
    if let Some(waker) = wakers.remove(text) {
        waker.send_replace(Some(number));
    }
}
