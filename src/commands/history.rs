//! `lockstead history`: the past holds of a lock, or of all locks with a prefix.

use std::time::{SystemTime, UNIX_EPOCH};

use clap::{ArgGroup, Args};
use lockstead_client::api::{LISTED_MAX, LockHistory, PastHold};
use lockstead_core::LockName;
use lockstead_core::events::Watched;
use lockstead_core::units::in_words;
use lockstead_server::timetable::parse_time;
use serde_json::{Map, Value};

use crate::holders::labels::{self, end_reason, result_text};
use crate::options::{ApiArgs, client, duration, hint_at_name, hint_at_prefix, say_filtered};
use crate::output::{
    Cell, Column, Exit, Failure, Screen, Tone, ago, escaped, fitted, in_seconds, listing, quoted, raw_items, table,
    with_items,
};
use crate::runtime::{ask, block_on, print, print_json};

pub(crate) const AFTER_HELP: &str = "\
Each node keeps as much history as fits into --history-bytes. For a complete record, see --log-locks in `lockstead serve --help`.

Examples:
  lockstead history deploy/prod
  lockstead history --prefix jobs/ --since 12h    # what happened last night?
  lockstead history deploy/prod --limit 1000 --json";

const LIMIT_DEFAULT: u32 = 20;
const LIMIT_WITH_SINCE: u32 = 10_000;

/// The columns on a terminal, after the lock's name.
const COLUMNS: [Column; 8] = [
    Column::essential("ended"),
    Column::essential("how"),
    Column::optional("held for", 5),
    Column::optional("waited", 4),
    Column::optional("holder", 6).shortened_to(20),
    Column::optional("reason", 3).shortened_to(16),
    Column::optional("fence", 2),
    Column::optional("details", 1).shortened_to(40),
];

#[derive(Args, Clone, Debug)]
#[command(group = ArgGroup::new("locks").args(["name", "prefix", "since"]).required(true).multiple(true))]
pub(crate) struct HistoryArgs {
    /// The lock. To see all locks, leave the name out and give --since.
    name: Option<String>,
    /// Show all locks whose names begin with this.
    #[arg(long, conflicts_with = "name")]
    prefix: Option<String>,
    /// Show only grants that ended since then. Give a duration such as 12h, or a time such as 2026-11-29T03:00:00Z.
    #[arg(long, value_name = "WHEN", value_parser = parse_since)]
    since: Option<SystemTime>,
    /// The most grants to show [default: 20, or 10000 with --since].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    limit: Option<u32>,
    #[command(flatten)]
    api: ApiArgs,
}

fn parse_since(text: &str) -> Result<SystemTime, String> {
    if let Some(time) = parse_time(text.trim()) {
        return Ok(UNIX_EPOCH + std::time::Duration::from_millis(time.0));
    }
    let ago = duration::parse(text)
        .map_err(|_| "give a duration such as 12h, or a time with its zone, such as 2026-11-29T03:00:00+01:00")?;
    Ok(SystemTime::now().checked_sub(ago).map_or(UNIX_EPOCH, |time| time.max(UNIX_EPOCH)))
}

/// Shows past holds, the latest end first.
pub(crate) fn run(args: &HistoryArgs) -> Result<Exit, Failure> {
    block_on(async {
        let (history, bodies) = read(args).await?;
        match (&args.name, &args.prefix) {
            (Some(name), _) if history.holds.is_empty() => hint_at_name(name, "history"),
            (_, Some(prefix)) if history.holds.is_empty() => hint_at_prefix(prefix),
            _ => {}
        }
        if history.filtered {
            say_filtered();
        }
        if args.api.json {
            print_pages(&history, &bodies).await?;
        } else {
            print(past_holds(args, &history).as_bytes()).await?;
        }
        Ok(Exit::Done)
    })
}

/// Reads pages up to the limit, and joins them. It also returns the JSON of each.
async fn read(args: &HistoryArgs) -> Result<(LockHistory, Vec<Vec<u8>>), Failure> {
    let (client, api) = (client(&args.api.nodes)?, &args.api);
    let limit = args.limit.unwrap_or(if args.since.is_some() { LIMIT_WITH_SINCE } else { LIMIT_DEFAULT });
    let page_limit =
        |read: usize| (u64::from(limit).saturating_sub(read as u64).min(LISTED_MAX)).try_into().unwrap_or(0);
    let locks = match args.name.as_deref().map(|name| (name, LockName::parse(name))) {
        Some((_, Ok(name))) => Watched::Name(name),
        // The node's refusal is the usual one, with `--json` too.
        Some((name, Err(_))) => {
            return ask(api, client.history(name, 1)).await.map(|it| (it.outcome, vec![it.body.into()]));
        }
        None => Watched::Prefix(args.prefix.clone().unwrap_or_default()),
    };
    let first = ask(api, client.history_page(&locks, args.since, "", page_limit(0))).await?;
    let (mut history, mut bodies) = (first.outcome, vec![first.body.into()]);
    while let Some(after) = history.next.clone().filter(|_| page_limit(history.holds.len()) > 0) {
        let page = ask(api, client.history_page(&locks, args.since, &after, page_limit(history.holds.len()))).await?;
        history.holds.extend(page.outcome.holds);
        (history.has_more, history.next) = (page.outcome.has_more, page.outcome.next);
        history.since = history.since.max(page.outcome.since);
        bodies.push(page.body.into());
    }
    Ok((history, bodies))
}

async fn print_pages(history: &LockHistory, bodies: &[Vec<u8>]) -> Result<(), Failure> {
    let [first, _, ..] = bodies else { return print(&bodies.concat()).await };
    let mut rest: Map<String, Value> = serde_json::from_slice(first).unwrap_or_default();
    rest.remove("holds");
    let mut rest = Value::Object(rest);
    (rest["has_more"], rest["next"]) = (history.has_more.into(), history.next.clone().into());
    rest["since"] = history.since.clone().into();
    let holds: Vec<_> = bodies.iter().flat_map(|body| raw_items(body, "holds")).collect();
    print_json(&with_items("holds", holds, rest)).await
}

