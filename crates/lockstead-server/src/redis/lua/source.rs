//! The rewriting of a script's source, so that Lua 5.4 computes what Lua 5.1 would.
//!
//! Lua 5.1 has only floats, so every integer literal becomes a float. It also defines `..` and `%` differently for
//! numbers, and a metatable can't override an operator between two numbers. So `a .. b` becomes `a .. HOOK .. b`, which
//! has the same precedence, and calls the metamethods of the table `HOOK`. Line numbers stay as they are.
//!
//! Lua 5.1 also has fewer escapes in strings: `\x41` is `x41`.

/// The global name of that table.
pub(super) const HOOK: &str = "_LOCKSTEAD_OPERATOR";

pub(in crate::redis) fn adapt(mut source: &[u8]) -> Vec<u8> {
    let mut adapted = Vec::with_capacity(source.len());
    while !source.is_empty() {
        let (token, rest) = source.split_at(token_len(source).min(source.len()));
        adapted.extend(match token {
            b".." | b"%" => [token, HOOK.as_bytes(), token].concat(),
            [b'"' | b'\'', ..] => without_unknown_escapes(token),
            [b'0', b'x' | b'X', digits @ ..] if digits.iter().all(u8::is_ascii_hexdigit) => [token, b"p0"].concat(),
            _ if token.iter().all(u8::is_ascii_digit) => [token, b".0"].concat(),
            _ => token.to_vec(),
        });
        source = rest;
    }
    adapted
}

fn without_unknown_escapes(mut string: &[u8]) -> Vec<u8> {
    let mut kept = Vec::with_capacity(string.len());
    loop {
        let (skipped, length) = match string {
            [] => return kept,
            [b'\\', escaped, ..] => (usize::from(!b"abfnrtv0123456789\\\"'\r\n".contains(escaped)), 2),
            _ => (0, 1),
        };
        kept.extend(&string[skipped..length]);
        string = &string[length..];
    }
}

/// The length of the comment, string, number, name or run of dots at the start, or else 1. It may be above the length of
/// a source that ends too early.
fn token_len(source: &[u8]) -> usize {
    let run =
        |from: usize, belongs: fn(&u8) -> bool| from + source[from..].iter().take_while(|byte| belongs(byte)).count();
    match source {
        [b'-', b'-', rest @ ..] => {
            long_bracket_len(rest).map_or_else(|| run(2, |byte| !b"\r\n".contains(byte)), |length| 2 + length)
        }
        [b'[', ..] => long_bracket_len(source).unwrap_or(1),
        [quote @ (b'"' | b'\''), ..] => {
            let mut at = 1;
            while let Some(byte) = source.get(at).filter(|byte| *byte != quote) {
                at += if *byte == b'\\' { 2 } else { 1 };
            }
            at + 1
        }
        [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => {
            let exponents: &[u8] = if matches!(source, [b'0', b'x' | b'X', ..]) { b"pP" } else { b"eE" };
            let goes_on = |pair: &&[u8]| {
                is_in_name(pair[1]) || pair[1] == b'.' || (exponents.contains(&pair[0]) && b"+-".contains(&pair[1]))
            };
            1 + source.windows(2).take_while(goes_on).count()
        }
        [b'.', ..] => run(0, |byte| *byte == b'.').min(3),
        _ => run(0, |byte| is_in_name(*byte)).max(1),
    }
}

fn is_in_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}

/// The length of a text like `[==[ … ]==]` at the start.
fn long_bracket_len(source: &[u8]) -> Option<usize> {
    let level = source.strip_prefix(b"[")?.iter().take_while(|byte| **byte == b'=').count();
    let inside = source[1 + level..].strip_prefix(b"[")?;
    let close = [b"]", &source[1..=level], b"]"].concat();
    let end = inside.windows(close.len()).position(|window| window == close).unwrap_or(inside.len());
    Some(end + 2 * close.len())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn only_code_is_rewritten() {
        for (source, expected) in [
            ("a1..b % 2 + 0x1F + 1e-3 + .5 + 0xe+1", "a1..H..b %H% 2.0 + 0x1Fp0 + 1e-3 + .5 + 0xep0+1.0"),
            (r#"'1 \' ..' .. "%" ... t[1]"#, r#"'1 \' ..' ..H.. "%" ... t[1.0]"#),
            (r"'\x41\65\\x\n'", r"'x41\65\\x\n'"),
            ("-- it's 1\n1 --[[ 2\n3 ]] 4 [=[ ]] 5 ]=] 6", "-- it's 1\n1.0 --[[ 2\n3 ]] 4.0 [=[ ]] 5 ]=] 6.0"),
        ] {
            assert_eq!(String::from_utf8(adapt(source.as_bytes())).unwrap().replace(HOOK, "H"), expected);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), cases: 2_000, ..ProptestConfig::default() })]

        #[test]
        fn any_source_keeps_its_lines(source in r#"[-\[\]='"\\.%0-9xe+a \n]{0,20}"#) {
            let lines = |text: &[u8]| text.split(|byte| *byte == b'\n').count();
            prop_assert_eq!(lines(&adapt(source.as_bytes())), lines(source.as_bytes()));
        }
    }
}
