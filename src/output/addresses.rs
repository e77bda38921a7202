//! The addresses beside node ids, in text for people. A random id alone does not say which host is meant.

use std::collections::BTreeMap;

use lockstead_client::api::ClusterAnswer;

use super::escaped;

/// The address for clients of each node, by its id.
pub(crate) type Addresses = BTreeMap<u64, String>;

pub(crate) fn addresses_in(cluster: &ClusterAnswer) -> Addresses {
    cluster.members.iter().map(|member| (member.id, escaped(&member.api))).collect()
}

/// Adds the addresses to "node 1" and to "nodes 1, 2 and 3", unless one follows already. Scripts parse the lines
/// without them, so use this for stdout only if that is a terminal.
pub(crate) fn with_addresses(text: &str, addresses: &Addresses) -> String {
    let (mut shown, mut rest) = (String::new(), text);
    let mut is_in_list = false;
    while let Some(start) = rest.find(|c: char| c.is_ascii_digit()) {
        let (before, from_number) = rest.split_at(start);
        let end = from_number.find(|c: char| !c.is_ascii_digit()).unwrap_or(from_number.len());
        let (number, after) = from_number.split_at(end);
        is_in_list = before.ends_with("nodes ") || (is_in_list && matches!(before, ", " | " and "));
        let is_id = is_in_list || before.ends_with("node ");
        let has_address = [" (", " at ", " is reached at "].iter().any(|next| after.starts_with(next));
        shown.extend([before, number]);
        if let Some(address) = number.parse().ok().and_then(|id| addresses.get(&id)).filter(|_| is_id && !has_address) {
            shown.extend([" (", address, ")"]);
        }
        rest = after;
    }
    shown + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_get_their_addresses_and_other_numbers_do_not() {
        let addresses = [(1, "a:2".to_owned()), (2, "b:1".to_owned())].into();
        for (text, expected) in [
            ("leader node 1, term 2", "leader node 1 (a:2), term 2"),
            ("node 2 DOES NOT ANSWER, 1 more", "node 2 (b:1) DOES NOT ANSWER, 1 more"),
            ("nodes 1, 12 and 2 DO NOT ANSWER, 1 more", "nodes 1 (a:2), 12 and 2 (b:1) DO NOT ANSWER, 1 more"),
            ("node 2 (b:1): it can't call node 1", "node 2 (b:1): it can't call node 1 (a:2)"),
            ("node 1 at a:3, `lockstead member remove 1`", "node 1 at a:3, `lockstead member remove 1`"),
        ] {
            assert_eq!(with_addresses(text, &addresses), expected);
        }
    }
}
