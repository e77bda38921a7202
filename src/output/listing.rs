//! Tables for terminals: one row per item, in the width that there is.
//!
//! The first column has the item's name. If the terminal is too narrow, long text is shortened, and then the least
//! important columns are left out.
//!
//! Invariants:
//! 1. A name is never shortened. One that leaves no room for the essential columns gets a line of its own.
//! 2. Two different cells of a column never look alike after shortening.

use std::array::from_fn;
use std::collections::HashSet;

use unicode_segmentation::UnicodeSegmentation;

use super::escapes::{escaped, quoted};
use super::screen::{Screen, Tone};
use super::wrap::width_of;

const GAP: &str = "  ";

/// A column, and what may happen to it on a narrow terminal.
#[derive(Clone, Copy)]
pub(crate) struct Column {
    heading: &'static str,
    /// The column with the lowest priority is left out first. `None` for an essential one.
    priority: Option<u8>,
    /// The width down to which its cells may be shortened.
    width_min: Option<usize>,
}

/// A cell. Its text must be escaped.
#[derive(Clone, Default)]
pub(crate) struct Cell {
    text: String,
    tone: Tone,
}

/// The least and the most width that a column can use. Both are 0 if it has nothing to show.
#[derive(Clone, Copy, Default)]
struct Need {
    min: usize,
    max: usize,
}

impl Column {
    /// A column that is always shown.
    pub(crate) const fn essential(heading: &'static str) -> Self {
        Self { heading, priority: None, width_min: None }
    }

    /// A column that is left out if it has no room, or if all its cells are empty.
    pub(crate) const fn optional(heading: &'static str, priority: u8) -> Self {
        Self { heading, priority: Some(priority), width_min: None }
    }

    /// Allows the cells to be shortened to this width.
    pub(crate) const fn shortened_to(self, width_min: usize) -> Self {
        Self { width_min: Some(width_min), ..self }
    }

    fn need<'a>(self, cells: impl Iterator<Item = &'a str>, screen: Screen) -> Need {
        let texts: HashSet<_> = cells.collect();
        let widest = texts.iter().map(|text| width_of(text)).max().unwrap_or(0);
        if widest == 0 && self.priority.is_some() {
            return Need::default();
        }
        let max = widest.max(self.heading.len());
        let keeps_apart = |width: &usize| {
            texts.iter().map(|text| shortened(text, *width)).collect::<HashSet<_>>().len() == texts.len()
        };
        let min = self.width_min.and_then(|min| (min..max.min(screen.width)).find(keeps_apart));
        Need { min: min.unwrap_or(max), max }
    }
}

impl Cell {
    pub(crate) fn new(tone: Tone, text: impl Into<String>) -> Self {
        Self { text: text.into(), tone }
    }

    /// A name that somebody else chose. It is quoted if it could be mistaken for another one.
    pub(crate) fn name(name: &str) -> Self {
        let is_plain = escaped(name) == name && name.trim() == name && !name.contains(GAP) && !name.starts_with('"');
        if is_plain { name.to_owned() } else { quoted(name) }.into()
    }
}

impl From<String> for Cell {
    fn from(text: String) -> Self {
        Self::new(Tone::Plain, text)
    }
}

/// Formats a table with its headings. If columns are left out, a last line names them.
pub(crate) fn listing<const N: usize>(screen: Screen, columns: [Column; N], rows: &[[Cell; N]]) -> String {
    let needs = from_fn(|at| columns[at].need(rows.iter().map(|row| row[at].text.as_str()), screen));
    let widths = layout(screen, &columns, needs, rows.iter().map(|row| width_of(&row[0].text)).collect());
    let headings = columns.map(|column| Cell::new(Tone::Heading, column.heading));
    let mut lines: Vec<_> =
        [&headings].into_iter().chain(rows).map(|row| line(screen, &columns, widths, row)).collect();
    let left_out: Vec<_> =
        (0..N).filter(|at| widths[*at] == 0 && needs[*at].max > 0).map(|at| columns[at].heading).collect();
    if !left_out.is_empty() {
        lines.push(screen.wrap(&format!("(A wider terminal also shows: {}.)", left_out.join(", "))));
    }
    lines.join("\n")
}

/// The width of each column, 0 for one that is left out. A few long names must not cost all rows a column, so the
/// longest tenth of the names may be wider than their column.
fn layout<const N: usize>(
    screen: Screen,
    columns: &[Column; N],
    needs: [Need; N],
    mut names: Vec<usize>,
) -> [usize; N] {
    let for_names = |width: Option<&usize>| {
        let width = width.copied().unwrap_or(0).max(columns[0].heading.len());
        fit(screen, columns, from_fn(|at| if at == 0 { Need { min: width, max: width } } else { needs[at] }))
    };
    let essential: usize =
        (1..N).filter(|at| columns[*at].priority.is_none()).map(|at| needs[at].min + GAP.len()).sum();
    // If the essential columns are that wide, rows are wrapped anyway.
    if essential + columns[0].heading.len() < screen.width {
        names.retain(|name| name + essential <= screen.width);
    }
    names.sort_unstable();
    let (all, most) = (for_names(names.last()), for_names(names.iter().nth_back(names.len() / 10)));
    if all.map(|width| width > 0) == most.map(|width| width > 0) { all } else { most }
}

