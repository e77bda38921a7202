//! Figures second by second.

use std::collections::BTreeMap;

use super::figures::{latency_us, operation, percentile_ms};
use crate::history::{Answer, Call};

/// Latencies of one operation in one second.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Point {
    pub(super) second: u64,
    pub(super) p50_ms: f64,
    pub(super) p99_ms: f64,
}

/// The latencies of each operation, by the second in which the answer came.
pub(super) fn latencies(calls: &[Call]) -> BTreeMap<&'static str, Vec<Point>> {
    let mut measured: BTreeMap<&'static str, BTreeMap<u64, Vec<u64>>> = BTreeMap::new();
    for call in calls {
        if let (Some(us), Some(received_us)) = (latency_us(call), call.received_us) {
            let seconds = measured.entry(operation(&call.op)).or_default();
            seconds.entry(received_us / 1_000_000).or_default().push(us);
        }
    }
    let points = |seconds: BTreeMap<u64, Vec<u64>>| {
        let point = |(second, mut us): (u64, Vec<u64>)| {
            us.sort_unstable();
            Point { second, p50_ms: percentile_ms(&us, 50), p99_ms: percentile_ms(&us, 99) }
        };
        seconds.into_iter().map(point).collect()
    };
    measured.into_iter().map(|(operation, seconds)| (operation, points(seconds))).collect()
}

/// What becomes of a call, from the bottom of a stack to its top.
pub(super) const OUTCOMES: [&str; 5] = ["done", "denied", "refused (no leader)", "unknown outcome", "not connected"];

/// How many calls of each second of the run had which of the [`OUTCOMES`].
pub(super) fn outcomes(calls: &[Call], unreachable_us: &[u64], seconds: u64) -> Vec<[u64; OUTCOMES.len()]> {
    let mut series = vec![[0; OUTCOMES.len()]; usize::try_from(seconds).unwrap_or_default()];
    let called = calls.iter().map(|call| {
        let outcome: usize = match call.answer {
            Answer::Held { .. } | Answer::AlreadyDone | Answer::NotHolder | Answer::NotHeld => 1,
            Answer::Refused { .. } => 2,
            Answer::Unknown { .. } => 3,
            _ => 0,
        };
        // What was never answered counts where it was asked.
        (call.received_us.unwrap_or(call.sent_us), outcome)
    });
    for (us, outcome) in called.chain(unreachable_us.iter().map(|us| (*us, 4))) {
        let second = usize::try_from(us / 1_000_000).unwrap_or(usize::MAX);
        if let Some(counts) = series.get_mut(second) {
            counts[outcome] += 1;
        }
    }
    series
}
