//! The search for a part of a name, as the query field `contains` asks for it.

/// A text that names are searched for. The case of ASCII letters doesn't matter.
pub(super) struct NameSearch {
    lower_case: String,
    /// A buffer for the name, so that a scan allocates once.
    name: String,
}

impl NameSearch {
    pub(super) fn new(text: &str) -> Self {
        Self { lower_case: text.to_ascii_lowercase(), name: String::new() }
    }

    /// Whether the name contains the text. This takes time in proportion to the name's length.
    pub(super) fn matches(&mut self, name: &str) -> bool {
        if self.lower_case.is_empty() {
            return true;
        }
        name.clone_into(&mut self.name);
        self.name.make_ascii_lowercase();
        self.name.contains(&self.lower_case)
    }
}
