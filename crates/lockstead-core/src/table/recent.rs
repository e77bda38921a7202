//! The texts that recent holds have brought along. All holds of one program usually have the same labels and the same
//! owner, which are then kept once.

use std::collections::HashSet;
use std::hash::Hash;

/// This many texts are remembered. Labels take at most 4 KiB each.
const TEXTS_MAX: usize = 1_024;

#[derive(Debug)]
pub(super) struct Recent<T>(HashSet<T>);

impl<T: Clone + Eq + Hash> Recent<T> {
    /// Replaces a text with an equal one that another hold has, if there is one.
    pub(super) fn share(&mut self, text: &mut T) {
        if let Some(known) = self.0.get(text) {
            return text.clone_from(known);
        }
        if self.0.len() == TEXTS_MAX {
            self.0.clear();
        }
        self.0.insert(text.clone());
    }
}

impl<T> Default for Recent<T> {
    fn default() -> Self {
        Self(HashSet::new())
    }
}

/// It only saves memory, so a copy of a table starts without any.
impl<T> Clone for Recent<T> {
    fn clone(&self) -> Self {
        Self::default()
    }
}
