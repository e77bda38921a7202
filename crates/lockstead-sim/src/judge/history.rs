//! The values that one fact had in the course of the log.

/// Each value with the index of the entry that has brought it. One entry may bring several.
pub(super) struct History<T>(Vec<(u64, T)>);

impl<T: Default> Default for History<T> {
    fn default() -> Self {
        Self(vec![(0, T::default())])
    }
}

impl<T> History<T> {
    pub(super) fn set(&mut self, index: u64, value: T) {
        self.0.push((index, value));
    }

    pub(super) fn last(&self) -> &T {
        &self.0[self.0.len() - 1].1
    }

    /// The value at the end of an entry.
    pub(super) fn after(&self, index: u64) -> &T {
        &self.0[self.position_after(index)].1
    }

    /// Whether the value was like this at some moment from the end of entry `since` on.
    pub(super) fn was(&self, since: u64, is_so: impl Fn(&T) -> bool) -> bool {
        self.0[self.position_after(since)..].iter().any(|(_, value)| is_so(value))
    }

    fn position_after(&self, index: u64) -> usize {
        self.0.partition_point(|(brought_by, _)| *brought_by <= index) - 1
    }
}
