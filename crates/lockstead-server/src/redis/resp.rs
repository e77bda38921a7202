//! RESP, the wire format of Redis, in versions 2 and 3.
//!
//! A command must be a flat array of bulk strings. Inline commands are refused, because a browser could send them in
//! the body of a POST. The one exception is `PING`, which health checks send that way.

use std::io::Write as _;

use super::failure::Failure;

/// The most parts of a command.
const PARTS_MAX: usize = 512;
/// The most bytes of a command.
const BYTES_MAX: usize = 128 * 1_024;
/// The most digits of a length.
const DIGITS_MAX: usize = 10;

const NO_COMMAND: &str = "a command must be an array of bulk strings";

/// A command's name and its arguments: at least one part.
pub(super) type Parts = Vec<Vec<u8>>;

/// The reply to a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Reply {
    Status(String),
    Error(Failure),
    Integer(i64),
    Bulk(Vec<u8>),
    Nil,
    /// The null array, which version 2 writes differently from the null string.
    NilArray,
    Array(Vec<Reply>),
    Map(Vec<(&'static str, Reply)>),
    /// A message, or the confirmation of a subscription. It is an array in version 2.
    Push(Vec<Reply>),
    /// The replies of a command that has more than one.
    Several(Vec<Reply>),
}

/// The version of the protocol that a connection speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Version {
    Two = 2,
    Three = 3,
}

/// The first command in `input`, and its length in bytes. `None` until it has arrived completely.
///
/// # Errors
/// The reason why the input is no command, as soon as enough of it has arrived to tell.
pub(super) fn parse(input: &[u8]) -> Result<Option<(Parts, usize)>, &'static str> {
    for ping in [&b"ping\r\n"[..], b"ping\n"] {
        let length = input.len().min(ping.len());
        if input[..length].eq_ignore_ascii_case(&ping[..length]) {
            return Ok((length == ping.len()).then(|| (vec![b"ping".to_vec()], length)));
        }
    }
    let Some((count, mut at)) = length(input, b'*')? else { return Ok(None) };
    if !(1..=PARTS_MAX).contains(&count) {
        return Err("a command has 1 to 512 parts");
    }
    let mut parts = Vec::with_capacity(count);
    for _ in 0..count {
        let Some((bytes, head)) = length(&input[at..], b'$')? else { return Ok(None) };
        let (begin, end) = (at + head, (at + head).saturating_add(bytes));
        if end > BYTES_MAX - 2 {
            return Err("a command has at most 128 KiB");
        }
        match input.get(end..end + 2) {
            None => return Ok(None),
            Some(b"\r\n") => parts.push(&input[begin..end]),
            Some(_) => return Err(NO_COMMAND),
        }
        at = end + 2;
    }
    Ok(Some((parts.into_iter().map(<[u8]>::to_vec).collect(), at)))
}

/// The number in a line like `$12`, and the length of that line.
fn length(input: &[u8], kind: u8) -> Result<Option<(usize, usize)>, &'static str> {
    let Some((first, rest)) = input.split_first() else { return Ok(None) };
    let digits = rest.iter().take(DIGITS_MAX).take_while(|byte| byte.is_ascii_digit()).count();
    let add = |number: usize, digit: &u8| number.saturating_mul(10).saturating_add(usize::from(digit - b'0'));
    match &rest[digits..] {
        _ if *first != kind => Err(NO_COMMAND),
        [] => Ok(None),
        [b'\r'] if digits > 0 => Ok(None),
        [b'\r', b'\n', ..] if digits > 0 => Ok(Some((rest[..digits].iter().fold(0, add), digits + 3))),
        _ => Err(NO_COMMAND),
    }
}

impl Reply {
    pub(super) fn ok() -> Self {
        Self::Status("OK".to_owned())
    }

    pub(super) fn bulk(bytes: impl Into<Vec<u8>>) -> Self {
        Self::Bulk(bytes.into())
    }

    pub(super) fn number(number: impl TryInto<i64>) -> Self {
        Self::Integer(number.try_into().unwrap_or(i64::MAX))
    }

    /// About the memory that it takes, which is more than its length on the wire.
    pub(super) fn bytes(&self) -> usize {
        let contents = match self {
            Self::Status(text) => text.len(),
            Self::Error(failure) => failure.to_string().len(),
            Self::Bulk(bytes) => bytes.len(),
            Self::Integer(_) | Self::Nil | Self::NilArray => 0,
            Self::Array(replies) | Self::Push(replies) | Self::Several(replies) => {
                replies.iter().map(Self::bytes).sum()
            }
            Self::Map(fields) => fields.iter().map(|(name, value)| name.len() + value.bytes()).sum(),
        };
        size_of::<Self>() + contents
    }

