//! Timestamps as people say them: `3 min ago`, `in 2 h`.
//!
//! They compare the cluster's wall clock with this machine's, so they are only fit for display. A timestamp that can't be
//! parsed is shown as it is.

use std::time::{Duration, SystemTime};

use super::escapes::escaped;

/// A moment in the past. It is never shown as a future one, even if this machine's clock is slow.
pub(crate) fn ago(timestamp: &str) -> String {
    let Ok(moment) = humantime::parse_rfc3339(timestamp) else { return escaped(timestamp) };
    format!("{} ago", roughly(SystemTime::now().duration_since(moment).unwrap_or_default()))
}

/// A moment in the past or in the future.
pub(crate) fn from_now(timestamp: &str) -> String {
    time_until(timestamp).map_or_else(|| ago(timestamp), |left| format!("in {}", roughly(left)))
}

/// The time that is left until a moment; `None` if it has passed.
pub(crate) fn time_until(timestamp: &str) -> Option<Duration> {
    humantime::parse_rfc3339(timestamp).ok()?.duration_since(SystemTime::now()).ok()
}

/// A timestamp without the fraction of a second.
pub(crate) fn in_seconds(timestamp: &str) -> String {
    escaped(&timestamp.split_once('.').map_or_else(|| timestamp.to_owned(), |(seconds, _)| format!("{seconds}Z")))
}

/// A length in one unit. An hour or a day alone would be too vague, so these units begin at two.
fn roughly(length: Duration) -> String {
    match length.as_secs() {
        seconds @ ..60 => format!("{seconds} s"),
        seconds @ 60..7_200 => format!("{} min", seconds / 60),
        seconds @ 7_200..172_800 => format!("{} h", seconds / 3_600),
        seconds => format!("{} d", seconds / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moment_is_said_in_one_unit() {
        let text = |moment| humantime::format_rfc3339_millis(moment).to_string();
        let (now, length) = (SystemTime::now(), Duration::from_secs(210));
        let (past, future) = (text(now - length), text(now + length));
        assert_eq!([ago(&past), from_now(&past), from_now(&future)], ["3 min ago", "3 min ago", "in 3 min"]);
        assert_eq!([ago(&future), ago("soon\n")], ["0 s ago", r"soon\n"]);
        assert_eq!([7_199, 7_200, 172_800].map(Duration::from_secs).map(roughly), ["119 min", "2 h", "2 d"]);
    }
}
