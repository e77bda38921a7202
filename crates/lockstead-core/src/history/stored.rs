//! The history as bytes, for a node's disk and for its peers.
//!
//! The bytes are bincode of a [`Head`], and then of each [`PastHold`] in the order of the log. Equal histories have equal
//! bytes.

use serde::{Deserialize, Serialize};

use super::groups::ShapeKey;
use super::{History, PastHold};
use crate::base::encoding;
use crate::base::name::LockKey;
use crate::base::units::WallTime;

/// What a history knows about the holds that it lacks.
#[derive(Serialize, Deserialize)]
struct Head {
    forgotten_until: WallTime,
    /// For each shape that has forgotten holds: one of its names, and its `since`.
    shapes: Vec<(LockKey, WallTime)>,
}

impl History {
    /// Writes this history and then the `later` holds behind what is there already.
    pub fn encode_onto(&self, bytes: &mut Vec<u8>, later: &[PastHold]) {
        encoding::encode_onto(bytes, &self.head());
        for past in self.in_order().into_iter().chain(later) {
            encoding::encode_onto(bytes, past);
        }
    }

    /// Returns the union of this history and an encoded one, within this one's budget. Of the encoded holds it takes
    /// those that ended up to the log entry `upto`.
    ///
    /// Only the caller knows which stretches of the log the two cover, so it calls [`History::missed_until`] on the union.
    ///
    /// # Errors
    /// Why the bytes are no history.
    pub fn merged(&self, bytes: &[u8], upto: u64) -> Result<Self, String> {
        let (other, used) = encoding::decode_first::<Head>(bytes)?;
        let (own, mut rest) = (self.head(), &bytes[used..]);
        let mut union = Self::new(self.bytes_max);
        let mut own_holds = self.in_order().into_iter().peekable();
        while !rest.is_empty() {
            let (past, used) = encoding::decode_first::<PastHold>(rest)?;
            rest = &rest[used..];
            while let Some(earlier) = own_holds.next_if(|own| own.position < past.position) {
                union.add(earlier);
            }
            if past.position.index <= upto && own_holds.peek().is_none_or(|own| own.position != past.position) {
                union.add(&past);
            }
        }
        own_holds.for_each(|past| union.add(past));
        union.forgotten_until = union.forgotten_until.max(own.forgotten_until).max(other.forgotten_until);
        for (lock, since) in own.shapes.into_iter().chain(other.shapes) {
            let known = match union.shapes.get_mut(&ShapeKey::of(lock.name())) {
                Some(shape) => &mut shape.since,
                None => &mut union.forgotten_until,
            };
            *known = since.max(*known);
        }
        Ok(union)
    }

    fn head(&self) -> Head {
        let forgetful = self.shapes.values().filter(|shape| shape.since > WallTime(0));
        let named = forgetful.filter_map(|shape| Some((shape.holds.front()?.lock().clone(), shape.since)));
        let mut shapes: Vec<_> = named.collect();
        shapes.sort_unstable();
        Head { forgotten_until: self.forgotten_until, shapes }
    }

    /// Each hold once, in the order of the log.
    fn in_order(&self) -> Vec<&PastHold> {
        let mut all: Vec<_> = self.shapes.values().flat_map(|shape| &shape.holds).map(|entry| &entry.past).collect();
        all.sort_by_key(|past| past.position);
        all.dedup_by_key(|past| past.position);
        all
    }
}
