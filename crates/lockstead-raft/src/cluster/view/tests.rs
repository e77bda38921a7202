//! The thresholds of the view, and fixtures for the tests of its readers. The view is always that of node 1.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use lockstead_core::{NodeId, WallTime};
use tokio::time::Instant;

use super::verdict::Facts;
use super::{Now, PeerView, Report, Trouble, Verdict};
use crate::cluster::timing::Timing;
use crate::config::LEADER_PRIORITY_DEFAULT;
use crate::transport::peer::{DialError, StatusReport};

/// The default timeouts.
pub(crate) const TIMING: Timing = Timing { election: Duration::from_millis(300) };

pub(crate) fn start() -> (PeerView, Now) {
    let now = Now { instant: Instant::now(), boottime_us: 10_000_000, wall: WallTime(100_000) };
    (PeerView::new(1, LEADER_PRIORITY_DEFAULT, TIMING, now.instant), now)
}

pub(crate) fn after(now: Now, ms: u64) -> Now {
    let instant = now.instant + Duration::from_millis(ms);
    Now { instant, boottime_us: now.boottime_us + ms * 1_000, wall: WallTime(now.wall.0 + ms) }
}

/// The report of a follower of level 2.
pub(crate) fn report(received: Now) -> Report {
    let status = StatusReport { wall: received.wall, median: None, sync_us: None, missed: None };
    Report { status, progress: None, priority: None, received, round_trip: Duration::ZERO }
}

/// The verdict on the voters 1 to 3.
pub(crate) fn verdict(leader: Option<NodeId>, troubles: BTreeMap<NodeId, Trouble>) -> Verdict {
    let members = (1..=3).map(|id| (id, format!("node {id}"))).collect();
    let voters = vec![(1..=3).collect()];
    Verdict::new(Facts { members, voters, leader, troubles, failed_calls: [].into(), narrow_calls: [].into() })
}

#[test]
fn a_report_stays_fresh_over_one_missed_poll() {
    let (mut view, now) = start();
    view.note_report(2, report(now));
    assert_eq!([1_800, 1_801].map(|ms| view.has_missed_poll(2, after(now, ms))), [false, true]);
    assert_eq!([4_000, 4_001].map(|ms| view.fresh_report(2, after(now, ms)).is_some()), [true, false]);
}

#[test]
fn a_clock_counts_from_the_middle_of_its_poll_unless_that_was_late() {
    let (mut view, now) = start();
    view.note_report(2, Report { round_trip: Duration::from_millis(1_500), ..report(now) });
    view.note_report(3, Report { round_trip: Duration::from_millis(1_501), ..report(now) });
    assert_eq!([2, 3].map(|id| view.wall_clock(id, after(now, 60_000))), [Some(WallTime(160_750)), None]);
}

#[test]
fn the_refusal_of_a_poll_outlasts_silence_and_probes() {
    let (mut view, _) = start();
    view.note_dial_of_poll(2, Some(&DialError::Stranger("a copy".to_owned())));
    view.note_dial_of_poll(2, Some(&DialError::Io(io::ErrorKind::TimedOut.into())));
    view.note_dial(2, None);
    assert_eq!(view.refusal(2).unwrap(), "a copy");
    view.note_dial_of_poll(2, None);
    assert_eq!(view.refusal(2), None);
}
