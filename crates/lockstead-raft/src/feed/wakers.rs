//! Bells that wake watchers. Those who watch the same locks share one, and each bell rings once. So an event costs
//! nothing for the watchers of other locks, nor for those that have yet to read.

use std::collections::BTreeMap;
use std::ops::Bound;

use lockstead_core::events::Watched;
use tokio::sync::watch;

/// Unused bells are removed once there are this many more than after the last removal.
const UNUSED_MAX: usize = 1_024;

/// The sender gives the number of the event that rang.
type ByText = BTreeMap<Vec<u8>, watch::Sender<Option<u64>>>;

#[derive(Default)]
pub(super) struct Wakers {
    names: ByText,
    prefixes: ByText,
    kept: usize,
}

#[derive(Debug)]
pub(super) struct Wakeup(watch::Receiver<Option<u64>>);

impl Wakeup {
    pub(super) async fn wait(&mut self) {
        // Without a sender the node has stopped, which the next read tells.
        let _stopped = self.0.wait_for(Option::is_some).await;
    }

    /// The number of the event that rang.
    pub(super) fn woken_by(&self) -> Option<u64> {
        *self.0.borrow()
    }
}

impl Wakers {
    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The bell that rings at the next event of these locks.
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

    /// Rings for the event `number` of the lock `name`.
    pub(super) fn wake(&mut self, name: &str, number: u64) {
        let mut rest = name.as_bytes();
        wake(&mut self.names, rest, number);
        // A prefix of the name is also a prefix of every text that lies between the two. So each step removes a bell
        // or shortens `rest`.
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
