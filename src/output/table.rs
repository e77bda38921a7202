//! Tables with aligned columns, of any width. For lists on a terminal, see [`mod@super::listing`].

use super::screen::Screen;

/// Formats rows as a table. Each column is as wide as its widest cell, and columns are two spaces apart.
pub(crate) fn table<const N: usize>(rows: &[[String; N]]) -> String {
    let widths: [usize; N] =
        std::array::from_fn(|column| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0));
    let line = |row: &[String; N]| {
        let cells: Vec<_> = row.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}")).collect();
        cells.join("  ").trim_end().to_owned()
    };
    rows.iter().map(line).collect::<Vec<_>>().join("\n")
}

/// Formats the properties of one thing for a terminal, one per row. Those without a value are left out.
pub(crate) fn facts<'a>(screen: Screen, facts: impl IntoIterator<Item = (&'a str, String)>) -> String {
    let rows = facts.into_iter().filter(|(_, value)| !value.is_empty()).map(|(name, value)| [name.to_owned(), value]);
    screen.wrap(&table(&rows.collect::<Vec<_>>()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_aligned() {
        let rows = [["node", "role"], ["1", "leader"], ["12345", ""]].map(|row| row.map(str::to_owned));
        assert_eq!(table(&rows), "node   role\n1      leader\n12345");
    }
}
