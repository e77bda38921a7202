//! The labels of a hold.
//!
//! Each statement of a hold has its labels, and every node reads them. So they are kept in one block of
//! text, which can be walked without an allocation or a check of its UTF-8. The block has the number of labels, and then
//! each key and each value behind its length in bytes. Each of these numbers is the code point of one character.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use serde::ser::SerializeSeq as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::{METADATA_BYTES_MAX, NameError};

/// Labels that a caller hangs on a hold, sorted by key: at most 4 KiB of keys and values together.
///
/// Even a thousand short ones take no more memory than they take in the log, and none take no memory.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Metadata(Option<Arc<str>>);

impl Metadata {
    /// What it may be, for messages.
    pub const ALLOWED: &'static str = "strings under distinct keys, keys and values at most 4096 bytes together";

    /// Sorts and checks the labels.
    ///
    /// # Errors
    /// [`NameError`] past 4 KiB, or if a key stands twice.
    pub fn parse(labels: Vec<(String, String)>) -> Result<Self, NameError> {
        Self::of(labels)
    }

    fn of<T: AsRef<str> + Ord>(mut labels: Vec<(T, T)>) -> Result<Self, NameError> {
        const REFUSAL: NameError = NameError { what: "metadata", allowed: Metadata::ALLOWED };
        if labels.is_empty() {
            return Ok(Self(None));
        }
        labels.sort_unstable();
        let texts = labels.iter().flat_map(|(key, value)| [key.as_ref(), value.as_ref()]);
        let bytes: usize = texts.clone().map(str::len).sum();
        if bytes > METADATA_BYTES_MAX || labels.windows(2).any(|pair| pair[0].0 == pair[1].0) {
            return Err(REFUSAL);
        }
        let as_char = |number: usize| u32::try_from(number).ok().and_then(char::from_u32).ok_or(REFUSAL);
        let mut block = String::with_capacity(bytes + 4 * labels.len());
        block.push(as_char(labels.len())?);
        for text in texts {
            block.push(as_char(text.len())?);
            block.push_str(text);
        }
        Ok(Self(Some(block.into())))
    }

    /// The size of the encoded labels; `None` without any.
    #[must_use]
    pub fn len_bytes(&self) -> Option<usize> {
        self.0.as_ref().map(|block| block.len())
    }

    /// The labels, sorted by key.
    #[must_use]
    pub fn labels(&self) -> Vec<(&str, &str)> {
        self.walk().1.collect()
    }

    /// The value of a label.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&str> {
        self.walk().1.find(|(other, _)| *other == key).map(|(_, value)| value)
    }

    /// The labels with these keys.
    pub(crate) fn only(&self, keys: &[&str]) -> Self {
        Self::of(self.walk().1.filter(|(key, _)| keys.contains(key)).collect()).unwrap_or_default()
    }

    /// The labels that fit into `bytes_max`, in their encoding. Those with the keys `first` are tried first.
    pub(crate) fn within(&self, bytes_max: usize, first: &[&str]) -> Self {
        let (mut labels, mut left) = (self.labels(), bytes_max);
        labels.sort_by_key(|(key, _)| !first.contains(key));
        labels.retain(|label| {
            let rest = left.checked_sub(crate::base::encoding::encoded_bytes(label));
            left = rest.unwrap_or(left);
            rest.is_some()
        });
        Self::of(labels).unwrap_or_default()
    }

    /// The number of labels, and the labels.
    fn walk(&self) -> (usize, impl Iterator<Item = (&str, &str)>) {
        let (count, mut rest) = self.0.as_deref().and_then(split_number).unwrap_or_default();
        let mut next_text = move || {
            let (length, after) = split_number(rest)?;
            let text;
            (text, rest) = after.split_at(length);
            Some(text)
        };
        (count, std::iter::from_fn(move || next_text().zip(next_text())))
    }
}

fn split_number(block: &str) -> Option<(usize, &str)> {
    let mut chars = block.chars();
    chars.next().map(|number| (number as usize, chars.as_str()))
}

impl Serialize for Metadata {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (count, mut labels) = self.walk();
        let mut list = serializer.serialize_seq(Some(count))?;
        labels.try_for_each(|label| list.serialize_element(&label))?;
        list.end()
    }
}

impl<'de> Deserialize<'de> for Metadata {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        struct Label<'a>(#[serde(borrow)] Cow<'a, str>, #[serde(borrow)] Cow<'a, str>);

        let labels = Vec::<Label<'de>>::deserialize(deserializer)?;
        Self::of(labels.into_iter().map(|Label(key, value)| (key, value)).collect()).map_err(de::Error::custom)
    }
}

impl fmt::Debug for Metadata {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.walk().1).finish()
    }
}

impl TryFrom<Vec<(String, String)>> for Metadata {
    type Error = NameError;
    fn try_from(labels: Vec<(String, String)>) -> Result<Self, NameError> {
        Self::parse(labels)
    }
}

impl From<Metadata> for Vec<(String, String)> {
    fn from(metadata: Metadata) -> Self {
        metadata.walk().1.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::btree_map;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;
    use crate::base::encoding::{decode, encode_onto};

    fn encoded(value: &impl Serialize) -> Vec<u8> {
        let mut bytes = Vec::new();
        encode_onto(&mut bytes, value);
        bytes
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            failure_persistence: None, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default()
        })]

        #[test]
        fn labels_are_stored_as_a_sorted_list_of_pairs(labels in btree_map("(?s).{0,3}", "(?s).{0,160}", 0..6)) {
            let sorted: Vec<(String, String)> = labels.into_iter().collect();
            let reversed: Vec<_> = sorted.iter().rev().cloned().collect();
            let metadata: Metadata = decode(&encoded(&reversed)).unwrap();
            prop_assert_eq!(encoded(&metadata), encoded(&sorted));
            prop_assert_eq!(Vec::from(metadata), sorted);
        }
    }

    #[test]
    fn stored_labels_have_the_limits_of_new_ones() {
        let read = |labels: &[(&str, &str)]| decode::<Metadata>(&encoded(&labels)).map(|it| it.labels().len());
        let long = "v".repeat(METADATA_BYTES_MAX);
        assert_eq!(read(&[("", &long)]), Ok(1));
        assert!(read(&[("k", &long)]).is_err());
        assert!(read(&[("k", "1"), ("k", "2")]).is_err());
    }
}
