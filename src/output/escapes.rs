//! Escapes for text that somebody else chose, such as names, labels and reasons.
//!
//! A terminal shows the text as it was typed. Invisible characters are escaped, so that two names can't look alike and
//! no text can control the terminal. There are two exceptions, because people can't write without them:
//!
//! - the characters inside an emoji
//! - a joiner or a full-width space between letters beyond ASCII
//!
//! The web page has the same rule in `ui/text.js`. Both are tested with `tests/support/names.json`.
//!
//! A pipe gets Rust's escapes, which have no exceptions and also cover combining marks. Scripts parse those.

use std::collections::HashSet;
use std::ops::RangeInclusive;
use std::sync::LazyLock;

use unicode_properties::{GeneralCategoryGroup, UnicodeEmoji, UnicodeGeneralCategory};

use super::screen::Reader;

/// Unicode's recommended emoji that have several characters. `build.rs` lists them.
static EMOJI: LazyLock<HashSet<&str>> =
    LazyLock::new(|| include_str!(concat!(env!("OUT_DIR"), "/emoji.txt")).lines().collect());
/// The characters with Unicode's property `Default_Ignorable_Code_Point`. `build.rs` lists them.
const IGNORABLE: &[RangeInclusive<char>] = &include!(concat!(env!("OUT_DIR"), "/ignorable.rs"));
/// The most characters in an emoji: a kiss with two skin tones.
const EMOJI_CHARS_MAX: usize = 10;
/// The selectors of an emoji's style: text, or colour.
const STYLES: [char; 2] = ['\u{fe0e}', '\u{fe0f}'];
/// The zero-width non-joiner, the zero-width joiner and the full-width space.
const SEPARATORS: [char; 3] = ['\u{200c}', '\u{200d}', '\u{3000}'];
/// Symbols that are drawn as nothing. No property of Unicode tells them from other symbols.
const BLANKS: [char; 3] = ['\u{2800}', '\u{fffc}', '\u{1d159}'];

/// [`Reader::escaped`] for stdout.
pub(crate) fn escaped(text: &str) -> String {
    Reader::of_results().escaped(text)
}

/// [`Reader::quoted`] for stdout. It suits a message too, because [`requoted`] adapts that to stderr.
pub(crate) fn quoted(name: &str) -> String {
    Reader::of_results().quoted(name)
}

/// Writes the quoted names in a message as the reader of stderr needs them.
///
/// A message is put together from parts that don't know this reader. Some also serve stdout, and some come from the
/// client library or from a node, which quote names as for a pipe.
pub(super) fn requoted(message: &str, reader: Reader) -> String {
    let mut requoted = String::with_capacity(message.len());
    let mut rest = message;
    while let Some(start) = rest.find('"') {
        requoted.push_str(&rest[..start]);
        rest = &rest[start..];
        let (name, len) = quoted_name(rest).map_or(("\"".to_owned(), 1), |(name, len)| (reader.quoted(&name), len));
        requoted.push_str(&name);
        rest = &rest[len..];
    }
    requoted + rest
}

impl Reader {
    /// Escapes control characters, and those that reorder or hide text. To do so twice changes nothing.
    pub(crate) fn escaped(self, text: &str) -> String {
        let mut escaped = String::with_capacity(text.len());
        let mut at = 0;
        let mut has_base = false;
        while let Some(letter) = text[at..].chars().next() {
            let (before, rest) = text.split_at(at);
            let shown = match self {
                Self::Person => as_typed(before, rest, has_base),
                Self::Script => (!has_rust_escape(letter)).then(|| &rest[..letter.len_utf8()]),
            };
            match shown {
                Some(shown) => escaped.push_str(shown),
                None if letter.is_ascii() => escaped.extend(letter.escape_debug()),
                None => escaped.extend(letter.escape_unicode()),
            }
            has_base = shown.is_some();
            at += shown.map_or(letter.len_utf8(), str::len);
        }
        escaped
    }

    /// A name in quotes, with everything escaped that could be mistaken.
    pub(crate) fn quoted(self, name: &str) -> String {
        format!("\"{}\"", self.escaped(&name.replace('\\', r"\\").replace('"', "\\\"")))
    }
}

/// The emoji or the character that `rest` begins with; `None` if a terminal must get an escape.
///
/// A combining mark needs a base, or it would be drawn on a quote or an escape.
fn as_typed<'a>(before: &str, rest: &'a str, has_base: bool) -> Option<&'a str> {
    let mut after = rest.chars();
    let letter = after.next()?;
    let is_shown = if SEPARATORS.contains(&letter) {
        begins_with_letter(before.chars().rev()) && begins_with_letter(after)
    } else {
        is_visible(letter) && (has_base || letter.general_category_group() != GeneralCategoryGroup::Mark)
    };
    is_shown.then(|| emoji(rest).unwrap_or(&rest[..letter.len_utf8()]))
}

/// The longest emoji of several characters that a text begins with.
fn emoji(text: &str) -> Option<&str> {
    let mut letters = text.chars();
    let (first, second) = (letters.next()?, letters.next()?);
    if second.is_ascii() || !first.is_emoji_char() {
        return None;
    }
    let starts = text.char_indices().take(EMOJI_CHARS_MAX).map(|(at, letter)| &text[..at + letter.len_utf8()]);
    let recommended = starts.filter(|start| EMOJI.contains(start)).last();
    // Keyboards also add a selector to emoji that need none. A digit is an emoji only in a keycap.
    let has_style = !first.is_ascii() && STYLES.contains(&second);
    recommended.or(has_style.then(|| &text[..first.len_utf8() + second.len_utf8()]))
}

