//! The archive, which lets the history outlast a process and a node.
//!
//! A node saves its history to one file from time to time, and when it stops. At the next start, the replay of the log
//! adds the ends that came later. A node that has missed entries, because it is new or caught up by a snapshot, asks
//! the other members for their histories, and merges them into its own.
//!
//! Invariants:
//! 1. No commit waits for the archive, and no decision depends on it. So no fault here stops the node.
//! 2. A history says since when it is complete. That time moves back only if a peer's history covers the gap.

mod format;

use std::collections::BTreeSet;
use std::future::pending;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use lockstead_core::history::History;
use lockstead_core::{ClusterId, NodeId};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use crate::cluster::node::Node;
use crate::host::Host;
use crate::storage::feed::{HistoryView, Recorded};
use crate::storage::identity::Identity;
use crate::transport::peer::{PeerAnswer, PeerCall};
use crate::types::Member;

/// The shortest time between two saves.
const SAVE_PAUSE_MIN: Duration = Duration::from_secs(10);
/// A larger file is saved less often, so that the saves take no more of the disk than this.
const SAVED_BYTES_PER_SECOND: usize = 100_000;
/// The longest time for which a node that stops waits for its last save.
const LAST_SAVE_TIME_MAX: Duration = Duration::from_secs(2);
/// The pause between two looks for a gap. It doubles while the members don't close the gap.
const GAP_PAUSE_MIN: Duration = Duration::from_millis(250);
const GAP_PAUSE_MAX: Duration = Duration::from_secs(30);
/// A history travels in parts of this size, so that forwarded requests on the same connection don't wait for long.
const PART_BYTES: usize = 64 << 10;
const PART_TIME_MAX: Duration = Duration::from_secs(10);
/// The largest history that is read. It is more than the largest budget can fill.
const BYTES_MAX: usize = 512 << 20;
/// How long an encoded history is kept after a peer has asked for a part of it.
const OFFER_TIME: Duration = Duration::from_secs(30);

pub(crate) struct Archive {
    node: Arc<Node>,
    /// It is locked until a save has ended, even if nobody waits for that.
    saved: Arc<Mutex<Saved>>,
    offer: Mutex<Option<Offer>>,
}

/// The state of the history at the last save.
#[derive(Default)]
struct Saved {
    changes: u64,
    upto: u64,
}

/// This node's history, encoded for peers.
struct Offer {
    bytes: Vec<u8>,
    upto: u64,
    asked_at: Instant,
}

/// Reads the history that an earlier process saved. If there is none or it can't be used, the history is empty.
pub(crate) async fn load(host: &Host, identity: &Identity, bytes_max: u64) -> Recorded {
    let empty = move || History::new(usize::try_from(bytes_max).unwrap_or(usize::MAX));
    let (files, path, cluster) = (Arc::clone(&host.files), identity.history_file(), identity.cluster_id());
    let read = move || {
        let bytes = match files.read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.map_err(|error| error.to_string())?,
        };
        let (head, encoded) = format::decode(&bytes)?;
        // A recovery begins a new log in the same directory.
        if Some(head.cluster) != cluster {
            return Ok(None);
        }
        let mut history = empty().merged(encoded, head.upto)?;
        history.missed_until(head.complete_since);
        Ok(Some(Recorded { history, upto: Some(head.upto), has_gap: head.has_gap }))
    };
    let loaded = host.unblock(read).await.map_err(|error| error.to_string()).flatten().unwrap_or_else(|why| {
        let path = identity.history_file();
        tracing::warn!("the saved history is dropped, because {} can't be read: {why}", path.display());
        None
    });
    loaded.unwrap_or_else(|| Recorded { history: empty(), upto: None, has_gap: true })
}

impl Archive {
    pub(crate) fn new(node: Arc<Node>) -> Self {
        Self { node, saved: Arc::default(), offer: Mutex::default() }
    }

    /// Saves the history whenever it has changed, until the future is dropped.
    pub(crate) async fn keep_saving(self: Arc<Self>) {
        let (mut pause, mut is_failing) = (SAVE_PAUSE_MIN, false);
        loop {
            sleep(pause).await;
            self.offer.lock().await.take_if(|offer| offer.asked_at.elapsed() > OFFER_TIME);
            let saved = self.save().await;
            let bytes = saved.as_ref().map_or(0, |bytes| *bytes);
            pause = SAVE_PAUSE_MIN.max(Duration::from_secs((bytes / SAVED_BYTES_PER_SECOND) as u64));
            if !std::mem::replace(&mut is_failing, saved.is_err()) {
                self.warn_unless_saved(saved);
            }
        }
    }

    /// Saves the history after the last entry was applied.
    pub(crate) async fn save_at_stop(&self) {
        let saved = timeout(LAST_SAVE_TIME_MAX, self.save()).await;
        self.warn_unless_saved(saved.map_err(io::Error::from).flatten());
    }

    fn warn_unless_saved(&self, saved: io::Result<usize>) {
        if let Err(error) = saved {
            let path = self.node.identity.history_file();
            tracing::warn!(
                "the history can't be saved to {}, so a restart may lose some of it: {error}",
                path.display()
            );
        }
    }

