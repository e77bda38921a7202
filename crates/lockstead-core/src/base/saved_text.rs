//! The text of certificate and key files, as editors and shells save them.
//!
//! The client, the replica and the command line all use this, so that they accept the same files. They open the file
//! themselves and pass it in.

use std::io::{self, Read};

const BEGIN: &str = "-----BEGIN ";
/// The limit for a file of certificates. A bundle of all public CAs has less than 1 MiB.
const PEM_BYTES_MAX: u64 = 16 << 20;

/// Reads the bytes for [`pem`], up to a limit, because a wrong path may name a huge file or a device.
///
/// # Errors
/// The file can't be read, or is too large.
pub fn read_pem(file: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if file.take(PEM_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > PEM_BYTES_MAX {
        let why = format!("it is larger than {} MiB: give a PEM file", PEM_BYTES_MAX >> 20);
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, why));
    }
    Ok(bytes)
}

/// The text of a file in UTF-8, or in UTF-16 with a byte order mark. The mark is dropped.
pub fn decode(bytes: &[u8]) -> String {
    encoding_rs::UTF_8.decode(bytes).0.into_owned()
}

/// Strips the whitespace and quotes around a value that was copied from a shell script, JSON or YAML.
pub fn unquoted(text: &str) -> &str {
    text.trim_matches(|letter: char| letter.is_whitespace() || matches!(letter, '"' | '\''))
}

/// A PEM file with each `BEGIN` at the start of a line, because the parser skips any other block in silence.
///
/// A block that is commented out stays so: it may be a CA that is no longer trusted.
///
/// # Errors
/// What to do about a file that the parser would read only in part, or not at all.
pub fn pem(bytes: &[u8]) -> Result<String, &'static str> {
    // `cat` leaves byte order marks in the middle of a bundle.
    let text = decode(bytes).replace('\u{FEFF}', "");
    if text.trim_end_matches(['\0', '\r', '\n']).contains('\0') {
        return Err("it must be PEM in UTF-8: save it as UTF-8, or convert DER and PKCS #12 with `openssl`");
    }
    let lines = text.split(['\r', '\n']).map(str::trim).filter(|line| !line.is_empty());
    let lines: Vec<&str> = lines.flat_map(split_joined).collect();
    if lines.iter().any(|line| hides_a_block(line)) {
        return Err("each -----BEGIN must have a line of its own: remove quotes, and use real line breaks");
    }
    Ok(lines.join("\n") + "\n")
}

/// `cat` joins an `END` and a `BEGIN` if a file lacks its last line break. A comment stays whole.
fn split_joined(line: &str) -> Vec<&str> {
    let is_only_an_end = |text: &str| text.starts_with("-----END ") && text.trim_end().ends_with("-----");
    match line.split_once(BEGIN) {
        Some((end, _)) if is_only_an_end(end) => vec![end.trim_end(), &line[end.len()..]],
        _ => vec![line],
    }
}

/// Whether a line begins a block in a form that the parser doesn't know. Other text may mention a `BEGIN`.
fn hides_a_block(line: &str) -> bool {
    let after_label = line.strip_prefix(BEGIN).and_then(|rest| rest.split_once("-----")).map(|(_, after)| after);
    unquoted(line).starts_with(BEGIN) && after_label != Some("")
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK: &str = "-----BEGIN PRIVATE KEY-----\nAAAA\nBB==\n-----END PRIVATE KEY-----\n";

    fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    #[test]
    fn pem_is_the_same_however_it_was_saved() {
        let two = BLOCK.repeat(2);
        let breaks = ["\n", "\r\n", "\r", "\n\n", " \t\n", "\n    ", "\n\u{A0}"];
        let others = [format!("\u{FEFF}{BLOCK}").repeat(2), format!("\u{FEFF}{}", BLOCK.trim()).repeat(2)];
        for text in breaks.map(|to| two.replace('\n', to)).into_iter().chain(others) {
            let marked = format!("\u{FEFF}{text}");
            for bytes in [text.clone().into_bytes(), utf16(&marked, u16::to_le_bytes), utf16(&marked, u16::to_be_bytes)]
            {
                assert_eq!(pem(&bytes).unwrap(), two, "{text:?}");
            }
        }
    }

    #[test]
    fn a_block_that_is_commented_out_stays_so() {
        let joined = BLOCK.trim().repeat(2).replace("-----END", "# -----END");
        let comments = ["#", ";"].map(|mark| [format!("{mark} {BLOCK}"), format!("{}{mark} {BLOCK}", BLOCK.trim())]);
        for text in comments.into_iter().flatten().chain([joined]) {
            let blocks = |text: &str| text.lines().filter(|line| line.starts_with("-----BEGIN")).count();
            assert_eq!(blocks(&pem(text.as_bytes()).unwrap()), blocks(&text), "{text}");
        }
    }

    #[test]
    fn text_around_a_block_stays() {
        let text = format!("Each block has a -----BEGIN line.\n{BLOCK}\0\n");
        assert_eq!(pem(text.as_bytes()).unwrap(), text);
    }

    #[test]
    fn a_block_that_the_parser_would_skip_is_refused_alone_and_in_a_bundle() {
        let check = |block: &[u8], cause: &str| {
            for bytes in [block.to_vec(), [BLOCK.as_bytes(), block].concat(), [block, BLOCK.as_bytes()].concat()] {
                assert!(pem(&bytes).unwrap_err().contains(cause), "{}", bytes.escape_ascii());
            }
        };
        for text in [format!("\"{BLOCK}\"\n"), BLOCK.replace('\n', " "), BLOCK.replace('\n', "\\n")] {
            check(text.as_bytes(), "a line of its own");
        }
        check(&utf16(BLOCK, u16::to_le_bytes), "UTF-8");
        check(&[0x30, 0x82, 1, 0, 2], "DER");
    }
}
