//! TOML files that operators write, and the messages for their mistakes.

use std::path::Path;

use serde::de::DeserializeOwned;

use crate::system::read_file;

/// The largest configuration file that is read.
const FILE_BYTES_MAX: u64 = 1_024 * 1_024;

pub(super) fn read(file: &Path) -> Result<String, String> {
    let bytes = read_file(file, FILE_BYTES_MAX).map_err(|error| error.to_string())?;
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(&bytes);
    let is_no_text = |letter| letter == '\0' || (is_malformed && letter == char::REPLACEMENT_CHARACTER);
    match text.lines().position(|line| line.contains(is_no_text)) {
        Some(index) => Err(format!("line {}: it is not in UTF-8: save the file as UTF-8", index + 1)),
        None => Ok(text.into_owned()),
    }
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
