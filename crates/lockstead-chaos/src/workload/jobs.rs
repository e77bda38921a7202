//! The moves of runners: clients that run a scheduled job with periods of one or two seconds.
//!
//! Their clocks start on 1 January 2020. A node takes any time in the past, so its own clock plays no part.

use super::client::{Client, Hold};
use super::moves;
use crate::clock::{as_ms, ms, pause_until};
use crate::history::{Due, Op, RunResult, Terms};

/// A time so shortly before a period counts as part of it.
const EARLY_MS: u64 = 100;

/// One move, from begin to end.
pub(super) fn one(client: &mut Client) {
    let (run, elapsed) = (&client.ground.run, client.ground.origin.elapsed());
    let (lock, lock_before) = (client.lane.lock(run, elapsed), client.lane.lock_before(run, elapsed));
    match client.dice.below(100) {
        0..75 => {
            // Clocks differ: mostly by a little, now and then by whole periods.
            let ahead_ms_max = *client.dice.pick(&[300, 300, 300, 2_500]);
            let at_ms = as_ms(elapsed) + client.dice.between(&(0..=ahead_ms_max));
            let period_s = 1 + client.lane.generation_at(elapsed) % 2;
            run_job(client, &lock, due(period_s, at_ms));
        }
        drawn => {
            client.ask(if drawn < 93 { &lock } else { &lock_before }, Op::GetJob);
        }
    }
    client.pause(&(0..=150));
}

fn run_job(client: &mut Client, lock: &str, due: Due) {
    let op = Op::Acquire {
        ttl_ms: *client.dice.pick(client.lane.ttls_ms),
        wait_ms: *client.dice.pick(&[0, 300, 1_500, 3_000]),
        owner: None,
        request_id: client.dice.chance(85).then(|| client.request_id()),
        queued_ms: 0,
        delay_ms: client.delay_ms(),
        terms: Terms::default(),
        due: Some(Box::new(due)),
    };
    if let Some(mut hold) = client.acquire(lock, op) {
        moves::work_under(client, &mut hold);
        end_run(client, &hold);
    }
}

fn end_run(client: &mut Client, hold: &Hold) {
    let result = match client.dice.below(100) {
        0..45 => Some(RunResult::Done),
        // It succeeds at the last moment, or too late.
        45..52 => {
            pause_until(hold.deadline + ms(client.dice.between(&(0..=30))));
            Some(RunResult::Done)
        }
        52..75 => Some(RunResult::Failed),
        75..90 => None,
        // It dies: the TTL ends the run.
        _ => return,
    };
    client.insist(&hold.lock, &Op::Release { token: hold.token.clone(), result });
    // As a client does that is not sure whether its run has counted.
    if client.dice.chance(50) {
        client.ask(&hold.lock, Op::GetJob);
    }
}

/// The run of a client whose clock shows `at_ms`.
fn due(period_s: u64, at_ms: u64) -> Due {
    let length_ms = period_s * 1_000;
    let begin_ms = (at_ms + EARLY_MS) / length_ms * length_ms;
    Due { schedule: format!("*/{period_s} * * * * *"), at: rfc3339(at_ms), period: rfc3339(begin_ms) }
}

/// A run lasts a week at most, so it stays within January.
fn rfc3339(clock_ms: u64) -> String {
    let seconds = clock_ms / 1_000;
    let (day, hour, minute, second) = (1 + seconds / 86_400, seconds / 3_600 % 24, seconds / 60 % 60, seconds % 60);
    format!("2020-01-{day:02}T{hour:02}:{minute:02}:{second:02}.{:03}Z", clock_ms % 1_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_counts_from_100_ms_before_its_begin() {
        assert_eq!(due(2, 86_399_899).period, "2020-01-01T23:59:58.000Z");
        assert_eq!(due(2, 86_399_900).period, "2020-01-02T00:00:00.000Z");
        assert_eq!(due(2, 86_399_900).at, "2020-01-01T23:59:59.900Z");
    }
}
