//! TOML files that operators write, and the messages for their mistakes.

use std::path::Path;

use serde::de::DeserializeOwned;

use crate::system::read_file;

/// The largest configuration file that is read.
const FILE_BYTES_MAX: u64 = 1_024 * 1_024;

pub(super) fn read(file: &Path) -> Result<String, String> {
    let bytes = read_file(file, FILE_BYTES_MAX).map_err(|error| error.to_string())?;
    // In UTF-16, every ASCII character has a zero byte.
    if matches!(bytes[..], [0xFF, 0xFE, ..] | [0xFE, 0xFF, ..] | [0, ..] | [_, 0, ..]) {
        return Err("it is in UTF-16: save it as UTF-8".to_owned());
    }
    String::from_utf8(bytes).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        format!("line {}: it is not in UTF-8: save the file as UTF-8", valid.split(|byte| *byte == b'\n').count())
    })
}

pub(super) fn parse<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    toml::from_str(text).map_err(|error| {
        let line =
            error.span().map_or(1, |span| text.bytes().take(span.start).filter(|byte| *byte == b'\n').count() + 1);
        let hint = text.lines().nth(line - 1).and_then(pasted_character).unwrap_or_default();
        format!("line {line}: {}{hint}", error.message())
    })
}

/// Names a character that web pages and word processors put in place of a space or a quote.
fn pasted_character(line: &str) -> Option<String> {
    line.chars().find_map(|found| {
        let what = match found {
            '\u{2018}'..='\u{201F}' => "a typographic quote",
            '\u{200B}'..='\u{200F}' | '\u{2060}' | '\u{FEFF}' => "an invisible character",
            _ if found.is_whitespace() && !found.is_ascii() => "a no-break space or another special space",
            _ => return None,
        };
        Some(format!(". The line has {what} (U+{:04X}): type it again", u32::from(found)))
    })
}