    /// Returns the size of the file, or 0 if there was nothing to save.
    async fn save(&self) -> io::Result<usize> {
        let mut saved = Arc::clone(&self.saved).lock_owned().await;
        let Some(cluster) = self.node.cluster_id() else { return Ok(0) };
        let (changes, view) = {
            let mut state = self.node.machine.lock();
            // A replay begins at the snapshot. If the file ended before that, the next start would see a gap.
            let replayed_after = state.snapshot_view().map_or(0, |snapshot| snapshot.built_at);
            if state.feed.history_changes() == saved.changes && replayed_after <= saved.upto {
                return Ok(0);
            }
            (state.feed.history_changes(), state.feed.history_view())
        };
        let (files, path) = (Arc::clone(&self.node.host.files), self.node.identity.history_file());
        let write = move || {
            let (bytes, upto) = (format::encode(cluster, &view), view.upto);
            drop(view);
            files.write_whole(&path, "tmp", &bytes)?;
            *saved = Saved { changes, upto };
            Ok(bytes.len())
        };
        self.node.host.unblock(write).await?
    }

    /// Answers `PeerCall::History`. If the offer is replaced between two parts, the caller's checksum fails, and it
    /// starts again.
    pub(crate) async fn part(&self, upto: u64, offset: u64) -> Option<Vec<u8>> {
        let mut offer = self.offer.lock().await;
        if offer.as_ref().is_none_or(|offer| offer.upto < upto) {
            let (cluster, view) = (self.node.cluster_id()?, self.view());
            let upto = Some(view.upto).filter(|known| *known >= upto)?;
            let bytes = self.node.host.unblock(move || format::encode(cluster, &view)).await.ok()?;
            *offer = Some(Offer { bytes, upto, asked_at: Instant::now() });
        }
        let offer = offer.as_mut()?;
        offer.asked_at = Instant::now();
        let rest = offer.bytes.get(usize::try_from(offset).ok()?..)?;
        Some(rest[..rest.len().min(PART_BYTES)].to_vec())
    }

    /// Asks the other members for the holds that this node has missed, until the future is dropped. Each is asked until
    /// it has answered once, and the first that has no gap of its own is the last.
    pub(crate) async fn keep_filling_gaps(self: Arc<Self>) {
        let (mut pause, mut known_gap, mut answered) = (GAP_PAUSE_MIN, None, BTreeSet::new());
        loop {
            sleep(pause).await;
            let (gap, others) = self.gap_and_others();
            if std::mem::replace(&mut known_gap, gap) != gap {
                (pause, answered) = (GAP_PAUSE_MIN, BTreeSet::new());
            }
            let (Some(gap), Some(cluster)) = (gap, self.node.cluster_id()) else { continue };
            for (id, member) in &others {
                if answered.contains(id) || self.gap_and_others().0 != Some(gap) {
                    continue;
                }
                let is_last = others.iter().all(|(other, _)| other == id || answered.contains(other));
                match self.take_history_of((*id, member), cluster, gap, is_last).await {
                    Ok(()) => drop(answered.insert(*id)),
                    Err(why) => {
                        tracing::debug!(node_id = id, why, "no history from a member");
                        pause = GAP_PAUSE_MAX.min(pause * 2);
                    }
                }
            }
            if self.gap_and_others().0.is_none() {
                pause = GAP_PAUSE_MIN;
            }
        }
    }

    fn gap_and_others(&self) -> (Option<u64>, Vec<(NodeId, Member)>) {
        self.node.machine.with(|state| {
            let Some(gap) = state.feed.history_gap().filter(|_| state.is_complete()) else { return (None, Vec::new()) };
            let others = state.membership.membership().nodes().filter(|(id, _)| **id != self.node.id());
            (Some(gap), others.map(|(id, member)| (*id, member.clone())).collect())
        })
    }

    /// Fetches a member's history, which has to reach to the end of the gap, and merges it into this node's.
    async fn take_history_of(
        &self,
        (id, member): (NodeId, &Member),
        cluster: ClusterId,
        gap: u64,
        is_last: bool,
    ) -> Result<(), String> {
        let mut bytes = Vec::new();
        loop {
            let call = PeerCall::History { upto: gap, offset: bytes.len() as u64 };
            match self.node.links.ask(id, member, call, PART_TIME_MAX, pending()).await {
                Ok(PeerAnswer::History(Some(part))) if part.is_empty() => break,
                Ok(PeerAnswer::History(Some(part))) if bytes.len() < BYTES_MAX => bytes.extend(part),
                Ok(_) => return Err("it has none that reaches far enough".to_owned()),
                Err(why) => return Err(format!("{why:?}")),
            }
        }
        let view = self.view();
        let merge = move || {
            let (head, encoded) = format::decode(&bytes)?;
            if head.cluster != cluster || view.gap != Some(gap) || !view.latest.is_empty() {
                return Err("this node's own history has changed, or is being read".to_owned());
            }
            let mut merged = view.history.merged(encoded, view.upto)?;
            merged.missed_until(head.complete_since.min(view.complete_since()));
            Ok((merged, head.has_gap, view))
        };
        let (merged, has_gap, view) = self.node.host.unblock(merge).await.map_err(|error| error.to_string())??;
        self.node.machine.lock().feed.replace_history(&view, merged, is_last || !has_gap);
        Ok(())
    }

    fn view(&self) -> HistoryView {
        self.node.machine.lock().feed.history_view()
    }
}
