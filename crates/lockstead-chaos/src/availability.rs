//! The rule that a majority whose nodes reach each other grants locks.
//!
//! It needs a run that knows every fault, and in which somebody keeps asking for free locks: the workload's canary. So it
//! is no part of the checker, which judges histories from anywhere.

use std::time::Duration;

use crate::clock::{as_us, secs};
use crate::faults::kind::{Chain, Kind};
use crate::history::{Answer, Call, Fault, History};

/// A connected majority may grant nothing for so long.
pub(crate) const PAUSE_MAX: Duration = secs(8);

/// Describes each violation in a run whose clients worked for so long.
pub(crate) fn check(history: &History, worked: Duration) -> Vec<String> {
    let describe = |(begin_us, end_us): (u64, u64)| {
        let meanwhile = history.faults.iter().filter(|fault| fault.begin_us < end_us && begin_us < fault.end_us);
        let faults: Vec<String> =
            meanwhile.map(|fault| format!("\n  during {}: {}", fault.kind, fault.target)).collect();
        let [begin, end] = [begin_us, end_us].map(|us| Duration::from_micros(us).as_secs_f64());
        format!("a connected majority granted nothing from {begin:.1} s to {end:.1} s{}", faults.concat())
    };
    pauses(history.calls.iter().filter_map(granted_us), &history.faults, as_us(worked))
        .into_iter()
        .map(describe)
        .collect()
}

/// When this call was granted a new hold, if it was.
pub(crate) fn granted_us(call: &Call) -> Option<u64> {
    call.received_us.filter(|_| matches!(call.answer, Answer::Granted { renewed: false, .. }))
}

/// The times without a grant and without an excuse that are too long.
fn pauses(grants_us: impl Iterator<Item = u64>, faults: &[Fault], until_us: u64) -> Vec<(u64, u64)> {
    let moments = grants_us.chain([until_us]).map(|at_us| (at_us, at_us));
    let mut breaks: Vec<(u64, u64)> = moments.chain(faults.iter().flat_map(excused)).collect();
    breaks.sort_unstable();
    let (mut pauses, mut since_us) = (Vec::new(), 0);
    for (begin_us, end_us) in breaks.into_iter().take_while(|(begin_us, _)| *begin_us <= until_us) {
        if begin_us > since_us + as_us(PAUSE_MAX) {
            pauses.push((since_us, begin_us));
        }
        since_us = since_us.max(end_us);
    }
    pauses
}

/// The times of a fault after which the count starts again.
fn excused(fault: &Fault) -> Vec<(u64, u64)> {
    let Fault { begin_us, end_us, .. } = *fault;
    match fault.kind.parse::<Kind>() {
        // It leaves a majority, but its begin and its end may each cost the leader.
        Ok(kind) if kind.leaves_majority() && fault.took_effect => vec![(begin_us, begin_us), (end_us, end_us)],
        // A link of a few KB/s is as good as cut.
        Ok(kind) if kind.row().chain != Chain::Main && kind != Kind::Slow => Vec::new(),
        _ => vec![(begin_us, end_us)],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The pauses in a run of 20 s with a fault from 2 s to 15 s. All times are in seconds.
    fn pauses_with(kind: Kind, grants: &[u64]) -> Vec<(u64, u64)> {
        const S: u64 = 1_000_000;
        let (kind, target, detail) = (kind.to_string(), String::new(), String::new());
        let fault = Fault { kind, target, begin_us: 2 * S, end_us: 15 * S, took_effect: true, detail };
        let found = pauses(grants.iter().map(|at| at * S), &[fault], 20 * S);
        found.into_iter().map(|(begin_us, end_us)| (begin_us / S, end_us / S)).collect()
    }

    #[test]
    fn a_majority_has_8_s_from_the_cut_and_from_each_grant() {
        assert_eq!(pauses_with(Kind::CutMatrix, &[1, 10]), []);
        assert_eq!(pauses_with(Kind::CutMatrix, &[1, 11]), [(2, 11)]);
        assert_eq!(pauses_with(Kind::CutMatrix, &[3, 16]), [(3, 15)]);
        assert_eq!(pauses_with(Kind::HangLeaderDisk, &[1, 11]), [(2, 11)]);
    }

    #[test]
    fn long_links_and_slow_disks_are_no_excuse() {
        assert_eq!(pauses_with(Kind::LastingDelay, &[1, 16]), [(1, 16)]);
        assert_eq!(pauses_with(Kind::SlowSync, &[]), [(0, 20)]);
    }

    #[test]
    fn nothing_is_expected_without_a_quorum_or_after_the_run() {
        assert_eq!(pauses_with(Kind::LoseQuorum, &[3, 30]), []);
    }
}