fn past_holds(args: &HistoryArgs, LockHistory { name, holds, has_more, since, .. }: &LockHistory) -> String {
    let asked = args.since.map(|since| humantime::format_rfc3339_millis(since).to_string());
    let is_complete = asked.as_ref().is_some_and(|asked| asked >= since);
    let (since, screen) = (asked.as_ref().filter(|_| is_complete).unwrap_or(since), Screen::of_stdout());
    let since = if screen.is_some() { format!("{} ({})", in_seconds(since), ago(since)) } else { escaped(since) };
    if holds.is_empty() {
        let which = match (&args.name, name.as_str()) {
            (Some(_), _) => quoted(name),
            (None, "") => "any lock".to_owned(),
            (None, _) => format!("a lock whose name begins with {}", quoted(name)),
        };
        let earlier = if is_complete { "" } else { ". The node that answered knows nothing earlier" };
        return fitted(&format!("no hold of {which} has ended since {since}{earlier}"));
    }
    let rest = if *has_more {
        "There are older holds: raise --limit.".to_owned()
    } else {
        format!("The node that answered knows all holds that ended since {since}.")
    };
    let has_names = args.name.is_none();
    if let Some(screen) = screen {
        let table = if has_names { of_several_locks(screen, holds) } else { of_one_lock(screen, holds) };
        return format!("{table}\n{}", screen.wrap(&rest));
    }
    let holder = if has_names { "lock and holder" } else { "holder" };
    let headings = ["granted", "held for", "end", "fence", holder].map(str::to_owned);
    let width = holds.iter().map(|hold| escaped(&hold.name).chars().count()).max().filter(|_| has_names);
    let rows: Vec<_> = std::iter::once(headings).chain(holds.iter().map(|hold| row(hold, width))).collect();
    format!("{}\n{rest}", table(&rows))
}

fn of_one_lock(screen: Screen, holds: &[PastHold]) -> String {
    listing(screen, COLUMNS, &holds.iter().map(cells).collect::<Vec<_>>())
}

fn of_several_locks(screen: Screen, holds: &[PastHold]) -> String {
    let [ended, end, held_for, waited, holder, reason, fence, details] = COLUMNS;
    let rows = holds.iter().map(|hold| {
        let [ended, end, held_for, waited, holder, reason, fence, details] = cells(hold);
        [Cell::name(&hold.name), ended, end, held_for, waited, holder, reason, fence, details]
    });
    let columns = [Column::essential("lock"), ended, end, held_for, waited, holder, reason, fence, details];
    listing(screen, columns, &rows.collect::<Vec<_>>())
}

/// The cells for [`COLUMNS`].
fn cells(hold: &PastHold) -> [Cell; 8] {
    let has_failed = hold.result.as_deref().is_some_and(|result| result != "done");
    let tone =
        if has_failed || matches!(hold.why.as_str(), "expired" | "broken") { Tone::Trouble } else { Tone::Plain };
    let by = hold.broken_by.as_ref().map_or_default(|key| format!(" by {}", escaped(key)));
    let mut details = labels::details(hold.owner.as_deref(), hold.key.as_deref(), &labels::for_people(&hold.metadata));
    details.extend(hold.holder_is_dead.then(|| "freed at once".to_owned()));
    details.extend(hold.period.as_deref().map(|period| format!("period {}", in_seconds(period))));
    [
        ago(&hold.ended_at).into(),
        Cell::new(tone, end(hold)),
        in_words(hold.held_ms).into(),
        waited(hold).unwrap_or_default().into(),
        labels::with_script(hold.owner.as_deref(), &hold.metadata).into(),
        (hold.reason.as_deref().map_or_default(quoted) + &by).into(),
        hold.fence.0.to_string().into(),
        details.join(", ").into(),
    ]
}

/// How a hold ended. A run that was released is described by its result. One that expired or was broken keeps that word.
fn end(hold: &PastHold) -> String {
    let result = hold.result.as_deref().filter(|_| hold.why == "released");
    result.map_or_else(|| end_reason(&hold.why), |result| result_text(result, hold.exit_code))
}

fn waited(hold: &PastHold) -> Option<String> {
    (hold.waited_ms > 0).then(|| in_words(hold.waited_ms))
}

/// With `name_width`, the last cell begins with the lock's name.
fn row(hold: &PastHold, name_width: Option<usize>) -> [String; 5] {
    let name = name_width.map_or_default(|width| format!("{:width$}  ", escaped(&hold.name)));
    let who = labels::in_full(hold.owner.as_deref(), hold.key.as_deref(), &hold.metadata);
    // Scripts expect `released` for a hold without a schedule, so its result is a note.
    let noted_result = hold.result.as_deref().filter(|_| hold.period.is_none());
    let end = if noted_result.is_some() { end_reason(&hold.why) } else { end(hold) };
    let notes = [
        hold.period.as_ref().map(|period| format!("; period: {}", escaped(period))),
        hold.broken_by.as_ref().map(|key| format!("; broken by: {}", escaped(key))),
        hold.reason.as_ref().map(|reason| format!("; reason: {}", quoted(reason))),
        waited(hold).map(|waited| format!("; waited: {waited}")),
        noted_result.map(|result| format!("; result: {}", result_text(result, hold.exit_code))),
    ];
    let last = name + &who + &notes.into_iter().flatten().collect::<String>();
    [escaped(&hold.acquired_at), in_words(hold.held_ms), end, hold.fence.0.to_string(), last]
}
