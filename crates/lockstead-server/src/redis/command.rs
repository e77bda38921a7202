//! A command as a client sends it, and the table of the commands that Lockstead has.

use super::failure::Failure;

/// The number of databases.
pub(super) const DATABASES: u8 = 16;
const ANY: usize = usize::MAX;

#[derive(Clone, Debug)]
pub(super) struct Command {
    /// In lower case.
    pub(super) name: String,
    pub(super) arguments: Vec<Vec<u8>>,
}

/// The way in which a command is run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// It runs on a draft, so scripts and transactions have it too.
    OnDraft(Keys),
    Script,
    /// The session runs it, after all earlier commands and before all later ones.
    OfSession,
}

/// The arguments of a command that are keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Keys {
    None,
    First,
    All,
    /// Each key is followed by its value.
    Pairs,
}

impl Command {
    /// `parts` are the name and the arguments, so there must be at least one.
    pub(super) fn new(mut parts: Vec<Vec<u8>>) -> Self {
        Self { name: String::from_utf8_lossy(&parts.remove(0)).to_ascii_lowercase(), arguments: parts }
    }

    pub(super) fn is_known(&self) -> bool {
        definition(&self.name).is_some()
    }

    /// Its kind, if it is known and has the right number of arguments.
    pub(super) fn kind(&self) -> Result<Kind, Failure> {
        let (kind, min, max) = definition(&self.name).ok_or_else(|| Failure::unknown_command(&self.name))?;
        if (min..=max).contains(&self.arguments.len()) { Ok(kind) } else { Err(Failure::wrong_arguments(&self.name)) }
    }

    /// Its keys, if it runs on a draft.
    pub(super) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        let (count, step) = match definition(&self.name) {
            Some((Kind::OnDraft(Keys::First), ..)) => (1, 1),
            Some((Kind::OnDraft(Keys::All), ..)) => (ANY, 1),
            Some((Kind::OnDraft(Keys::Pairs), ..)) => (ANY, 2),
            _ => (0, 1),
        };
        self.arguments.iter().step_by(step).take(count).map(Vec::as_slice)
    }

    /// About the memory that it takes.
    pub(super) fn bytes(&self) -> usize {
        self.name.len() + self.arguments.iter().map(|argument| argument.len() + size_of_val(argument)).sum::<usize>()
    }
}

/// The kind of a command, and its least and greatest number of arguments.
fn definition(name: &str) -> Option<(Kind, usize, usize)> {
    use Kind::{OfSession, OnDraft, Script};
    Some(match name {
        "get" | "ttl" | "pttl" => (OnDraft(Keys::First), 1, 1),
        "setnx" | "hget" | "hexists" | "lockstead.fence" => (OnDraft(Keys::First), 2, 2),
        "set" | "expire" | "pexpire" | "hdel" => (OnDraft(Keys::First), 2, ANY),
        "setex" | "psetex" | "getrange" | "hincrby" => (OnDraft(Keys::First), 3, 3),
        "hset" => (OnDraft(Keys::First), 3, ANY),
        "del" | "unlink" | "exists" | "mget" => (OnDraft(Keys::All), 1, ANY),
        "mset" | "msetnx" => (OnDraft(Keys::Pairs), 2, ANY),
        "time" => (OnDraft(Keys::None), 0, 0),
        "ping" => (OnDraft(Keys::None), 0, ANY),
        "echo" | "select" => (OnDraft(Keys::None), 1, 1),
        "publish" => (OnDraft(Keys::None), 2, 2),
        "eval" | "evalsha" => (Script, 2, ANY),
        "multi" | "exec" | "discard" | "unwatch" => (OfSession, 0, 0),
        "flushdb" | "flushall" | "hello" | "quit" | "info" | "blpop" | "unsubscribe" | "punsubscribe" => {
            (OfSession, 0, ANY)
        }
        "keys" => (OfSession, 1, 1),
        "auth" => (OfSession, 1, 2),
        "script" | "client" | "watch" | "scan" | "subscribe" | "psubscribe" => (OfSession, 1, ANY),
        _ => return None,
    })
}

pub(super) fn integer(text: &[u8]) -> Result<i64, Failure> {
    let number = str::from_utf8(text).ok().and_then(|text| text.parse().ok());
    number.ok_or_else(|| Failure::general("value is not an integer or out of range"))
}

/// The argument of `SELECT`.
pub(super) fn database(number: &[u8]) -> Result<u8, Failure> {
    let database = u8::try_from(integer(number)?).ok().filter(|database| *database < DATABASES);
    database.ok_or_else(|| Failure::general("DB index is out of range"))
}
