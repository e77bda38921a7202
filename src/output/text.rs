//! Formatting of counts, durations and paths for display.

use std::path::Path;
use std::time::Duration;

use lockstead_core::units::in_words;

use super::screen::Reader;

/// Formats milliseconds for a pipe or a log, as in `29s 700ms`.
pub(crate) fn format_ms(length_ms: u64) -> String {
    humantime::format_duration(Duration::from_millis(length_ms)).to_string()
}

/// Formats milliseconds for a person, as in `23 h 59 min`. A few seconds keep their fraction, as in `1 s 500 ms`.
pub(crate) fn duration_in_words(length_ms: u64) -> String {
    match (length_ms / 1_000, length_ms % 1_000) {
        (seconds @ 1..10, ms @ 1..) => format!("{seconds} s {ms} ms"),
        _ => in_words(length_ms),
    }
}

/// Formats a duration for a message on stderr, truncated to milliseconds.
pub(crate) fn format_duration(length: Duration) -> String {
    let length_ms = u64::try_from(length.as_millis()).unwrap_or(u64::MAX);
    match Reader::of_messages() {
        Reader::Person => duration_in_words(length_ms),
        Reader::Script => format_ms(length_ms),
    }
}

/// A number with its noun, as in `1 lock` and `3 locks`.
pub(crate) fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Quotes a path for a shell, if that is needed.
pub(crate) fn shell_word(path: &Path) -> String {
    let text = path.display().to_string();
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/._-+".contains(&byte);
    if text.bytes().all(is_plain) { text } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_carry_units() {
        assert_eq!(format_ms(29_700), "29s 700ms");
        assert_eq!(format_duration(Duration::from_micros(1_999)), "1ms");
        assert_eq!(format_ms(0), "0s");
        assert_eq!([1_500, 29_700, 86_399_979].map(duration_in_words), ["1 s 500 ms", "29 s", "23 h 59 min"]);
    }

    #[test]
    fn a_path_with_a_blank_or_a_quote_is_one_word() {
        assert_eq!(shell_word(Path::new("/usr/bin/lockstead")), "/usr/bin/lockstead");
        assert_eq!(shell_word(Path::new("/my dir/it's")), r"'/my dir/it'\''s'");
    }
}
