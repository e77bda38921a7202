//! The check of grants and renewals, with an arbiter that has a bug: it overlooks the entries in flight.

use super::*;

/// The fault that is found in the decision on `last`, after these lines. With `fence_lead`, its fencing tokens still rise.
fn fault(applied: &str, in_flight: &str, last: &str, fence_lead: u64) -> Option<String> {
    let mut script = Script::default();
    script.run(&format!("1 {applied}"));
    settle(&mut script);
    let decide = |script: &mut Script, line: String| {
        script.run(&line);
        let now = Now { lease: LeaseTime(0), lease_latest: LeaseTime(0), local: LocalTime(0), wall: WallTime(0) };
        script.arbiter.decide(&script.table, now, false, None, &mut || Token([9; 16]))
    };
    let mut overlooked = decide(&mut script, format!("2 {in_flight}"));
    overlooked.changes.locks.clear();
    overlooked.changes.counts.as_mut().unwrap().last_fence = Fence(script.table.last_fence().0 + fence_lead);
    script.arbiter.appended(&mut overlooked, 100);
    let mut round = decide(&mut script, format!("3 {last}"));
    let Outcome::FailedCheck(why) = round.answers.remove(0).outcome else { return None };
    assert!(round.batch.is_none(), "nothing is written");
    Some(why)
}

#[test]
fn a_grant_that_does_not_fit_is_refused() {
    for (applied, in_flight, last, permits) in [
        ("get K", "acquire - K", "acquire - K seq=1", Some(2)),
        ("get K", "acquire - K", "acquire - J+K shared", Some(2)),
        ("get K", "acquire - K shared", "swap a K,free,take=500", Some(2)),
        ("acquire - K of=2", "acquire - K of=5", "acquire - K of=5", Some(3)),
        ("acquire - K of=3", "acquire - K of=5", "acquire - K of=5", None),
    ] {
        let expected = permits.map(|it| format!("{it} permits of \"K\" would be taken, with a limit of {}", it - 1));
        assert_eq!(fault(applied, in_flight, last, 1), expected, "{last}");
    }
}

#[test]
fn a_fencing_token_that_does_not_rise_is_refused() {
    assert_eq!(fault("get K", "acquire - K", "acquire - L", 0).unwrap(), "the fencing token 1 would follow 1");
}

#[test]
fn a_renewal_that_shortens_or_revives_its_hold_is_refused() {
    let renewal = "acquire A K ttl=2000";
    assert!(fault("acquire A K", "acquire A K ttl=3000", renewal, 0).unwrap().contains("would shorten"));
    for (applied, end, again) in [
        ("acquire A K", "release K #1", renewal),
        ("acquire - K rid=R", "release K #1", "acquire - K rid=R"),
        ("swap a K,free,take=500", "swap b K,#1a,end", "swap c K,#1a,retime=900"),
    ] {
        assert_eq!(fault(applied, end, again, 0).unwrap(), "the hold with fencing token 1 has ended", "{again}");
    }
}
