//! The JSON of a list that came in several pages.
//!
//! The items stay as the node sent them. That keeps the fields that only a newer node knows, and takes a fraction of the
//! memory of a tree.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;
use serde_json::value::RawValue;

/// The items of the array `field` in a response that the client has decoded already.
pub(crate) fn raw_items<'a>(body: &'a [u8], field: &str) -> Vec<&'a RawValue> {
    let fields: BTreeMap<String, &RawValue> = serde_json::from_slice(body).unwrap_or_default();
    fields.get(field).and_then(|list| serde_json::from_str(list.get()).ok()).unwrap_or_default()
}

/// An object with the array `field`, and then the fields of `rest`.
pub(crate) fn with_items(field: &str, items: impl Serialize, rest: Value) -> impl Serialize {
    #[derive(Serialize)]
    struct Joined<'a, Items> {
        #[serde(flatten)]
        list: BTreeMap<&'a str, Items>,
        #[serde(flatten)]
        rest: Value,
    }
    Joined { list: BTreeMap::from([(field, items)]), rest }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_items_of_all_pages_are_joined_unchanged() {
        let pages = [r#"{"locks":[{"z":1,"new":1e400}],"next":"a"}"#, r#"{"locks":[]}"#, r#"{"locks":["\u00e9",{}]}"#];
        let items: Vec<_> = pages.iter().flat_map(|page| raw_items(page.as_bytes(), "locks")).collect();
        let joined = serde_json::to_string(&with_items("locks", items, json!({"next": null}))).unwrap();
        assert_eq!(joined, r#"{"locks":[{"z":1,"new":1e400},"\u00e9",{}],"next":null}"#);
    }
}
