//! Tables with aligned columns.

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_aligned() {
        let rows = [["node", "role"], ["1", "leader"], ["12345", ""]].map(|row| row.map(str::to_owned));
        assert_eq!(table(&rows), "node   role\n1      leader\n12345");
    }
}
