//! Line breaking for terminals.
//!
//! Lines are broken only at spaces, so a name or an address is never split. A word that is wider than the terminal gets
//! a line of its own. The terminal folds that line, and it can still be copied in one piece.

use unicode_width::UnicodeWidthStr;

/// How much further than its first line the rest of a paragraph is indented.
const INDENT: usize = 2;
/// The units of durations and sizes, which stay on one line with their numbers.
const UNITS: [&str; 9] = ["ms", "s", "min", "h", "d", "B", "KiB", "MiB", "GiB"];

/// The columns that a text takes on a terminal. Colour codes take none, and most East Asian characters take two.
pub(super) fn width_of(text: &str) -> usize {
    let mut parts = text.split("\x1b[");
    let first = parts.next().unwrap_or_default().width();
    first + parts.map(|part| part.split_once('m').map_or(part, |(_, rest)| rest).width()).sum::<usize>()
}

/// Breaks the lines that are wider than `width`. A line with two columns, as in `health   text`, continues under its
/// second column.
pub(super) fn wrapped(text: &str, width: usize) -> String {
    text.split('\n').map(|line| wrapped_line(line, width)).collect::<Vec<_>>().join("\n")
}

fn wrapped_line(line: &str, width: usize) -> String {
    if width_of(line) <= width {
        return line.to_owned();
    }
    let indent = indent_of(line, width);
    let (mut shown, mut column, mut rest) = (String::new(), 0, line.trim_end());
    while !rest.is_empty() {
        let (piece, after) = rest.split_at(piece_len(rest, width.saturating_sub(INDENT)));
        if column == 0 || column + width_of(piece) <= width {
            shown.push_str(piece);
            column += width_of(piece);
        } else {
            let word = piece.trim_start_matches(' ');
            let indent = indent.min(width.saturating_sub(width_of(word)));
            shown.extend(["\n", &" ".repeat(indent), word]);
            column = indent + width_of(word);
        }
        rest = after;
    }
    shown
}

fn indent_of(line: &str, width: usize) -> usize {
    let text = line.trim_start_matches(' ');
    let second_column = text.split_once("  ").map(|(_, second)| second.trim_start_matches(' '));
    let second_column = second_column.map(|second| width_of(&line[..line.len() - second.len()]));
    second_column.filter(|column| *column <= width / 2).unwrap_or(line.len() - text.len() + INDENT)
}

/// The length in bytes of the next word and the spaces before it. Text in quotes counts as one word if it fits `room`,
/// because it is a name or a command that somebody may want to copy.
fn piece_len(text: &str, room: usize) -> usize {
    let start = text.len() - text.trim_start_matches(' ').len();
    let end_of_word = |from: usize| text[from..].find(' ').map_or(text.len(), |at| from + at);
    let mut end = end_of_word(start);
    while end < text.len() {
        let (piece, next) = (&text[start..end], &text[end + 1..end_of_word(end + 1)]);
        let has_unit = piece.ends_with(|letter: char| letter.is_ascii_digit())
            && UNITS.contains(&next.trim_end_matches([',', '.', ';', ':', ')']));
        if !has_unit && !ends_in_quotes(piece, ['"', '`']) {
            break;
        }
        end = end_of_word(end + 1);
        if width_of(&text[start..end]) > room {
            return end_of_word(start);
        }
    }
    end
}

fn ends_in_quotes(text: &str, quotes: [char; 2]) -> bool {
    let (mut open, mut letters) = (None, text.chars());
    while let Some(letter) = letters.next() {
        match open {
            _ if letter == '\\' => drop(letters.next()),
            Some(quote) if letter == quote => open = None,
            None if quotes.contains(&letter) => open = Some(letter),
            _ => {}
        }
    }
    open.is_some()
}

/// Breaks a shell command with backslashes, so that it can still be pasted. It is broken at spaces and after commas, but
/// never inside quotes.
pub(super) fn wrapped_command(command: &str, width: usize) -> String {
    if command.starts_with('#') {
        return wrapped(command, width.saturating_sub(1)).replace('\n', "\n#");
    }
    let (mut shown, mut rest) = (String::new(), command);
    while width_of(rest) > width {
        let ends = rest.match_indices([' ', ',']).map(|(at, _)| at + 1);
        let mut ends =
            ends.filter(|end| !rest[..*end].trim().is_empty() && !ends_in_quotes(&rest[..*end], ['"', '\'']));
        let first = ends.next();
        let Some(end) = ends.take_while(|end| width_of(&rest[..*end]) < width).last().or(first) else { break };
        shown.extend([&rest[..end], "\\\n"]);
        rest = &rest[end..];
    }
    shown + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_broken_at_spaces_and_continues_under_its_second_column() {
        assert_eq!(wrapped("one two three four five\nsix", 14), "one two three\n  four five\nsix");
        assert_eq!(wrapped("key   one two three", 14), "key   one two\n      three");
        assert_eq!(wrapped("it took some 3 min", 14), "it took some\n  3 min");
    }

    #[test]
    fn names_and_commands_stay_in_one_piece() {
        assert_eq!(wrapped(r#"the lock "a \" b" is free"#, 14), "the lock\n  \"a \\\" b\" is\n  free");
        assert_eq!(wrapped("please run `job list`", 15), "please run\n  `job list`");
        assert_eq!(wrapped("a 0123456789abcdef b", 10), "a\n0123456789abcdef\n  b");
    }

    #[test]
    fn wide_characters_take_two_columns_and_colours_none() {
        assert_eq!(width_of("\x1b[31m日本\x1b[0m é"), 6);
        assert_eq!(wrapped("日本 日本 日本", 10), "日本 日本\n  日本");
    }

    #[test]
    fn a_command_is_broken_only_where_a_shell_ignores_it() {
        assert_eq!(wrapped_command("export A=one,two,three", 20), "export A=one,two,\\\nthree");
        assert_eq!(wrapped_command("sh -c 'echo a, b c' d", 12), "sh -c \\\n'echo a, b c' \\\nd");
    }
}
