//! `lockstead top`: the most contended locks and prefixes of the last minutes.

use std::cmp::Reverse;
use std::time::Duration;

use clap::{Args, ValueEnum};
use lockstead_client::api::{TopAnswer, TopRow};
use lockstead_core::insight::WINDOW_MS_MAX;
use lockstead_core::units::in_words;

use crate::options::{ApiArgs, PrefixArgs, client, duration, hint_at_prefix, say_filtered};
use crate::output::{
    Cell, Column, Exit, Failure, Screen, Tone, ago, escaped, in_seconds, listing, logging, say, table,
};
use crate::runtime::{ask, block_on, print};

pub(crate) const AFTER_HELP: &str = "\
A lock's times are the sums over all its waiters or holders. Waiters with the label standby=true don't count. The row \
of a prefix, such as orders/ or orders:, adds up the locks whose names begin with it. After a leader change, the \
figures start from zero. If stdout is a pipe, it gets one table with times in milliseconds, and notes go to stderr.

Examples:
  lockstead top
  lockstead top orders/ --since 1h --sort refusals";

#[derive(Args, Clone, Debug)]
pub(crate) struct TopArgs {
    #[command(flatten)]
    prefix: PrefixArgs,
    /// How far to look back, up to 1h. The figures may reach up to a minute further back.
    #[arg(long, value_name = "DURATION", value_parser = parse_since, default_value = "15m")]
    since: Duration,
    /// The figure to sort by. With --json, this option is ignored, and the output has the top locks for each of the
    /// four figures.
    #[arg(long, value_name = "FIGURE", value_enum, default_value_t = Figure::Waited)]
    sort: Figure,
    /// Show at most N locks and N prefixes.
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u8).range(1..=100))]
    limit: u8,
    #[command(flatten)]
    api: ApiArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Figure {
    /// The time that requests have waited.
    Waited,
    /// The time that holders have held it.
    Held,
    /// Acquires that were refused because it was held.
    Refusals,
    /// Holds that expired.
    Expiries,
}

impl Figure {
    fn of(self, row: &TopRow) -> u64 {
        match self {
            Self::Waited => row.waited_ms,
            Self::Held => row.held_ms,
            Self::Refusals => row.refusals,
            Self::Expiries => row.expiries,
        }
    }
}

fn parse_since(text: &str) -> Result<Duration, String> {
    let since = duration::parse(text)?;
    let is_kept = !since.is_zero() && since <= Duration::from_millis(WINDOW_MS_MAX);
    if is_kept { Ok(since) } else { Err("it must be above 0, and at most 1h".to_owned()) }
}

/// Shows the locks and the prefixes with the highest figures.
pub(crate) fn run(args: &TopArgs) -> Result<Exit, Failure> {
    block_on(async {
        let (client, prefix) = (client(&args.api.nodes)?, args.prefix.as_str());
        let reply = ask(&args.api, client.top(prefix, args.since, args.limit.into())).await?;
        let mut top = reply.outcome;
        if top.locks.is_empty() {
            hint_at_prefix(prefix);
        }
        if top.filtered {
            say_filtered();
        }
        for rows in [&mut top.locks, &mut top.prefixes] {
            rows.sort_by_key(|row| Reverse((args.sort.of(row), row.waited_ms, row.held_ms)));
            rows.truncate(args.limit.into());
        }
        match Screen::of_stdout() {
            _ if args.api.json => print(&reply.body).await?,
            Some(screen) => print(for_a_terminal(screen, &top, args.sort).as_bytes()).await?,
            None => {
                say(&scope(&top, &escaped(&top.since)));
                logging::STDERR.flush();
                print(for_a_pipe(&top).as_bytes()).await?;
            }
        }
        Ok(Exit::Done)
    })
}

/// Says since when the figures were counted, and whether they are exact.
fn scope(top: &TopAnswer, since: &str) -> String {
    match top {
        TopAnswer { approximate: true, .. } => {
            format!(
                "Counted since {since}. The figures are approximate, and may be too low: there were too many names."
            )
        }
        _ if top.locks.is_empty() && top.prefixes.is_empty() => {
            format!("No lock that matches was held or waited for since {since}.")
        }
        _ => format!("Counted since {since}."),
    }
}

fn for_a_pipe(top: &TopAnswer) -> String {
    let headings = ["kind", "waited_ms", "held_ms", "holds", "refusals", "expiries", "name"].map(str::to_owned);
    let row = |kind: &str, row: &TopRow| {
        let [waited, held, holds, refusals, expiries] =
            [row.waited_ms, row.held_ms, row.holds, row.refusals, row.expiries].map(|figure| figure.to_string());
        [kind.to_owned(), waited, held, holds, refusals, expiries, escaped(&row.name)]
    };
    let rows = top.locks.iter().map(|it| row("lock", it)).chain(top.prefixes.iter().map(|it| row("prefix", it)));
    table(&[headings].into_iter().chain(rows).collect::<Vec<_>>())
}

fn for_a_terminal(screen: Screen, top: &TopAnswer, sort: Figure) -> String {
    let column = |figure, heading, priority| {
        if figure == sort { Column::essential(heading) } else { Column::optional(heading, priority) }
    };
    let of_kind = |(kind, rows): (&'static str, &Vec<TopRow>)| {
        let columns = [
            Column::essential(kind),
            column(Figure::Waited, "waited", 5),
            column(Figure::Held, "held", 4),
            Column::optional("holds", 1),
            column(Figure::Refusals, "refusals", 3),
            column(Figure::Expiries, "expiries", 2),
        ];
        (!rows.is_empty()).then(|| listing(screen, columns, &rows.iter().map(cells).collect::<Vec<_>>()))
    };
    let scope = screen.wrap(&scope(top, &format!("{} ({})", in_seconds(&top.since), ago(&top.since))));
    let tables = [("lock", &top.locks), ("prefix", &top.prefixes)].into_iter().filter_map(of_kind);
    tables.chain([scope]).collect::<Vec<_>>().join("\n\n")
}

fn cells(row: &TopRow) -> [Cell; 6] {
    [
        Cell::name(&row.name),
        in_words(row.waited_ms).into(),
        in_words(row.held_ms).into(),
        row.holds.to_string().into(),
        row.refusals.to_string().into(),
        Cell::new(if row.expiries > 0 { Tone::Trouble } else { Tone::Plain }, row.expiries.to_string()),
    ]
}
