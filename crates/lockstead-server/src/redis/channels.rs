//! The channels on which lock libraries announce that a lock is free.
//!
//! `PUBLISH` sends nothing. Instead, each node makes these messages from the ends of holds, so they also come for a lock
//! that has expired, or that a native client has released. A lost message only delays a waiter, which tries again by
//! itself.

use lockstead_core::events::Watched;
use lockstead_core::redisson::keys_named_by;

use super::failure::Failure;
use super::key::{name_of, prefix_of};
use super::pattern;
use super::resp::Reply;

/// The start of the channel of one of Redisson's locks, and its message.
const REDISSON_PREFIX: &str = "redisson_lock__channel:";
const REDISSON_MESSAGE: &str = "0";
/// The starts of keys and channels that only Redisson's other objects use.
const REDISSON_OTHERS: [&str; 5] = [
    "redisson_lock_queue:",
    "redisson_lock_token:",
    "redisson_rwlock:",
    "redisson_sc:",
    "redisson_countdownlatch__channel__",
];
/// The channel of a Spring lock registry is its key with this suffix. The message is the key of the lock.
const SPRING_SUFFIX: &str = "-channel";
/// Every client of StackExchange.Redis subscribes to this channel, to learn of a new primary. There never is one.
const PRIMARY_CHANGED: &str = "__Booksleeve_MasterChanged";

/// A channel or a pattern of channels that a client can subscribe to.
pub(super) enum Channel<'a> {
    /// The part after the prefix.
    Redisson(&'a str),
    /// The key of a registry that has one channel.
    Spring(&'a str),
    /// The key of a registry that has a channel for each lock.
    SpringPattern(&'a str),
    Silent,
}

impl<'a> Channel<'a> {
    pub(super) fn named(name: &'a [u8]) -> Option<Self> {
        let name = str::from_utf8(name).ok()?;
        let redisson = name.strip_prefix(REDISSON_PREFIX).filter(|part| keys_named_by(part).next().is_some());
        let silent = (name == PRIMARY_CHANGED).then_some(Self::Silent);
        redisson.map(Self::Redisson).or(name.strip_suffix(SPRING_SUFFIX).map(Self::Spring)).or(silent)
    }

    pub(super) fn matching(pattern: &'a [u8]) -> Option<Self> {
        let start = pattern::literal_start(pattern);
        let registry = start.strip_suffix(':')?.strip_suffix(SPRING_SUFFIX)?;
        (&pattern[start.len()..] == b"*").then_some(Self::SpringPattern(registry))
    }

    /// The locks of a database that it is about.
    pub(super) fn locks(&self, database: u8) -> Result<Vec<Watched>, Failure> {
        match self {
            Self::Redisson(part) => {
                keys_named_by(part).map(|key| name_of(database, key.as_bytes()).map(Watched::Name)).collect()
            }
            Self::Spring(registry) | Self::SpringPattern(registry) => {
                name_of(database, registry.as_bytes())?;
                Ok(vec![Watched::Prefix(format!("{}{registry}:", prefix_of(database)))])
            }
            Self::Silent => Ok(Vec::new()),
        }
    }

    /// The message that this key is free. `name` is the name or the pattern of the subscription.
    pub(super) fn message(&self, name: &[u8], key: &str) -> Reply {
        let parts: Vec<Vec<u8>> = match self {
            Self::SpringPattern(registry) => {
                vec!["pmessage".into(), name.into(), format!("{registry}{SPRING_SUFFIX}:{key}").into(), key.into()]
            }
            Self::Redisson(_) => vec!["message".into(), name.into(), REDISSON_MESSAGE.into()],
            Self::Spring(_) | Self::Silent => vec!["message".into(), name.into(), key.into()],
        };
        Reply::Push(parts.into_iter().map(Reply::Bulk).collect())
    }
}

/// Refuses a message that a subscriber would miss. On any other channel there is no subscriber, so nothing is lost.
pub(super) fn check_message(channel: &[u8], message: &[u8]) -> Result<(), Failure> {
    check_object(channel)?;
    let is_key_of =
        |registry: &str| message.strip_prefix(registry.as_bytes()).is_some_and(|rest| rest.starts_with(b":"));
    let of_spring_lock = str::from_utf8(channel).ok().and_then(|name| name.split_once(&format!("{SPRING_SUFFIX}:")));
    let is_delivered = match (Channel::named(channel), of_spring_lock) {
        (Some(Channel::Redisson(_)), _) => message == REDISSON_MESSAGE.as_bytes(),
        (_, Some((registry, key))) if is_key_of(registry) && message == key.as_bytes() => true,
        (Some(Channel::Spring(registry)), _) => is_key_of(registry),
        (named, of_lock) => named.is_none() && of_lock.is_none(),
    };
    if is_delivered { Ok(()) } else { Err(Failure::refused("the only message on this channel is that a lock is free")) }
}

/// Refuses a key or a channel of one of Redisson's objects that are not supported. Some of them would only fail later.
pub(super) fn check_object(name: &[u8]) -> Result<(), Failure> {
    if REDISSON_OTHERS.iter().any(|start| name.starts_with(start.as_bytes())) {
        return Err(Failure::refused(
            "of Redisson's objects, only getLock and getSpinLock are supported: \
             no fair, fenced or read-write locks, semaphores or latches",
        ));
    }
    Ok(())
}

/// Whether one of the `keys` of a script is really a channel. Libraries pass it as a key, for the sake of Redis Cluster.
/// Spring's comes after its lock.
pub(super) fn is_channel(key: &[u8], keys: &[Vec<u8>]) -> bool {
    let is_of_spring_lock = |lock: &[u8]| {
        let own = key.strip_suffix(lock).and_then(|start| start.strip_suffix(b":"));
        let registry = own.unwrap_or(key).strip_suffix(SPRING_SUFFIX.as_bytes());
        registry.and_then(|registry| lock.strip_prefix(registry)).is_some_and(|rest| rest.starts_with(b":"))
    };
    key.starts_with(REDISSON_PREFIX.as_bytes()) || keys.first().is_some_and(|lock| is_of_spring_lock(lock))
}
