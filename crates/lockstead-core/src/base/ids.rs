//! The IDs in the names of locks. The history and `top` group names that differ only in those.

/// A word of this many bytes is an ID, even without a digit.
const ID_BYTES_MIN: usize = 20;
/// A name that begins with a shorter word of letters, such as `db` or `feed`, does not begin with a hex number.
const HEX_BYTES_MIN: usize = 8;

/// A run of letters and digits in a name.
pub(crate) struct Word<'a> {
    pub(crate) text: &'a str,
    /// Its first byte in the name.
    pub(crate) start: usize,
    pub(crate) is_id: bool,
}

pub(crate) fn words(name: &str) -> impl Iterator<Item = Word<'_>> {
    // Each separator takes one byte.
    let parts =
        name.split(is_separator).scan(0, |next, text| Some((std::mem::replace(next, *next + text.len() + 1), text)));
    parts.filter(|(_, text)| !text.is_empty()).enumerate().map(|(place, (start, text))| {
        let may_be_hex = place > 0 || text.len() >= HEX_BYTES_MIN;
        let is_id = text.len() >= ID_BYTES_MIN
            || text.bytes().any(|byte| byte.is_ascii_digit())
            || may_be_hex && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        Word { text, start, is_id }
    })
}

/// The start of each ID that follows a plain word. So the five words of a UUID count once.
pub(crate) fn id_starts(name: &str) -> impl Iterator<Item = usize> {
    let mut follows_id = true;
    words(name).filter(move |word| !std::mem::replace(&mut follows_id, word.is_id) && word.is_id).map(|word| word.start)
}

pub(crate) fn is_separator(letter: char) -> bool {
    letter.is_ascii() && !letter.is_ascii_alphanumeric()
}
