//! The search for a part of a name, as the query field `contains` asks for it.

/// A text that names are searched for. The case of letters doesn't matter.
///
/// Both sides are compared in upper case. Lower case would not do, because that of `Σ` depends on its place in a word.
/// The web page has the same rule in `ui/text.js`.
pub(super) struct NameSearch {
    upper_case: String,
    /// A buffer for the name, so that a scan of ASCII names allocates once.
    name: String,
}

impl NameSearch {
    pub(super) fn new(text: &str) -> Self {
        Self { upper_case: text.to_uppercase(), name: String::new() }
    }

    /// The work of [`Self::matches`], in bytes of ASCII. Other letters are looked up in a table.
    pub(super) fn cost(&self, name: &str) -> usize {
        if self.upper_case.is_empty() || name.is_ascii() { name.len() } else { 4 * name.len() }
    }

    /// Whether the name contains the text. This takes time in proportion to the name's length.
    pub(super) fn matches(&mut self, name: &str) -> bool {
        if self.upper_case.is_empty() {
            return true;
        }
        if !name.is_ascii() {
            return name.to_uppercase().contains(&self.upper_case);
        }
        name.clone_into(&mut self.name);
        self.name.make_ascii_uppercase();
        self.name.contains(&self.upper_case)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn case_is_ignored_in_any_script_but_accents_are_not() {
        let check = |text, name| NameSearch::new(text).matches(name);
        assert!(check("SHOP", "shop/1") && check("équipe", "Équipe été/1") && check("заказ", "ЗАКАЗЫ"));
        assert!(check("ΟΔΟΣ", "οδοστρωτήρας") && check("οδος", "ΟΔΟΣ/1"));
        assert!(check("straße", "STRASSE") && check("STRASSE", "straße"));
        assert!(!check("equipe", "Équipe") && !check("é", "e"));
    }
}
