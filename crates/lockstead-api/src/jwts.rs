//! The shape of a JWT, by which nodes and clients tell it from an API key, and keep it out of their messages.

use std::borrow::Cow;

/// What a JWT begins with: `{"` in base64.
pub const JWT_PREFIX: &str = "eyJ";
/// The longest JWT, in bytes.
pub const JWT_BYTES_MAX: usize = 8_192;
/// No signed JWT is shorter.
const JWT_BYTES_MIN: usize = 64;
/// What a JWT's payload begins with: `{` and a quote, a space or a line end, in base64.
const PAYLOAD_PREFIXES: [&str; 4] = [JWT_PREFIX, "eyA", "ewo", "ew0"];

/// Replaces each JWT in a message by `(a JWT)`. It borrows the message if that has none.
///
/// A user may give a JWT in place of an address or a path, and errors repeat those.
#[must_use]
pub fn without_jwts(message: &str) -> Cow<'_, str> {
    let words = message.split(|letter: char| !letter.is_ascii_alphanumeric() && !matches!(letter, '-' | '_' | '.'));
    let from_prefix = words.filter_map(|word| word.find(JWT_PREFIX).map(|start| &word[start..]));
    // The payload tells a JWT from a name like `acme.SurveyJob.1`.
    let is_payload = |part: &str| PAYLOAD_PREFIXES.iter().any(|prefix| part.starts_with(prefix));
    let has_payload = |word: &str| word.split('.').nth(1).is_some_and(is_payload);
    let jwts = from_prefix.filter(|word| word.len() >= JWT_BYTES_MIN && has_payload(word));
    jwts.fold(message.into(), |shown, jwt| shown.replacen(jwt, "(a JWT)", 1).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_jwts_are_hidden() {
        let jwt = format!("eyJhbGciOiJFUzI1NiJ9.eyJzdWIiOiJhIn0.{}", "a-_9".repeat(21));
        let message = format!("\"https://{jwt}:443\", /etc/{jwt}/é and \\n{jwt}0");
        assert_eq!(without_jwts(&message), "\"https://(a JWT):443\", /etc/(a JWT)/é and \\n(a JWT)");
        assert_eq!(without_jwts(&jwt.replace(".eyJ", ".ewo")), "(a JWT)", "an indented payload");
        for other in [format!("acme.SurveyJob.remind.{}", "0".repeat(64)), jwt.replace('.', "")] {
            assert!(matches!(without_jwts(&other), Cow::Borrowed(shown) if shown == other));
        }
    }
}