/// Leaves out columns until the others fit, and gives these the room that is left.
fn fit<const N: usize>(screen: Screen, columns: &[Column; N], needs: [Need; N]) -> [usize; N] {
    let mut widths = from_fn(|at| if columns[at].priority.is_none() { needs[at].min } else { 0 });
    let mut optional: Vec<_> = (0..N).filter(|at| columns[*at].priority.is_some()).collect();
    optional.sort_by_key(|at| columns[*at].priority);
    for at in optional.into_iter().rev() {
        if total(widths) + GAP.len() + needs[at].min <= screen.width {
            // Text at its least width is hard to read, so it gets half as much again before the next column gets any.
            let room = screen.width - total(widths) - GAP.len();
            widths[at] = (needs[at].min * 3 / 2).min(needs[at].max).min(room);
        }
    }
    for at in 0..N {
        if widths[at] > 0 {
            widths[at] = needs[at].max.min(widths[at] + screen.width.saturating_sub(total(widths)));
        }
    }
    widths
}

fn total<const N: usize>(widths: [usize; N]) -> usize {
    widths.iter().filter(|width| **width > 0).map(|width| width + GAP.len()).sum::<usize>().saturating_sub(GAP.len())
}

fn line<const N: usize>(screen: Screen, columns: &[Column; N], widths: [usize; N], row: &[Cell; N]) -> String {
    let mut row: [Cell; N] = from_fn(|at| match (at, widths[at]) {
        (0, _) => row[0].clone(),
        (_, 0) => Cell::default(),
        (_, width) => Cell::new(row[at].tone, shortened(&row[at].text, width)),
    });
    if width_of(&row[0].text) <= widths[0] {
        return screen.wrap(&joined(screen, widths, &row));
    }
    // The name is wider than its column, so this row is laid out by itself.
    let own = fit(screen, columns, from_fn(|at| Need { min: width_of(&row[at].text), max: width_of(&row[at].text) }));
    if total(own) <= screen.width {
        return joined(screen, own, &row);
    }
    let name = std::mem::take(&mut row[0]);
    format!("{}\n{}", screen.paint(name.tone, &name.text), screen.wrap(&joined(screen, widths, &row)))
}

fn joined<const N: usize>(screen: Screen, widths: [usize; N], row: &[Cell; N]) -> String {
    let cells = row.iter().zip(widths).filter(|(_, width)| *width > 0).map(|(cell, width)| {
        screen.paint(cell.tone, &cell.text) + &" ".repeat(width.saturating_sub(width_of(&cell.text)))
    });
    cells.collect::<Vec<_>>().join(GAP).trim_end().to_owned()
}

/// Replaces the end of a text with an ellipsis, if it is wider than `width`. It never cuts an emoji, or a letter from its
/// marks.
fn shortened(text: &str, width: usize) -> String {
    if width_of(text) <= width {
        return text.to_owned();
    }
    let mut used = 0;
    let fits = |grapheme: &&str| {
        used += width_of(grapheme);
        used < width
    };
    text.graphemes(true).take_while(fits).chain(["…"]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const COLUMNS: [Column; 4] = [
        Column::essential("lock"),
        Column::essential("state"),
        Column::optional("holder", 2).shortened_to(8),
        Column::optional("fence", 1),
    ];

    fn shown(width: usize, rows: &[[&str; 4]]) -> String {
        let rows: Vec<_> = rows.iter().map(|row| row.map(|text| Cell::from(text.to_owned()))).collect();
        listing(Screen { width, has_colour: false }, COLUMNS, &rows)
    }

    #[test]
    fn text_is_shortened_before_a_column_is_left_out() {
        let rows = [["日本語", "held", "backup.sh on web-3", "1234567890"]];
        assert_eq!(
            shown(80, &rows),
            "lock    state  holder              fence\n日本語  held   backup.sh on web-3  1234567890"
        );
        assert_eq!(shown(39, &rows), "lock    state  holder        fence\n日本語  held   backup.sh o…  1234567890");
        assert_eq!(
            shown(34, &rows),
            "lock    state  holder\n日本語  held   backup.sh on web-3\n(A wider terminal also shows:\n  fence.)"
        );
    }

    #[test]
    fn an_emoji_or_a_letter_with_marks_is_kept_or_cut_whole() {
        assert_eq!(shortened("👩\u{200d}💻👩\u{200d}💻 dev", 4), "👩\u{200d}💻…");
        assert_eq!(shortened("1\u{fe0f}\u{20e3}2\u{fe0f}\u{20e3} go", 4), "1\u{fe0f}\u{20e3}…");
        assert_eq!(shortened("🇩🇪🇫🇷 eu", 4), "🇩🇪…");
        assert_eq!(shortened("कीकीकी", 4), "की…");
    }

    #[test]
    fn different_cells_never_look_alike() {
        let shown =
            shown(34, &[["a", "held", "backup.sh on web-3", "1234567"], ["b", "held", "backup.sh on web-4", ""]]);
        assert!(shown.contains("web-3") && shown.contains("web-4"), "{shown}");
    }

    #[test]
    fn a_long_name_is_whole_and_costs_the_other_rows_nothing() {
        let (long, huge) = ("l".repeat(22), "h ".repeat(30) + "h");
        let mut rows = vec![["a", "held", "web-3", "1234567890"]; 10];
        rows.extend([[&long, "held", "web-3", "1234567890"], [&huge, "held", "web-3", "7"]]);
        let shown = shown(40, &rows);
        let end = format!("a     held   web-3   1234567890\n{long}  held  web-3\n{huge}\n      held   web-3   7");
        assert!(shown.ends_with(&end), "{shown}");
    }

    #[test]
    fn a_name_that_could_be_mistaken_is_quoted() {
        let names = ["a b", "a ", "a\nb", r"a\nb", "\"a \""].map(|name| Cell::name(name).text);
        assert_eq!(names, ["a b", r#""a ""#, r#""a\nb""#, r"a\nb", r#""\"a \"""#]);
    }
}
