//! What an answer of a node means to a history.

use serde_json::Value;

use crate::history::{Answer, Holder, Lost, Op, Shown, Success, Terms};
use crate::http;

/// Reads the answer to an operation. A success or a `held` that lacks a field says nothing that could be judged: it
/// counts as an error of the server.
pub(super) fn read(op: &Op, answer: &http::Answer) -> Answer {
    let body = &answer.body;
    let read = match (op, answer.status, answer.code()) {
        (Op::Acquire { .. }, 200, _) => granted(body),
        (Op::Acquire { .. }, 409, "held") | (Op::Get, 200, _) if shown(answer).is_none() => None,
        (Op::Acquire { .. }, 409, "held") => Some(Answer::Held {
            holders: answer.holder_fences(),
            cooldown: answer.shows_cooldown(),
            queue_len: body["error"]["queue_len"].as_u64().unwrap_or_default(),
        }),
        (Op::Acquire { due: Some(_), .. }, 409, "already_done") => Some(Answer::AlreadyDone),
        (Op::Release { .. }, 200, _) => Some(Answer::Released),
        (Op::Renew { .. }, 200, _) => renewed(body),
        (Op::Release { .. } | Op::Renew { .. } | Op::Break { .. }, 409, "not_holder") => Some(Answer::NotHolder),
        (Op::Get, 200, _) => {
            let waiters = u64::try_from(body["waiters"].as_array().map_or(0, Vec::len)).unwrap_or(u64::MAX);
            Some(Answer::Got { holders: answer.holder_fences(), cooldown: answer.shows_cooldown(), waiters })
        }
        (Op::Get, 404, "not_held") => Some(Answer::NotHeld),
        (Op::GetJob, 200, _) | (Op::GetJob, 404, "unknown_job") => Some(job(body)),
        (Op::Break { .. }, 200, _) => body["free_in_ms"].as_u64().map(|free_in_ms| Answer::Broken { free_in_ms }),
        (_, status, code) => Some(Answer::refused(status, code)),
    };
    read.unwrap_or(Answer::Unknown { why: Lost::ServerError { status: answer.status } })
}

/// The holders in a get or a `held`.
pub(super) fn shown(answer: &http::Answer) -> Option<Shown> {
    let said = answer.body.get("error").unwrap_or(&answer.body);
    let lock = said["name"].as_str()?;
    Some(Shown {
        lock: lock.to_owned(),
        holders: said["holders"].as_array()?.iter().map(|said| holder(lock, said)).collect::<Option<_>>()?,
        holder_count: said["holder_count"].as_u64()?,
        permits_taken: said["permits_taken"].as_u64()?,
    })
}

fn holder(lock: &str, said: &Value) -> Option<Holder> {
    let names = said["names"].as_array()?.iter().filter_map(Value::as_str);
    let terms = Terms {
        also: names.filter(|name| *name != lock).map(str::to_owned).collect(),
        permits: said["permits"].as_u64()?,
        limit: said.get("limit")?.as_u64(),
    };
    Some(Holder { fence: said["fence"].as_u64()?, terms, cooldown: !said["cooldown"].is_null() })
}

fn job(body: &Value) -> Answer {
    let run = &body["last_success"];
    let success = run["fence"].as_u64().zip(run["period"].as_str());
    Answer::GotJob {
        done_period: body["done_period"].as_str().map(str::to_owned),
        last_success: success.map(|(fence, period)| Success { fence, period: period.to_owned() }),
    }
}

fn granted(body: &Value) -> Option<Answer> {
    Some(Answer::Granted {
        token: body["token"].as_str()?.to_owned(),
        fence: body["fence"].as_u64()?,
        ttl_ms: body["ttl_ms"].as_u64()?,
        expires_in_ms: body["expires_in_ms"].as_u64()?,
        waited_ms: body["waited_ms"].as_u64().unwrap_or_default(),
        renewed: body["renewed"].as_bool().unwrap_or_default(),
    })
}

fn renewed(body: &Value) -> Option<Answer> {
    Some(Answer::Renewed {
        fence: body["fence"].as_u64()?,
        ttl_ms: body["ttl_ms"].as_u64()?,
        expires_in_ms: body["expires_in_ms"].as_u64()?,
        waited_ms: body["waited_ms"].as_u64().unwrap_or_default(),
    })
}
