//! Texts that callers choose, each with its bounds kept by a private field.

mod metadata;

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound;
use std::sync::Arc;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use self::metadata::Metadata;

/// The longest lock name, in bytes of UTF-8.
pub const NAME_BYTES_MAX: usize = 1_024;
/// The longest owner, in bytes of UTF-8.
pub const OWNER_BYTES_MAX: usize = 256;
/// The longest namespace name, in bytes.
pub const NAMESPACE_BYTES_MAX: usize = 64;
/// The shortest request id, in bytes of UTF-8.
pub const REQUEST_ID_BYTES_MIN: usize = 16;
/// The longest request id, in bytes of UTF-8.
pub const REQUEST_ID_BYTES_MAX: usize = 128;
/// The longest reason for breaking a lock, in bytes of UTF-8.
pub const REASON_BYTES_MAX: usize = 256;
/// The longest cron expression, in bytes.
pub const CRON_BYTES_MAX: usize = 256;
/// The most of a `host` label that a job record keeps, in bytes of UTF-8.
pub const HOST_BYTES_MAX: usize = 64;
/// The most that the keys and values of a hold's metadata may take together, in bytes of UTF-8.
pub const METADATA_BYTES_MAX: usize = 4_096;
/// The lock that each node reads to learn whether its requests are decided.
pub const PROBE_NAME: &str = "is anybody there";

/// A text outside the bounds of what it should be.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{what} must be {allowed}")]
pub struct NameError {
    /// What the text should have been, as in "a lock name".
    pub what: &'static str,
    /// What is allowed, as in "1 to 1024 bytes of UTF-8".
    pub allowed: &'static str,
}

/// How a text is kept. `Arc<str>` takes one allocation. `Arc<String>` takes two, but its pointer is half as wide, which
/// suits a text that a million holds share.
trait Shareable {
    fn share(text: &str) -> Arc<Self>;
}

impl Shareable for str {
    fn share(text: &str) -> Arc<Self> {
        text.into()
    }
}

impl Shareable for String {
    fn share(text: &str) -> Arc<Self> {
        Arc::new(text.to_owned())
    }
}

macro_rules! bounded_text {
    ($(#[$doc:meta])* $type:ident($text:ty), $what:literal, $allowed:literal, $valid:expr) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub struct $type(Arc<$text>);

        impl $type {
            /// What it may be, for messages.
            pub const ALLOWED: &'static str = $allowed;

            /// Checks the bounds.
            ///
            /// # Errors
            /// [`NameError`] with what is allowed.
            pub fn parse(text: &str) -> Result<Self, NameError> {
                Self::check(text)?;
                Ok(Self(Shareable::share(text)))
            }

            fn check(text: &str) -> Result<(), NameError> {
                let valid: fn(&str) -> bool = $valid;
                if valid(text) { Ok(()) } else { Err(NameError { what: $what, allowed: Self::ALLOWED }) }
            }

            /// The text, byte for byte as it was given.
            #[must_use]
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        as_text!($type, $type::parse);
    };
}

/// Reads and writes a type as its text, without a copy on the way: a log is replayed at start.
macro_rules! as_text {
    ($type:ident, $parse:expr) => {
        impl Serialize for $type {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(&self.0)
            }
        }

        impl<'de> Deserialize<'de> for $type {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                deserializer.deserialize_str(Text($parse))
            }
        }
    };
}

/// Parses the text that it visits.
struct Text<T>(fn(&str) -> Result<T, NameError>);

impl<T> Visitor<'_> for Text<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<T, E> {
        self.0(text).map_err(E::custom)
    }
}

bounded_text!(
    /// The name of a lock: 1 to 1,024 bytes of UTF-8, otherwise unrestricted, compared byte by byte.
    LockName(str),
    "a lock name",
    "1 to 1024 bytes of UTF-8",
    |text| (1..=NAME_BYTES_MAX).contains(&text.len())
);
bounded_text!(
    /// A stable name that a caller chose for itself: 1 to 256 bytes of UTF-8.
    OwnerName(str),
    "an owner",
    "1 to 256 bytes of UTF-8",
    |text| (1..=OWNER_BYTES_MAX).contains(&text.len())
);
bounded_text!(
    /// The name of a namespace: 1 to 64 of `a-z`, `0-9`, `.`, `_` and `-`.
    NamespaceName(str),
    "a namespace",
    "1 to 64 of a-z, 0-9, '.', '_' and '-'",
    is_plain
);
bounded_text!(
    /// A secret by which a retry finds the request that it repeats: 16 to 128 bytes of UTF-8.
    RequestId(str),
    "a request id",
    "16 to 128 bytes of UTF-8",
    |text| (REQUEST_ID_BYTES_MIN..=REQUEST_ID_BYTES_MAX).contains(&text.len())
);

bounded_text!(
    /// The name of a key, for people: 1 to 64 of `a-z`, `0-9`, `.`, `_` and `-`.
    KeyName(String),
    "the name of a key",
    "1 to 64 of a-z, 0-9, '.', '_' and '-'",
    is_plain
);
bounded_text!(
    /// Why an operator broke a lock, for people: 1 to 256 bytes of UTF-8.
    BreakReason(str),
    "a reason",
    "1 to 256 bytes of UTF-8",
    |text| (1..=REASON_BYTES_MAX).contains(&text.len())
);

