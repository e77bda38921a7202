//! A node's refusal of a field, in the words of the command line: `--ttl` and `1 d`, not `ttl_ms` and `86400000`.

use lockstead_client::Refusal;
use lockstead_client::api::{ErrorCode, ErrorDetail};

use super::text::duration_in_words;

/// The API's fields, and what the user of the command line calls them.
const NAMES: [(&str, &str); 30] = [
    ("failed", "--failed"),
    ("ttl_ms", "--ttl"),
    ("wait_ms", "--wait"),
    ("delay_ms", "--delay"),
    ("overdue_after_ms", "--overdue-after"),
    ("expires_in_ms", "--expires"),
    ("overlap_ms", "--overlap"),
    ("name", "the lock's name"),
    ("names", "the lock's name and those of --also"),
    ("any_of", "--any-of"),
    ("key", "the key's name"),
    ("fence", "the fencing token"),
    ("token", "the lock token"),
    ("prefix", "the prefix"),
    ("metadata", "--label"),
    ("label", "--label"),
    ("consistency", "--stale"),
    ("mode", "--shared"),
    ("request_id", "--request-id"),
    ("locks_max", "--locks-max"),
    ("if-match", "--if-membership"),
    ("owner", "--owner"),
    ("reason", "--reason"),
    ("allow", "--allow"),
    ("schedule", "--schedule"),
    ("zone", "--zone"),
    ("since", "--since"),
    ("after", "--after"),
    ("peer", "--peer"),
    ("api", "--api"),
];

/// The message of a refusal, with its code.
pub(super) fn refusal_message(refusal: &Refusal) -> String {
    let mut refusal = refusal.clone();
    if let Some(message) = reworded(&refusal.body.error) {
        refusal.body.error.message = message;
    }
    refusal.message()
}

/// `None` for a message that is not one of the API's two standard forms. It is then shown unchanged.
fn reworded(error: &ErrorDetail) -> Option<String> {
    let (field, message, code) = (error.field.as_deref()?, error.message.as_str(), error.code);
    let (_, name) = NAMES.iter().find(|(known, _)| *known == field)?;
    if ["field", "query field"].iter().any(|kind| message == format!("unknown {kind} {field:?}")) {
        return Some(format!("the node is too old for {name}: upgrade it"));
    }
    let allowed = message.strip_prefix(field)?.strip_prefix(" must be ")?;
    if code == ErrorCode::InvalidMetadata {
        let size = allowed.rsplit_once(" at most ").map(|(_, size)| size)?;
        return Some(format!("--label: all keys and values, with those that are added, can have at most {size}"));
    }
    if !field.ends_with("_ms") {
        return Some(format!("{name} must be {allowed}"));
    }
    let [min, max] = [error.min?, error.max?].map(duration_in_words);
    let advice = if code == ErrorCode::InvalidTtl { ". The nodes' --ttl-max-ms sets the upper limit" } else { "" };
    Some(format!("{name} must be between {min} and {max}{advice}"))
}

#[cfg(test)]
mod tests {
    use lockstead_client::api::ErrorBody;

    use super::*;

    #[test]
    fn a_field_is_named_as_its_option_and_other_messages_stay() {
        let check = |field, message: &str| {
            let mut error = ErrorBody::integer(ErrorCode::InvalidField, field, 0..=7_200_000, "").error;
            error.message = message.to_owned();
            reworded(&error)
        };
        assert_eq!(check("overlap_ms", "overlap_ms must be lower").unwrap(), "--overlap must be between 0 ms and 2 h");
        assert_eq!(check("mode", r#"unknown field "mode""#).unwrap(), "the node is too old for --shared: upgrade it");
        assert_eq!(check("ttl_ms", "this cluster does not keep locks for 2 d"), None);
        assert!(check("label", r#"unknown query field "label""#).unwrap().contains("too old for --label"));
        assert_eq!(check("new", "new must be 1"), None);
    }
}
