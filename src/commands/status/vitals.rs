//! The table of the members' round trips, sync times and clock skews.

use lockstead_client::api::MemberVitals;
use lockstead_core::units::in_words;

use crate::output::{Tone, table};

// Above these, `status` warns. They are the thresholds of deploy/prometheus/alerts.yml.
const ROUND_TRIP_US_MAX: u64 = 200_000;
const SYNC_US_MAX: u64 = 300_000;
const SKEW_MS_MAX: u64 = 5_000;

/// The table of round trips, sync times and clock skews.
pub(super) fn measurements(vitals: &[MemberVitals]) -> String {
    if vitals.is_empty() {
        return String::new();
    }
    let headings = ["node", "round trip", "sync", "clock skew"].map(str::to_owned);
    let rows = vitals.iter().map(|member| measured(member).map(|(_, text)| text));
    format!("\n\n{}", table(&std::iter::once(headings).chain(rows).collect::<Vec<_>>()))
}

/// A member's id, round trip, sync time and clock skew.
pub(super) fn measured(member: &MemberVitals) -> [(Tone, String); 4] {
    let time = |us: u64, us_max| {
        let text = format!("{}.{} ms", us / 1_000, us % 1_000 / 100);
        if us > us_max { (Tone::Warning, text + " (SLOW)") } else { (Tone::Plain, text) }
    };
    let skew = |ms: i64| match ms.unsigned_abs() {
        0..=SKEW_MS_MAX => (Tone::Plain, format!("{ms:+} ms")),
        length_ms => (Tone::Warning, format!("{} {}", in_words(length_ms), if ms < 0 { "BEHIND" } else { "AHEAD" })),
    };
    let round_trip = member.round_trip_us.map(|us| time(us, ROUND_TRIP_US_MAX));
    let sync = member.sync_us.map(|us| time(us, SYNC_US_MAX));
    let cells = [Some((Tone::Plain, member.id.to_string())), round_trip, sync, member.clock_skew_ms.map(skew)];
    cells.map(|cell| cell.unwrap_or_else(|| (Tone::Plain, "?".to_owned())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::status::endpoints::Endpoints;
    use crate::commands::status::example::two_nodes;
    use crate::commands::status::health::health;
    use crate::commands::status::members::NewRoles;
    use crate::commands::status::views::adopt_leaders_verdict;

    #[test]
    fn vitals_show_what_is_wrong_and_whom_the_leader_reaches() {
        let vitals: Vec<MemberVitals> = serde_json::from_str(
            r#"[{"id":1,"round_trip_us":0,"sync_us":300100,"clock_skew_ms":2},
            {"id":2,"answers_leader":true,"round_trip_us":250000,"sync_us":850,"clock_skew_ms":-61000},{"id":3}]"#,
        )
        .unwrap();
        let expected = "

node  round trip       sync             clock skew
1     0.0 ms           300.1 ms (SLOW)  +2 ms
2     250.0 ms (SLOW)  0.8 ms           1 min 1 s BEHIND
3     ?                ?                ?";
        assert_eq!(measurements(&vitals), expected);
        assert_eq!(measurements(&[]), "");
        let mut cluster = two_nodes();
        cluster.vitals = vitals;
        adopt_leaders_verdict(&mut cluster);
        assert_eq!(
            health(&cluster, &NewRoles::new(), &[], &Endpoints::default()),
            "all nodes answer, no more can be lost"
        );
    }
}
