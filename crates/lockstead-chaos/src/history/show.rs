//! Calls as people read them: one line each.

use std::fmt::{self, Display, Formatter};

use super::{Answer, Call, Extent, Lost, Op, Proof, RunResult, Success};

/// A moment of the run, in seconds.
struct At(u64);

impl Display for At {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:06}", self.0 / 1_000_000, self.0 % 1_000_000)
    }
}

impl Display for Call {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { id, client, node, op, answer, sent_us, received_us, excuse, .. } = self;
        write!(f, "{}–", At(*sent_us))?;
        match received_us {
            Some(received_us) => write!(f, "{} s", At(*received_us))?,
            None => write!(f, "?")?,
        }
        write!(f, " call {id}, client {client}, node {node}: {op} → {answer}")?;
        excuse.map_or(Ok(()), |excuse| write!(f, " (excused: {excuse:?})"))
    }
}

impl Display for Op {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Acquire { ttl_ms, wait_ms, owner, request_id, queued_ms, delay_ms, terms, due } => {
                write!(f, "acquire for {ttl_ms} ms")?;
                if let Some(due) = due {
                    write!(f, ", period {}", due.period)?;
                }
                if !terms.is_exclusive() {
                    write!(f, ", {}", share(terms.permits, terms.limit))?;
                }
                if !terms.also.is_empty() {
                    write!(f, ", also {:?}", terms.also)?;
                }
                if *wait_ms > 0 {
                    write!(f, ", waiting {wait_ms} ms")?;
                }
                if *queued_ms > 0 {
                    write!(f, ", queued {queued_ms} ms")?;
                }
                if *delay_ms > 0 {
                    write!(f, ", delay {delay_ms} ms")?;
                }
                if let Some(owner) = owner {
                    write!(f, ", as {owner:?}")?;
                }
                request_id.as_ref().map_or(Ok(()), |request_id| write!(f, ", request {request_id:?}"))
            }
            Self::Release { token, result: None } => write!(f, "release by {token:?}"),
            Self::Release { token, result: Some(RunResult::Done) } => write!(f, "release by {token:?} as done"),
            Self::Release { token, result: Some(RunResult::Failed) } => write!(f, "release by {token:?} as failed"),
            Self::Renew { by: Proof::Token(token), ttl_ms } => write!(f, "renew by {token:?} for {ttl_ms} ms"),
            Self::Renew { by: Proof::Owner(owner), ttl_ms } => write!(f, "renew as {owner:?} for {ttl_ms} ms"),
            Self::Get => write!(f, "get"),
            Self::GetJob => write!(f, "get job"),
            Self::Break { fence, holder_is_dead: false } => write!(f, "break fence {fence}"),
            Self::Break { fence, holder_is_dead: true } => write!(f, "break fence {fence}, whose holder is dead"),
        }
    }
}

impl Display for Extent<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} on {:?}", share(self.permits, self.limit), self.locks)
    }
}

fn share(permits: u64, limit: Option<u64>) -> String {
    match (permits, limit) {
        (1, Some(1)) => "exclusive".to_owned(),
        (1, None) => "shared".to_owned(),
        (_, None) => format!("{permits} permits without a limit"),
        (_, Some(limit)) => format!("{permits} of {limit} permits"),
    }
}

impl Display for Answer {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Granted { token, fence, ttl_ms, expires_in_ms, waited_ms, renewed } => {
                let how = if *renewed { "renewed" } else { "granted" };
                write!(f, "{how} fence {fence} for {ttl_ms} ms, {expires_in_ms} left, waited {waited_ms} ({token:?})")
            }
            Self::Held { holders, cooldown, queue_len: waiting }
            | Self::Got { holders, cooldown, waiters: waiting } => {
                let how = if *cooldown { "in the cooldown of" } else { "held by" };
                write!(f, "{how} {holders:?}, {waiting} waiting")
            }
            Self::AlreadyDone => write!(f, "already done"),
            Self::GotJob { done_period, last_success } => {
                write!(f, "last done period: {}", done_period.as_deref().unwrap_or("none"))?;
                let Some(Success { fence, period }) = last_success else { return Ok(()) };
                write!(f, ", last success: fence {fence} in period {period}")
            }
            Self::Released => write!(f, "released"),
            Self::NotHolder => write!(f, "not holder"),
            Self::Renewed { fence, ttl_ms, expires_in_ms, .. } => {
                write!(f, "renewed fence {fence} for {ttl_ms} ms, {expires_in_ms} left")
            }
            Self::NotHeld => write!(f, "not held"),
            Self::Broken { free_in_ms } => write!(f, "broken, free in {free_in_ms} ms"),
            Self::Refused { status, code } => write!(f, "refused: {status} {code}"),
            Self::Unknown { why } => write!(f, "unknown: {why}"),
        }
    }
}

impl Display for Lost {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::OutcomeUnknown => write!(f, "said the service"),
            Self::ConnectionLost { at_us } => write!(f, "connection lost at {} s", At(*at_us)),
            Self::Abandoned { at_us } => write!(f, "abandoned by the client at {} s", At(*at_us)),
            Self::GaveUp { at_us } => write!(f, "the client gave up at {} s", At(*at_us)),
            Self::ServerError { status } => write!(f, "status {status}"),
            Self::RunEnded => write!(f, "the run ended"),
        }
    }
}
