//! The resources that the locks guard: one register for each lock, which refuses whoever was overtaken.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

use crate::history::{Terms, Write};

/// All registers.
#[derive(Debug, Default)]
pub(super) struct Registers {
    highest: Mutex<HashMap<String, Highest>>,
}

/// The highest fences that a register has accepted.
#[derive(Debug, Default)]
struct Highest {
    of_all: u64,
    of_exclusive: u64,
}

impl Registers {
    /// A write with a fence: accepted unless a higher one was seen, of a hold that it can't share the lock with.
    /// `now_us` is asked once the register has decided and before anybody else can write.
    pub(super) fn write(
        &self,
        client: u32,
        lock: &str,
        fence: u64,
        terms: &Terms,
        now_us: impl FnOnce() -> u64,
    ) -> Write {
        let mut highest = self.highest.lock().unwrap_or_else(PoisonError::into_inner);
        let seen = highest.entry(lock.to_owned()).or_default();
        let shared = !terms.is_exclusive();
        let accepted = fence >= if shared { seen.of_exclusive } else { seen.of_all };
        seen.of_all = fence.max(seen.of_all);
        if accepted && !shared {
            seen.of_exclusive = fence;
        }
        Write { client, lock: lock.to_owned(), fence, shared, at_us: now_us(), accepted }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_register_refuses_a_fence_below_the_highest_it_has_seen() {
        let registers = Registers::default();
        let accepts = |lock, fence| registers.write(1, lock, fence, &Terms::default(), || 0).accepted;
        assert!(accepts("a", 5) && accepts("a", 5) && accepts("a", 7));
        assert!(!accepts("a", 6) && accepts("b", 6));
    }

    #[test]
    fn only_an_exclusive_hold_overtakes_a_shared_one() {
        let registers = Registers::default();
        let accepts =
            |fence, limit| registers.write(1, "a", fence, &Terms { limit, ..Terms::default() }, || 0).accepted;
        assert!(accepts(7, None) && accepts(5, Some(3)) && !accepts(6, Some(1)) && accepts(5, None));
        assert!(accepts(8, Some(1)) && !accepts(7, None));
    }
}
