//! The short help of `-h`: one screen with the first sentence about each command or option.
//!
//! It is made from the same doc comments as `--help`. So the first sentence of such a comment should be short, and
//! should make sense alone.

use clap::{Arg, Command};

use crate::output::{Screen, Tone, table};

/// A terminal has 24 rows, and the next prompt takes one of them.
const ROWS_MAX: usize = 23;

/// The commands that have too many items for a screen, and the items that get a row. The others are only named.
const FEATURED: [(&str, &str); 4] = [
    ("lockstead", "exec acquire renew release get list waiting watch history break job dev serve status"),
    ("lockstead exec", "NAME CMD --wait --ttl --max-time --schedule --skip-ok --repeat --shared --limit --endpoints"),
    ("lockstead acquire", "NAME --ttl --wait --owner --label --print --shared --limit --any-of --endpoints"),
    ("lockstead serve", "--data-dir --listen --peer-listen --tls-dir --bootstrap --join --config"),
];

/// A subcommand, an argument or an option.
struct Item {
    name: String,
    /// The name with the placeholder of its value.
    syntax: String,
    sentence: String,
    default: Option<String>,
}

/// The short help of a command that has been built. `path` is how it is called, as in `lockstead job list`.
pub(super) fn summary(screen: Screen, path: &str, command: &mut Command) -> String {
    let featured = FEATURED.iter().find(|(known, _)| *known == path).map(|(_, names)| names);
    let mut items = items(command);
    let rank = |item: &Item| featured.map_or(Some(0), |names| names.split(' ').position(|name| name == item.name));
    items.sort_by_key(rank);
    let (shown, named): (Vec<_>, Vec<_>) = items.into_iter().partition(|item| rank(item).is_some());
    let mut list = rows(screen, &shown);
    if !named.is_empty() {
        let others: Vec<_> = named.into_iter().map(|item| item.name).collect();
        list = format!("{list}\n\n{} {}", screen.paint(Tone::Heading, "Also:"), others.join(", "));
    }
    let about = first_sentence(&command.get_about().map_or_default(ToString::to_string));
    let usage = command.render_usage().to_string().replacen("Usage:", &screen.paint(Tone::Heading, "Usage:"), 1);
    let after = command.get_after_help().map_or_default(ToString::to_string);
    let examples = after.split("\n\n").find(|paragraph| paragraph.starts_with("Example")).unwrap_or_default();
    let more = format!("For details, run `{path} --help`.");
    let page = |examples: &str| {
        let parts = [about.as_str(), &usage, &list, examples, &more].into_iter().filter(|part| !part.is_empty());
        screen.wrap(&parts.collect::<Vec<_>>().join("\n\n"))
    };
    Some(page(examples)).filter(|page| page.lines().count() <= ROWS_MAX).unwrap_or_else(|| page(""))
}

fn items(command: &Command) -> Vec<Item> {
    let subcommands = command.get_subcommands().filter(|sub| !sub.is_hide_set() && sub.get_name() != "help");
    let subcommands = subcommands.map(|sub| {
        let (name, about) = (sub.get_name().to_owned(), sub.get_about().map_or_default(ToString::to_string));
        Item { syntax: name.clone(), name, sentence: first_sentence(&about), default: None }
    });
    let mut options: Vec<_> = command.get_arguments().filter(|it| !it.is_hide_set() && it.get_id() != "help").collect();
    options.sort_by_key(|option| !option.is_positional());
    subcommands.chain(options.into_iter().map(item)).collect()
}

fn item(option: &Arg) -> Item {
    let value = option.get_value_names().and_then(<[_]>::first).map_or_default(ToString::to_string);
    let name = option.get_long().map_or_else(|| value.clone(), |long| format!("--{long}"));
    let needs_value = option.get_num_args().is_some_and(|count| count.min_values() > 0);
    let syntax = if needs_value && !option.is_positional() { format!("{name} {value}") } else { name.clone() };
    let mut sentence = first_sentence(&option.get_help().map_or_default(ToString::to_string));
    let choices: Vec<_> = option.get_possible_values().iter().map(|value| value.get_name().to_owned()).collect();
    if !choices.is_empty() && !option.is_hide_possible_values_set() {
        sentence = format!("{sentence}: {}", choices.join(", "));
    }
    let default = option.get_default_values().first().filter(|_| needs_value);
    Item { name, syntax, sentence, default: default.map(|value| value.to_string_lossy().into_owned()) }
}

/// One row for each item. A default is shown only if it fits on that row.
fn rows(screen: Screen, items: &[Item]) -> String {
    let indent = items.iter().map(|item| item.syntax.chars().count() + 4).max().unwrap_or(0);
    let rows = items.iter().map(|Item { syntax, sentence, default, .. }| {
        let with_default = default.as_ref().map(|default| format!("{sentence} [default: {default}]"));
        let text = with_default.filter(|text| indent + text.chars().count() <= screen.width);
        [format!("  {syntax}"), text.unwrap_or_else(|| sentence.clone())]
    });
    table(&rows.collect::<Vec<_>>())
}

fn first_sentence(text: &str) -> String {
    let end = [". ", " [default: "].iter().filter_map(|end| text.find(end)).min().unwrap_or(text.len());
    text[..end].trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command_line::command;

    #[test]
    fn every_featured_item_exists() {
        let mut program = command();
        program.build();
        for (path, names) in FEATURED {
            let command = path.split(' ').skip(1).fold(&program, |parent, name| parent.find_subcommand(name).unwrap());
            let known: Vec<_> = items(command).into_iter().map(|item| item.name).collect();
            assert_eq!(names.split(' ').find(|name| !known.iter().any(|known| known == name)), None, "{path}");
        }
    }
}