bounded_text!(
    /// A cron expression, not yet parsed: 1 to 256 bytes of printable ASCII.
    CronExpression(str),
    "a schedule",
    "1 to 256 bytes of printable ASCII",
    |text| (1..=CRON_BYTES_MAX).contains(&text.len()) && text.bytes().all(|byte| matches!(byte, b' '..=b'~'))
);
bounded_text!(
    /// The IANA name of a time zone: 1 to 64 bytes.
    ZoneName(str),
    "a time zone",
    "1 to 64 bytes",
    |text| (1..=64).contains(&text.len())
);
bounded_text!(
    /// The start of a `host` label: at most 64 bytes of UTF-8.
    HostLabel(str),
    "a host",
    "at most 64 bytes of UTF-8",
    |text| text.len() <= HOST_BYTES_MAX
);

fn is_plain(text: &str) -> bool {
    let is_plain = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_' | b'-');
    (1..=NAMESPACE_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_plain)
}

macro_rules! show_text {
    ($($type:ident),*) => {$(
        impl fmt::Debug for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(self.as_str(), f)
            }
        }
    )*};
}
show_text!(LockName, OwnerName, NamespaceName, KeyName, BreakReason, CronExpression, ZoneName, HostLabel);

/// A secret is not for logs.
impl fmt::Debug for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RequestId(..)")
    }
}

impl KeyName {
    /// Under this name the holder of the admin certificate holds locks. No key has it.
    #[must_use]
    pub fn admin() -> Self {
        Self(Shareable::share("admin.lockstead"))
    }
}

/// A lock's full identity: namespace and name in one shared text, `namespace NUL name`.
///
/// A namespace cannot contain NUL, so the first one ends it, whatever the name holds.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct LockKey(Arc<str>);

impl LockKey {
    /// The lock `name` of `namespace`.
    #[must_use]
    pub fn new(namespace: &NamespaceName, name: &LockName) -> Self {
        Self(Arc::from(format!("{}\0{}", namespace.as_str(), name.as_str())))
    }

    /// The lock `name` of the namespace `default`.
    #[must_use]
    pub fn in_default(name: &LockName) -> Self {
        Self(Arc::from(Self::prefix(name.as_str())))
    }

    /// The lock that a change of a key names in the frames of level 1. No request can name this namespace.
    pub(crate) fn of_key(name: &KeyName) -> Self {
        Self(Arc::from(format!("keys\0{}", name.as_str())))
    }

    /// The namespace.
    #[must_use]
    pub fn namespace(&self) -> &str {
        self.split().0
    }

    /// The name within its namespace.
    #[must_use]
    pub fn name(&self) -> &str {
        self.split().1
    }

    pub(crate) fn len_bytes(&self) -> usize {
        self.0.len()
    }

    /// The length of this key up to each `/` or `:` of its name, with that character.
    pub(crate) fn prefix_lengths(&self) -> impl Iterator<Item = usize> {
        let (name, start) = (self.name(), self.0.len() - self.name().len());
        name.bytes().enumerate().filter(|(_, byte)| matches!(byte, b'/' | b':')).map(move |(at, _)| start + at + 1)
    }

    pub(crate) fn text_until(&self, length: usize) -> &str {
        &self.0[..length]
    }

    /// The key whose name is a prefix of this one's.
    pub(crate) fn until(&self, length: usize) -> Self {
        if length == self.0.len() { self.clone() } else { Self(self.text_until(length).into()) }
    }

    /// What the keys of all locks of the namespace `default` begin with whose names begin with `name`.
    fn prefix(name: &str) -> String {
        ["default\0", name].concat()
    }

    /// Reads `namespace NUL name`.
    fn parse(text: &str) -> Result<Self, NameError> {
        let (namespace, name) = text.split_once('\0').unwrap_or(("", text));
        NamespaceName::check(namespace)?;
        LockName::check(name)?;
        Ok(Self(Arc::from(text)))
    }

    fn split(&self) -> (&str, &str) {
        // Nearly every key is of this namespace, and the search takes longer than the comparison.
        let of_default = self.0.strip_prefix("default\0").map(|name| ("default", name));
        of_default.or_else(|| self.0.split_once('\0')).unwrap_or(("", &self.0))
    }
}

impl fmt::Debug for LockKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{:?}", self.namespace(), self.name())
    }
}

as_text!(LockKey, LockKey::parse);

/// Keys are in the order of their texts.
impl Borrow<str> for LockKey {
    fn borrow(&self) -> &str {
        &self.0
    }
}

/// The entries of the namespace `default` whose names begin with `prefix` and come after `after`, in order.
pub(crate) fn listed<'a, T>(
    map: &'a BTreeMap<LockKey, T>,
    prefix: &str,
    after: &str,
) -> impl Iterator<Item = (&'a LockKey, &'a T)> + use<'a, T> {
    let (prefix, after) = (LockKey::prefix(prefix), LockKey::prefix(after));
    // The prefix may be a name itself.
    let first = if after < prefix { Bound::Included(&*prefix) } else { Bound::Excluded(&*after) };
    map.range::<str, _>((first, Bound::Unbounded)).take_while(move |(lock, _)| lock.0.starts_with(&prefix))
}
