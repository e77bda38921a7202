//! `lockstead waiting`: the locks that have waiters, and who blocks whom.

use clap::Args;
use lockstead_client::api::{WaitedForBody, WaitingAnswer};
use lockstead_core::units::in_words;

use crate::holders::chains::{self, Account};
use crate::holders::notes::pause_line;
use crate::holders::queues::{count_in_words, is_urgent, tone};
use crate::options::{ApiArgs, client, say_filtered};
use crate::output::{Cell, Column, Exit, Failure, Reader, Screen, Tone, counted, escaped, listing, quoted, say, table};
use crate::runtime::{ask, block_on, print};

pub(crate) const AFTER_HELP: &str = "\
Deadlocks come first, then the longest waits, and last the locks whose waiters are all standbys. A standby only waits \
to take over, as in a leader election. If a holder is itself waiting for a lock, the output shows who blocks that \
holder, and so on. If stdout is a pipe, it gets only the table, and the explanations go to stderr.";

/// The most cycles that are spelled out, and the most chains.
const ACCOUNTS_MAX: usize = 10;
/// The top of an output with more lines has scrolled away on a small terminal.
const SCREEN_LINES: usize = 22;

#[derive(Args, Clone, Debug)]
pub(crate) struct WaitingArgs {
    #[command(flatten)]
    api: ApiArgs,
}

/// Shows who waits for what.
pub(crate) fn run(args: &WaitingArgs) -> Result<Exit, Failure> {
    block_on(async {
        let reply = ask(&args.api, client(&args.api.nodes)?.waiting()).await?;
        let queues = &reply.outcome;
        if queues.filtered {
            say_filtered();
        }
        match Screen::of_stdout() {
            _ if args.api.json => print(&reply.body).await?,
            _ if queues.waiting == 0 => print(b"nobody waits").await?,
            Some(screen) => print(for_a_terminal(screen, queues).as_bytes()).await?,
            None => print_for_a_pipe(queues).await?,
        }
        Ok(Exit::Done)
    })
}

async fn print_for_a_pipe(queues: &WaitingAnswer) -> Result<(), Failure> {
    let (cycles, chains, rest) = accounts(queues);
    cycles.iter().for_each(Account::say);
    print(for_a_pipe(queues).as_bytes()).await?;
    chains.iter().for_each(Account::say);
    pauses(queues, Reader::Script).for_each(|line| say(&line));
    if let Some(rest) = rest {
        say(&rest);
    }
    match queues.locks.iter().filter(|lock| !is_urgent(lock)).count() {
        0 => {}
        1 => say("the last lock has only standbys"),
        count => say(&format!("the last {count} locks have only standbys")),
    }
    Ok(())
}

/// The cycles, the chains that say more than the table does, and a line about those that are left out.
fn accounts(queues: &WaitingAnswer) -> (Vec<Account>, Vec<Account>, Option<String>) {
    let cycles = chains::cycles(queues.locks.iter().map(|lock| lock.chain.as_slice()));
    let goes_on =
        |lock: &WaitedForBody| lock.chain.len() > 1 || lock.chain.iter().any(|link| link.waits_for_paused.is_some());
    let is_long = |lock: &&WaitedForBody| goes_on(lock) && !chains::is_cycle(&lock.chain);
    let long: Vec<_> = queues.locks.iter().filter(is_long).collect();
    let cycle_count = usize::try_from(queues.possible_deadlocks).unwrap_or(0).max(cycles.len());
    let left_out =
        [(cycle_count - cycles.len().min(ACCOUNTS_MAX), "cycle"), (long.len().saturating_sub(ACCOUNTS_MAX), "chain")];
    let left_out: Vec<_> =
        left_out.iter().filter(|(count, _)| *count > 0).map(|(count, noun)| counted(*count, noun)).collect();
    (
        cycles.into_iter().take(ACCOUNTS_MAX).map(Account::of_cycle).collect(),
        long.iter().take(ACCOUNTS_MAX).map(|lock| Account::of_chain(&lock.name, &lock.chain)).collect(),
        (!left_out.is_empty())
            .then(|| format!("Not shown: {}. `lockstead get` shows that of a lock.", left_out.join(" and "))),
    )
}

/// A line for each of the first locks that are paused.
fn pauses(queues: &WaitingAnswer, reader: Reader) -> impl Iterator<Item = String> {
    let paused = queues.locks.iter().filter_map(|lock| Some((&lock.name, lock.paused.as_ref()?))).take(ACCOUNTS_MAX);
    paused.map(move |(name, pause)| format!("{} was {}", quoted(name), pause_line(pause, reader)))
}

