//! Tolerant decoding of certificate and key files, as editors, shells and templates save them.
//!
//! The client, the replica and the command line all use this, so that they accept the same files. They open the file
//! themselves and pass it in.

use std::io::{self, Read};

const DASHES: &str = "-----";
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

/// The text of a file in UTF-8 or UTF-16, without byte order marks. `cat` leaves those in the middle of a file, too.
pub fn decode(bytes: &[u8]) -> String {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        String::from_utf16_lossy(&bytes.as_chunks().0.iter().copied().map(unit).collect::<Vec<_>>())
    };
    let text = match bytes {
        [0xFF, 0xFE, ..] | [1..=0x7F, 0, ..] => utf16(u16::from_le_bytes),
        [0xFE, 0xFF, ..] | [0, 1..=0x7F, ..] => utf16(u16::from_be_bytes),
        _ => String::from_utf8_lossy(bytes).into_owned(),
    };
    text.replace('\u{FEFF}', "")
}

/// Strips the whitespace and quotes around a value that was copied from a shell script, JSON or YAML.
pub fn unquoted(text: &str) -> &str {
    text.trim_matches(|letter: char| letter.is_whitespace() || matches!(letter, '"' | '\''))
}

/// A PEM file as strict parsers want it: not indented, and with each `BEGIN` and `END` on a line of its own.
///
/// A block that is commented out stays so: it may be a CA that is no longer trusted.
///
/// # Errors
/// What to do about a file in a binary format.
pub fn pem(bytes: &[u8]) -> Result<String, &'static str> {
    let text = decode(bytes);
    if matches!(bytes, [0x30, 0x80..=0x83, ..]) && !text.contains(DASHES) {
        return Err("it is DER or PKCS #12: convert it to PEM with `openssl x509`, `openssl pkey` or `openssl pkcs12`");
    }
    let mut lines = Vec::new();
    for line in text.split(['\r', '\n']).map(unquoted).filter(|line| !line.is_empty()) {
        if !line.strip_prefix(DASHES).is_some_and(is_boundary) {
            lines.push(line.to_owned());
            continue;
        }
        // Templates turn line breaks into spaces or `\n`, and `cat` joins files that lack the last one.
        for part in line.replace("\\r", " ").replace("\\n", " ").split(DASHES) {
            if is_boundary(part) {
                lines.push(format!("{DASHES}{part}{DASHES}"));
            } else if part.contains('#') {
                break;
            } else {
                lines.extend(part.split_whitespace().map(str::to_owned));
            }
        }
    }
    Ok(lines.join("\n") + "\n")
}

fn is_boundary(text: &str) -> bool {
    text.starts_with("BEGIN ") || text.starts_with("END ")
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK: &str = "-----BEGIN PRIVATE KEY-----\nAAAA\nBB==\n-----END PRIVATE KEY-----\n";

    #[test]
    fn pem_is_the_same_however_it_was_saved() {
        let two = BLOCK.repeat(2);
        let breaks = ["\n", "\r\n", "\r", "\n\n", " \t\n", "\n    ", "\n\u{A0}", " ", "\\n", "\\r\\n"];
        let others = [format!("\u{FEFF}{BLOCK}").repeat(2), BLOCK.trim().repeat(2), format!("{two:?}")];
        for text in breaks.map(|to| two.replace('\n', to)).into_iter().chain(others) {
            let little = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for bytes in [text.clone().into_bytes(), little, big] {
                assert_eq!(pem(&bytes).unwrap(), two, "{text:?}");
            }
        }
    }

    #[test]
    fn a_block_that_is_commented_out_stays_so() {
        for text in [format!("# {BLOCK}"), format!("{}# {BLOCK}", BLOCK.trim())] {
            let blocks = |text: &str| text.lines().filter(|line| line.starts_with("-----BEGIN")).count();
            assert_eq!(blocks(&pem(text.as_bytes()).unwrap()), blocks(&text), "{text}");
        }
    }

    #[test]
    fn a_binary_format_is_named() {
        assert!(pem(&[0x30, 0x82, 1, 2]).unwrap_err().starts_with("it is DER"));
    }
}
