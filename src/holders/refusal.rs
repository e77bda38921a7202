//! The line that says why a lock was not granted.

use std::time::Duration;

use lockstead_client::api::Holder;
use lockstead_client::{AcquireError, InTheWay};
use lockstead_core::HoldOff;

use super::{labels, notes, sharing};
use crate::options::TermsArgs;
use crate::output::{Reader, format_duration, quoted};

/// Why a lock was not granted.
pub(crate) fn refused_line(name: &str, terms: &TermsArgs, refused: &AcquireError) -> String {
    let none_is_free = none_is_free(terms);
    match refused {
        AcquireError::Held(lock @ InTheWay { hold_off_ms: 0, queue_len: 1.., held, .. })
            if held.holder_count > 0 && terms.has_room_beside(held) =>
        {
            let (name, summary) = (quoted(&lock.name), sharing::summary(held).unwrap_or_default());
            format!(
                "{none_is_free}{name} is not free: an earlier request waits for it; {summary}; {} waiting",
                lock.queue_len
            )
        }
        AcquireError::Held(lock @ InTheWay { hold_off_ms: 0, .. }) => format!("{none_is_free}{}", held_line(lock)),
        AcquireError::Held(lock) => held_line(lock),
        other => format!("{} is refused: {other}", quoted(name)),
    }
}

/// The start of a pool's refusal, whose rest describes only the first lock. It is empty for other requests.
pub(crate) fn none_is_free(terms: &TermsArgs) -> &'static str {
    if terms.pool().len() > 1 { "no lock of the pool is free; " } else { "" }
}

/// Says who blocks the request, that the lock is paused, or that the cluster is in a hold-off.
fn held_line(InTheWay { name, held, queue_len, hold_off_ms, paused, .. }: &InTheWay) -> String {
    if let Some(pause) = paused {
        return format!("{} is not free: {}", quoted(name), notes::pause_line(pause, Reader::of_messages()));
    }
    if *hold_off_ms > 0 {
        return HoldOff::notice(*hold_off_ms);
    }
    let who = match (held.holders.first(), sharing::summary(held)) {
        (None, _) => "others wait for it".to_owned(),
        (Some(only), None) => holder_line(name, only),
        (Some(oldest), Some(summary)) => format!("{summary}; the oldest: {}", holder_line(name, oldest)),
    };
    format!("{} is not free: {who}; {queue_len} waiting", quoted(name))
}

fn holder_line(name: &str, Holder { body, terms, .. }: &Holder) -> String {
    let (fence, others) = (body.fence.0, sharing::together_with(name, &terms.names));
    let reader = Reader::of_messages();
    if body.cooldown.is_some() {
        return format!("{}, fence {fence}{others}", labels::cooldown(body, reader));
    }
    labels::done(body, reader).unwrap_or_else(|| {
        let (who, left) =
            (labels::holder_since(body, reader), format_duration(Duration::from_millis(body.expires_in_ms)));
        format!(
            "held by {who}, fence {fence}{others}; it expires in {left} unless renewed{}",
            labels::if_released(body)
        )
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// The line for a `held` with these holders, which are exclusive.
    fn line(name: &str, mut holders: Vec<Value>, queue_len: u64, hold_off_ms: u64) -> String {
        for holder in &mut holders {
            holder["names"] = json!([name]);
            holder["permits"] = json!(1);
            holder["limit"] = json!(1);
        }
        let error = json!({
            "code": "held", "message": "m", "name": name, "queue_len": queue_len, "hold_off_ms": hold_off_ms,
            "holders": holders, "holder_count": holders.len(), "permits_taken": holders.len(),
        });
        let lock = InTheWay::new(name, serde_json::from_value(error).unwrap()).unwrap();
        refused_line(name, &TermsArgs::default(), &AcquireError::Held(lock))
    }

    #[test]
    fn a_refusal_says_who_is_in_the_way() {
        let holder = r#"{"fence":6,"owner":"o\u001b","mode":"exclusive","acquired_at":"2026-01-02T03:04:05.006Z","expires_in_ms":1500,"metadata":{},"done":false}"#;
        assert_eq!(
            line("l\n", vec![serde_json::from_str(holder).unwrap()], 2, 0),
            r#""l\n" is not free: held by "o\u{1b}" since 2026-01-02T03:04:05.006Z, fence 6; it expires in 1s 500ms unless renewed; 2 waiting"#
        );
        let holder = r#"{"fence":6,"owner":null,"mode":"exclusive","acquired_at":"2026-01-02T03:04:05.006Z","expires_in_ms":71940000,"metadata":{"host":"web-3","program":"backup.sh"},"done":true}"#;
        assert_eq!(
            line("l", vec![serde_json::from_str(holder).unwrap()], 0, 0),
            r#""l" is not free: done by backup.sh on web-3, started at 2026-01-02T03:04:05.006Z; free in 19 h 59 min; 0 waiting"#
        );
        assert_eq!(line("l", Vec::new(), 1, 0), r#""l" is not free: others wait for it; 1 waiting"#);
        assert_eq!(
            line("l", Vec::new(), 1, 86_399_000),
            "No locks are granted for another 23 h 59 min: the cluster was restored, and old holders may still be running. \
             If they are all dead, `lockstead status` shows how to end this."
        );
    }
}