fn unlisted(queues: &WaitingAnswer) -> String {
    let hidden = queues.locks_waited_for.saturating_sub(queues.locks.len() as u64);
    if hidden > 0 { format!("\nand {hidden} more") } else { String::new() }
}

fn for_a_pipe(queues: &WaitingAnswer) -> String {
    let headings = ["waiting", "longest", "lock"].map(str::to_owned);
    let row = |lock: &WaitedForBody| [lock.waiting.to_string(), in_words(lock.longest_wait_ms), escaped(&lock.name)];
    table(&std::iter::once(headings).chain(queues.locks.iter().map(row)).collect::<Vec<_>>()) + &unlisted(queues)
}

fn for_a_terminal(screen: Screen, queues: &WaitingAnswer) -> String {
    let [lock, waiting, longest] = ["lock", "queue", "longest"].map(Column::essential);
    let columns = [lock, waiting, longest, Column::optional("blocked by", 1).shortened_to(20)];
    let table = listing(screen, columns, &queues.locks.iter().map(cells).collect::<Vec<_>>()) + &unlisted(queues);
    let (cycles, chains, rest) = accounts(queues);
    let shown = |account: &Account| account.for_a_terminal(screen);
    let blocks = cycles.iter().map(shown).chain([table]).chain(chains.iter().map(shown));
    let blocks = blocks.chain(pauses(queues, Reader::Person).map(|line| screen.wrap(&line)));
    let text = blocks.chain(rest.map(|rest| screen.wrap(&rest))).collect::<Vec<_>>().join("\n\n");
    if cycles.is_empty() || text.lines().count() <= SCREEN_LINES {
        return text;
    }
    format!(
        "{text}\n\n{}",
        screen.paint(Tone::Trouble, &screen.wrap("Programs may be deadlocked: see the first lines."))
    )
}

fn cells(lock: &WaitedForBody) -> [Cell; 4] {
    let blocker = match lock.chain.first() {
        Some(link) if link.possible_deadlock && link.certain => Cell::new(Tone::Trouble, "a cycle"),
        Some(link) if link.possible_deadlock => Cell::new(Tone::Warning, "perhaps a cycle"),
        _ if lock.paused.is_some() => Cell::new(Tone::Warning, "a pause"),
        link => link.map_or_default(chains::blocker_in_short).into(),
    };
    let longest = Cell::new(tone(lock), in_words(lock.longest_wait_ms));
    [Cell::name(&lock.name), count_in_words(lock).into(), longest, blocker]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_are_a_table_with_the_names_last() {
        let waiting = r#"{"waiting":20,"standbys":0,"locks_waited_for":3,"longest_wait_ms":240000,"possible_deadlocks":0,
            "locks":[{"name":"jobs/nightly","waiting":19,"longest_wait_ms":240000,"standbys":0,"chain":[]},
            {"name":"b","waiting":1,"longest_wait_ms":900,"standbys":0,"chain":[]}]}"#;
        let expected = "waiting  longest  lock\n19       4 min    jobs/nightly\n1        900 ms   b\nand 1 more";
        assert_eq!(for_a_pipe(&serde_json::from_str(waiting).unwrap()), expected);
    }

    #[test]
    fn a_possible_deadlock_comes_first_and_once_and_standbys_are_marked() {
        let [a, b] = [("a", 1), ("b", 2)].map(|(name, fence)| {
            serde_json::json!({
                "name": name, "waiting_ms": 6_000, "fence": fence, "held_ms": 7_000, "owner": null,
                "metadata": {"host": "h", "pid": fence.to_string(), "program": "p"}, "possible_deadlock": true,
                "certain": false,
            })
        });
        let queues = serde_json::json!({
            "waiting": 4, "standbys": 2, "locks_waited_for": 3, "longest_wait_ms": 6_000, "possible_deadlocks": 1, "locks": [
            {"name": "a", "waiting": 1, "standbys": 0, "longest_wait_ms": 6_000, "chain": [a, b]},
            {"name": "b", "waiting": 1, "standbys": 0, "longest_wait_ms": 6_000, "chain": [b, a]},
            {"name": "leader", "waiting": 2, "standbys": 2, "longest_wait_ms": 60_000, "chain": []},
        ]});
        let shown = for_a_terminal(Screen { width: 80, has_colour: false }, &serde_json::from_value(queues).unwrap());
        assert!(shown.starts_with("This is a possible deadlock") && shown.matches("possible deadlock").count() == 1);
        assert!(shown.ends_with("b       1 waiting   6 s      perhaps a cycle\nleader  2 standbys  1 min"), "{shown}");
    }
}
