//! The patterns of `KEYS`: `*`, `?`, `[a-c]`, `[^a]`, and `\` before a byte that stands for itself.

/// The prefix that all matching keys have.
pub(super) fn literal_start(pattern: &[u8]) -> &str {
    let end = pattern.iter().position(|byte| b"*?[\\".contains(byte)).unwrap_or(pattern.len());
    pattern[..end].utf8_chunks().next().map_or("", |chunk| chunk.valid())
}

/// Whether a key matches a pattern. The number of steps is at most the product of the two lengths.
pub(super) fn matches(mut pattern: &[u8], mut key: &[u8]) -> bool {
    // The point to backtrack to: the pattern after the last star, and the part of the key that the star has not
    // matched.
    let mut after_star = None;
    while let Some((byte, rest)) = key.split_first() {
        if let [b'*', after @ ..] = pattern {
            (pattern, after_star) = (after, Some((after, key)));
        } else if let Some(after) = take(pattern, *byte) {
            (pattern, key) = (after, rest);
        } else if let Some((after, [_, untaken @ ..])) = after_star {
            (pattern, key, after_star) = (after, untaken, Some((after, untaken)));
        } else {
            return false;
        }
    }
    pattern.iter().all(|byte| *byte == b'*')
}

/// The rest of a pattern whose first element matches `byte`.
fn take(pattern: &[u8], byte: u8) -> Option<&[u8]> {
    let (is_match, rest) = match pattern {
        [] => return None,
        [b'?', rest @ ..] => (true, rest),
        [b'[', b'^', set @ ..] => {
            let (is_in, rest) = in_set(set, byte);
            (!is_in, rest)
        }
        [b'[', set @ ..] => in_set(set, byte),
        [b'\\', literal, rest @ ..] | [literal, rest @ ..] => (*literal == byte, rest),
    };
    is_match.then_some(rest)
}

fn in_set(mut set: &[u8], byte: u8) -> (bool, &[u8]) {
    let mut is_in = false;
    loop {
        let (from, to, rest) = match set {
            [] => return (is_in, set),
            [b']', rest @ ..] => return (is_in, rest),
            [b'\\', literal, rest @ ..] => (literal, literal, rest),
            [from, b'-', to, rest @ ..] => (from.min(to), from.max(to), rest),
            [literal, rest @ ..] => (literal, literal, rest),
        };
        (is_in, set) = (is_in || (from..=to).contains(&&byte), rest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_redis() {
        for (pattern, key, expected) in [
            ("*", "a/b", true),
            ("lock:*:x", "lock:a:x:x", true),
            ("lock:*:x", "lock:a:xy", false),
            ("h?llo", "hllo", false),
            ("h[a-e]llo", "hello", true),
            ("h[^e]llo", "hello", false),
            (r"a\*", "a*", true),
            (r"a\*", "ab", false),
            ("a[", "a", false),
            (&"*a".repeat(100), &"a".repeat(99), false),
        ] {
            assert_eq!(matches(pattern.as_bytes(), key.as_bytes()), expected, "{pattern} {key}");
        }
        assert_eq!([&b"lock:*"[..], b"a\xc3?"].map(literal_start), ["lock:", "a"]);
    }
}
