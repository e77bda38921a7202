//! Random bits of the operating system.

use lockstead_api::{KEY_PREFIX, Secret};

/// One random byte, or 0 if the system gives none: good enough to spread retries.
pub(crate) fn byte() -> u8 {
    let mut byte = [0];
    match getrandom::fill(&mut byte) {
        Ok(()) => byte[0],
        Err(_) => 0,
    }
}

/// The text of a new key: 260 random bits in letters and digits that no shell, URL or header minds.
pub(crate) fn key() -> Result<Secret, String> {
    const DIGITS: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";
    let mut bytes = [0; 52];
    getrandom::fill(&mut bytes).map_err(|error| error.to_string())?;
    let digits = bytes.iter().map(|byte| char::from(DIGITS[usize::from(byte % 32)]));
    Ok(KEY_PREFIX.chars().chain(digits).collect::<String>().into())
}

/// 128 random bits.
pub(crate) fn bits() -> Result<[u8; 16], String> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| error.to_string())?;
    Ok(bytes)
}

/// 128 random bits as 32 hex digits.
pub(crate) fn request_id() -> Result<String, String> {
    Ok(format!("{:032x}", u128::from_be_bytes(bits()?)))
}