/// Whether the first character that is no visible mark is a visible letter beyond ASCII.
fn begins_with_letter(mut letters: impl Iterator<Item = char>) -> bool {
    let is = |group, letter: char| letter.general_category_group() == group && is_visible(letter);
    let first = letters.find(|letter| !is(GeneralCategoryGroup::Mark, *letter));
    first.is_some_and(|letter| !letter.is_ascii() && is(GeneralCategoryGroup::Letter, letter))
}

/// Whether a character is drawn as itself. Private and unassigned ones are not, because all get the same box.
fn is_visible(letter: char) -> bool {
    match letter.general_category_group() {
        GeneralCategoryGroup::Other => false,
        GeneralCategoryGroup::Separator => letter == ' ',
        _ => !BLANKS.contains(&letter) && !IGNORABLE.iter().any(|range| range.contains(&letter)),
    }
}

fn has_rust_escape(letter: char) -> bool {
    !matches!(letter, '"' | '\'' | '\\') && letter.escape_debug().len() > 1
}

/// The name in quotes that a text begins with, and the bytes that it takes. `None` for any other use of a quote.
fn quoted_name(text: &str) -> Option<(String, usize)> {
    let mut name = String::new();
    let mut letters = text.strip_prefix('"')?.chars();
    loop {
        name.push(match letters.next()? {
            '"' => break,
            '\\' => unescaped(&mut letters)?,
            letter => letter,
        });
    }
    let source = text.strip_suffix(letters.as_str())?;
    (source == Reader::Script.quoted(&name) || source == quoted(&name)).then_some((name, source.len()))
}

/// Reads the rest of an escape, after its backslash.
fn unescaped(letters: &mut impl Iterator<Item = char>) -> Option<char> {
    match letters.next()? {
        '0' => Some('\0'),
        't' => Some('\t'),
        'n' => Some('\n'),
        'r' => Some('\r'),
        'u' => {
            let hex: String = letters.skip(1).take_while(|letter| *letter != '}').collect();
            char::from_u32(u32::from_str_radix(&hex, 16).ok()?)
        }
        letter => Some(letter),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Characters that the rules treat in different ways.
    const TRICKY: &str = "[a1 \"'\\\\u{}\n\0éمक\u{94d}\u{200c}\u{200d}\u{3000}\u{fe0f}\u{20e3}\u{2800}👩💻]{0,12}";

    /// Each case has a description and the parts of a name. Every second part must be escaped.
    #[test]
    fn a_terminal_escapes_the_same_characters_as_the_page() {
        let cases: Vec<(String, Vec<String>)> =
            serde_json::from_str(include_str!("../../tests/support/names.json")).unwrap();
        for (about, parts) in cases {
            let shown = parts.iter().enumerate().map(|(at, part)| match at % 2 {
                0 => part.clone(),
                _ => part.escape_default().to_string(),
            });
            let shown: String = shown.collect();
            assert_eq!(Reader::Person.escaped(&parts.concat()), shown, "{about}");
            assert_eq!(Reader::Person.escaped(&shown), shown, "{about}");
        }
    }

    #[test]
    fn every_recommended_emoji_is_shown_as_typed() {
        assert!(EMOJI.len() > 2_000);
        for emoji in EMOJI.iter() {
            assert_eq!(Reader::Person.escaped(emoji), *emoji);
        }
    }

    #[test]
    fn a_text_of_others_cannot_steer_the_terminal() {
        for reader in [Reader::Person, Reader::Script] {
            assert_eq!(reader.escaped("a\x1b[2Jb\nc\u{202e}d \"é\" \\"), "a\\u{1b}[2Jb\\nc\\u{202e}d \"é\" \\");
            assert_eq!(reader.quoted("-a\n\"\x1b"), r#""-a\n\"\u{1b}""#);
        }
    }

    #[test]
    fn only_quoted_names_are_rewritten_in_a_message() {
        let check = |message| requoted(message, Reader::Person);
        assert_eq!(check(r#""👩\u{200d}💻" and "a\u{200d}b""#), "\"👩\u{200d}💻\" and \"a\\u{200d}b\"");
        for message in [r#""👩\\u{200d}💻""#, r"'👩\u{200d}💻'", r#""\u{41}" "C:\dir" 5" \"#, r#""\u{"#] {
            assert_eq!(check(message), message);
        }
    }

    proptest! {
        #[test]
        fn a_pipe_gets_the_escapes_of_rust(name in TRICKY, any: String) {
            for name in [name, any] {
                prop_assert_eq!(Reader::Script.quoted(&name), format!("{name:?}"));
                prop_assert_eq!(requoted(&name, Reader::Script), name);
            }
        }

        #[test]
        fn a_quoted_name_is_the_same_in_a_message_and_in_a_result(name in TRICKY) {
            let shown = Reader::Person.quoted(&name);
            prop_assert_eq!(Reader::Person.escaped(&requoted(&format!("{name:?}"), Reader::Person)), shown);
        }
    }
}