    pub(super) fn write(&self, version: Version, output: &mut Vec<u8>) {
        let mut line = |kind: char, text: &dyn std::fmt::Display| {
            let _infallible = write!(output, "{kind}{text}\r\n");
        };
        match (self, version) {
            // A line break in a user's text would begin another reply.
            (Self::Status(text), _) => line('+', &text.replace(char::is_control, " ")),
            (Self::Error(failure), _) => line('-', &failure.to_string().replace(char::is_control, " ")),
            (Self::Integer(number), _) => line(':', number),
            (Self::Nil | Self::NilArray, Version::Three) => line('_', &""),
            (Self::Nil, Version::Two) => line('$', &-1),
            (Self::NilArray, Version::Two) => line('*', &-1),
            (Self::Bulk(bytes), _) => {
                line('$', &bytes.len());
                output.extend_from_slice(bytes);
                output.extend_from_slice(b"\r\n");
            }
            (Self::Array(replies) | Self::Push(replies) | Self::Several(replies), _) => {
                match (self, version) {
                    (Self::Several(_), _) => {}
                    (Self::Push(_), Version::Three) => line('>', &replies.len()),
                    _ => line('*', &replies.len()),
                }
                for reply in replies {
                    reply.write(version, output);
                }
            }
            (Self::Map(fields), _) => {
                match version {
                    Version::Two => line('*', &(2 * fields.len())),
                    Version::Three => line('%', &fields.len()),
                }
                for (name, value) in fields {
                    Self::bulk(*name).write(version, output);
                    value.write(version, output);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn written(parts: &[Vec<u8>]) -> Vec<u8> {
        let mut output = Vec::new();
        Reply::Array(parts.iter().cloned().map(Reply::Bulk).collect()).write(Version::Two, &mut output);
        output
    }

    fn byte() -> impl Strategy<Value = u8> {
        prop_oneof![4 => prop::sample::select(&b"*$\r\n-+:%0123456789"[..]), 1 => any::<u8>()]
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), cases: 5_000, ..ProptestConfig::default() })]

        #[test]
        fn a_command_is_read_once_it_is_whole(parts in vec(vec(byte(), 0..20), 1..5), rest in vec(byte(), 0..9)) {
            let command = written(&parts);
            for end in 0..command.len() {
                prop_assert_eq!(parse(&command[..end]), Ok(None));
            }
            prop_assert_eq!(parse(&[&command[..], &rest].concat()), Ok(Some((parts, command.len()))));
        }

        #[test]
        fn damaged_input_is_judged_the_same_however_it_arrives(
            parts in vec(vec(byte(), 0..12), 1..4),
            damage in vec((any::<prop::sample::Index>(), vec(byte(), 0..12), 0..3_usize), 1..4),
        ) {
            let mut input = written(&parts);
            for (at, added, removed) in damage {
                let at = at.index(input.len() + 1);
                input.splice(at..(at + removed).min(input.len()), added);
            }
            let first_verdict = (0..=input.len()).map(|end| parse(&input[..end])).find(|read| *read != Ok(None));
            prop_assert_eq!(first_verdict.unwrap_or(Ok(None)), parse(&input));
            if let Ok(Some((parts, bytes))) = parse(&input) {
                prop_assert!(written(&parts).len() <= bytes && bytes <= input.len());
            }
        }
    }

    #[test]
    fn what_is_too_large_or_nested_is_refused_before_it_has_arrived() {
        let wrong = [
            "*513\r\n",
            "*0\r\n",
            "*-1\r\n",
            "*1\r\n*1",
            "*1\r\n$131072\r\n",
            "*1\r\n$99999999999",
            "PO",
            "PING a",
            "*1\r\n:",
        ];
        for input in wrong {
            assert!(parse(input.as_bytes()).is_err(), "{input:?}");
        }
        assert!(parse(&written(&[vec![0; 100_000], vec![0; 40_000]])[..100_030]).is_err());
    }

    #[test]
    fn a_users_text_can_not_begin_another_reply() {
        let mut output = Vec::new();
        Reply::Error(Failure::general("a\r\n+OK")).write(Version::Two, &mut output);
        assert_eq!(output, b"-ERR a  +OK\r\n");
    }
}
