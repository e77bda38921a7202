//! A node's id, as the command line takes it.

use lockstead_client::api::{NODE_ID_MAX, parse_member_id};

/// Reads a node id. The error says which values are allowed.
pub(crate) fn parse(text: &str) -> Result<u64, String> {
    parse_member_id(text).map_err(|_| format!("out of range; allowed: 1 to {NODE_ID_MAX}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_plain_numbers_from_one_to_the_largest_that_json_keeps() {
        assert_eq!((parse("4"), parse("9007199254740991")), (Ok(4), Ok(9_007_199_254_740_991)));
        for text in ["0", "+4", "-4", "four", "", "9007199254740992", "18446744073709551615", "18446744073709551616"] {
            let refused = parse(text).unwrap_err();
            assert!(refused.contains("1 to 9007199254740991"), "{text}: {refused}");
        }
    }
}
