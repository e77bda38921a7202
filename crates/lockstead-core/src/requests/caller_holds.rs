//! The holds that the caller of an acquire names in a header, so that the leader can report deadlocks.

use serde::{Deserialize, Serialize};

use crate::base::units::Fence;

/// The limits of a header.
const FENCES_MAX: usize = 32;
const LIST_BYTES_MAX: usize = 1_024;

/// The holds that can't end while a request waits, as its client names them. The default says that there are none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallerHolds {
    pub(crate) named: Vec<(Fence, Proof)>,
    /// The caller may have further holds of its process.
    pub(crate) is_open: bool,
}

/// The reason to think that a hold belongs to a waiter's caller, the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Proof {
    Known,
    GuessOfClient,
    SameParty,
}

impl CallerHolds {
    /// Reads a list such as `17,42?,?`. Anything else, such as `none`, names no hold.
    #[must_use]
    pub fn parse(list: &[u8]) -> Self {
        Self::try_parse(list).unwrap_or_default()
    }

    fn try_parse(list: &[u8]) -> Option<Self> {
        let mut holds = Self::default();
        let text = Some(list).filter(|list| list.len() <= LIST_BYTES_MAX).and_then(|list| str::from_utf8(list).ok())?;
        for item in text.split(',').map(str::trim) {
            match item.strip_suffix('?') {
                Some("") => holds.is_open = true,
                Some(fence) => holds.named.push((Fence(fence.parse().ok()?), Proof::GuessOfClient)),
                None => holds.named.push((Fence(item.parse().ok()?), Proof::Known)),
            }
        }
        (holds.named.len() <= FENCES_MAX).then_some(holds)
    }
}
