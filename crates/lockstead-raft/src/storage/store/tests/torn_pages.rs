//! Power cuts at random moments of a random history. A disk may keep any version of each sector that was written since the
//! last sync of its file, so pages arrive torn and out of order. The log must open with all that it has acknowledged.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex};

use fastrand::Rng;
use openraft::storage::{RaftLogReader, RaftLogStorage};

use super::journal::{StuckDisk, copy};
use super::{append, batch, open_with, read};
use crate::metrics::StoreMetrics;
use crate::storage::store::LogStore;
use crate::storage::store::disk::journal::{Layout, Medium, Segments};
use crate::storage::store::disk::sled_file::Disk;
use crate::types::{Entry, Vote};

const SECTOR_BYTES: usize = 512;
/// One life of the log writes less than a segment, so it never waits for sled.
const LAYOUT: Layout = Layout { segment_bytes: 128 << 10, segments_min: 2, segments_max: 2 };
const CHANGES_PER_LIFE: usize = 4;

enum Event {
    Write { slot: usize, at: usize, bytes: Vec<u8> },
    Sync { slot: usize },
}

/// Segments that note what is done to them. Only the copy after the cut is read again, so they need no real sync.
struct Recorded(Segments, Arc<Mutex<Vec<Event>>>);

impl Medium for Recorded {
    fn add(&mut self, _: File) {
        unreachable!("the layout has no spare segments");
    }

    fn write(&mut self, slot: usize, at: usize, bytes: &[u8]) -> io::Result<()> {
        self.1.lock().unwrap().push(Event::Write { slot, at, bytes: bytes.to_vec() });
        self.0.write(slot, at, bytes)
    }

    fn sync(&mut self, slot: usize) -> io::Result<()> {
        self.1.lock().unwrap().push(Event::Sync { slot });
        Ok(())
    }
}

#[derive(Clone, Default, PartialEq)]
struct Contents {
    vote: Option<Vote>,
    entries: Vec<Entry>,
}

impl Contents {
    async fn of(store: &mut LogStore) -> Self {
        Self { vote: store.read_vote().await.unwrap(), entries: read(store, 0..u64::MAX).await }
    }

    /// Whether this is `before`, `after`, or a part of the append between the two.
    fn lies_between(&self, before: &Self, after: &Self) -> bool {
        let is_part = self.entries.starts_with(&before.entries) && after.entries.starts_with(&self.entries);
        self == before || self == after || is_part && self.vote == before.vote
    }
}

async fn change(store: &mut LogStore, rng: &mut Rng) {
    let Contents { vote, entries } = Contents::of(store).await;
    let (term, next) = (vote.map_or(1, |vote| vote.leader_id.term), entries.len() as u64);
    match rng.u8(..8) {
        0 => store.save_vote(&Vote::new(term + 1, 1)).await.unwrap(),
        1 if entries.len() > 3 => {
            store.truncate_after(Some(entries[entries.len() - rng.usize(2..=3)].log_id)).await.unwrap();
        }
        _ => {
            let indexes = next..next + rng.u64(1..=2);
            let entry = |index| batch(term, index, &vec![rng.u8(1..); rng.choice([10, 700, 5_000, 14_000]).unwrap()]);
            append(store, indexes.map(entry).collect()).await;
        }
    }
}

/// Writes to the segments in `dir` what a disk may have after these events.
fn cut_power(dir: &Path, events: &[Event], rng: &mut Rng) {
    let mut sectors = BTreeMap::new();
    let kept_percent = rng.choice([10, 50, 90]).unwrap();
    for (number, event) in events.iter().enumerate() {
        let Event::Write { slot, at, bytes } = event else { continue };
        let is_synced = events[number..].iter().any(|later| matches!(later, Event::Sync { slot: it } if it == slot));
        let kept = (*at..).step_by(SECTOR_BYTES).zip(bytes.chunks(SECTOR_BYTES));
        sectors.extend(kept.filter(|_| is_synced || rng.u8(..100) < kept_percent).map(|(at, it)| ((*slot, at), it)));
    }
    for ((slot, at), sector) in sectors {
        let segment = OpenOptions::new().write(true).open(dir.join(format!("journal/{}.seg", slot + 1))).unwrap();
        segment.write_all_at(sector, at as u64).unwrap();
    }
}

/// Opens the log in `dir`, changes it, and leaves in `after_cut` what a power cut at some moment would have left. Returns
/// the last contents that were acknowledged by then, and the next ones.
async fn live(dir: &Path, after_cut: &Path, rng: &mut Rng) -> (Contents, Contents) {
    let ((release, stuck), events) = (channel(), Arc::<Mutex<Vec<_>>>::default());
    let wrap = |_, segments| {
        (Box::new(StuckDisk(stuck)) as Box<dyn Disk>, Box::new(Recorded(segments, events.clone())) as Box<dyn Medium>)
    };
    let mut store = LogStore::open_on(dir, LAYOUT, StoreMetrics::new(), Box::new(|_| {}), wrap).unwrap();
    copy(dir, after_cut);
    let mut acknowledged = vec![(0, Contents::of(&mut store).await)];
    for _ in 0..CHANGES_PER_LIFE {
        change(&mut store, rng).await;
        let events_before = events.lock().unwrap().len();
        acknowledged.push((events_before, Contents::of(&mut store).await));
    }
    drop((release, store));
    let events = events.lock().unwrap();
    let cut = rng.usize(1..=acknowledged[CHANGES_PER_LIFE].0);
    cut_power(after_cut, &events[..cut], rng);
    let last = acknowledged.partition_point(|(events_before, _)| *events_before <= cut) - 1;
    (acknowledged[last].1.clone(), acknowledged[CHANGES_PER_LIFE.min(last + 1)].1.clone())
}

#[tokio::test(flavor = "multi_thread")]
async fn torn_and_reordered_pages_lose_nothing_that_was_acknowledged() {
    let seed = std::env::var("LOCKSTEAD_TEST_SEED").map_or(1, |seed| seed.parse().expect("a seed is a number"));
    let (home, mut rng) = (tempfile::tempdir().unwrap(), Rng::with_seed(seed));
    let dir = |life: u64| home.path().join(life.to_string());
    drop(open_with(&dir(0), LAYOUT).unwrap());
    for life in 0..40 {
        let (before, after) = live(&dir(life), &dir(life + 1), &mut rng).await;
        let opened = open_with(&dir(life + 1), LAYOUT);
        let found = Contents::of(&mut opened.unwrap_or_else(|why| panic!("seed {seed}, life {life}: {why}"))).await;
        let lengths = [&before, &found, &after].map(|contents| (contents.entries.len(), contents.vote));
        assert!(found.lies_between(&before, &after), "seed {seed}, life {life}: {lengths:?}");
    }
}
