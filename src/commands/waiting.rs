//! `lockstead waiting`: the locks that have waiters.

use clap::Args;
use lockstead_client::api::{WaitedForBody, WaitingAnswer};
use lockstead_core::units::in_words;

use crate::options::{ApiArgs, client};
use crate::output::{Cell, Column, Exit, Failure, Screen, Tone, escaped, listing, table};
use crate::runtime::{ask, block_on, print};

#[derive(Args, Clone, Debug)]
pub(crate) struct WaitingArgs {
    #[command(flatten)]
    api: ApiArgs,
}

/// Shows who waits for what.
pub(crate) fn run(args: &WaitingArgs) -> Result<Exit, Failure> {
    block_on(async {
        let reply = ask(&args.api, client(&args.api.nodes)?.waiting()).await?;
        let text = if args.api.json { reply.body.to_vec() } else { waits(&reply.outcome, Screen::of_stdout()).into() };
        print(&text).await.map(|()| Exit::Done)
    })
}

fn waits(answer: &WaitingAnswer, screen: Option<Screen>) -> String {
    if answer.waiting == 0 {
        return "nobody waits".to_owned();
    }
    let hidden = answer.locks_waited_for.saturating_sub(answer.locks.len() as u64);
    let more = if hidden > 0 { format!("\nand {hidden} more") } else { String::new() };
    screen.map_or_else(|| for_a_pipe(&answer.locks), |screen| for_a_terminal(screen, &answer.locks)) + &more
}

fn for_a_pipe(locks: &[WaitedForBody]) -> String {
    let headings = ["waiting", "longest", "lock"].map(str::to_owned);
    let rows = locks.iter().map(|lock| [lock.waiting.to_string(), in_words(lock.longest_wait_ms), escaped(&lock.name)]);
    table(&std::iter::once(headings).chain(rows).collect::<Vec<_>>())
}

fn for_a_terminal(screen: Screen, locks: &[WaitedForBody]) -> String {
    let row = |lock: &WaitedForBody| {
        [
            Cell::name(&lock.name),
            lock.waiting.to_string().into(),
            Cell::new(Tone::Warning, in_words(lock.longest_wait_ms)),
        ]
    };
    listing(screen, ["lock", "waiting", "longest"].map(Column::essential), &locks.iter().map(row).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waiting() -> WaitingAnswer {
        let waiting = r#"{"waiting":20,"locks_waited_for":3,"longest_wait_ms":240000,"locks":[
            {"name":"jobs/nightly","waiting":19,"longest_wait_ms":240000},{"name":"b","waiting":1,"longest_wait_ms":900}]}"#;
        serde_json::from_str(waiting).unwrap()
    }

    #[test]
    fn waits_are_a_table_with_the_names_last() {
        let expected = "waiting  longest  lock\n19       4 min    jobs/nightly\n1        900 ms   b\nand 1 more";
        assert_eq!(waits(&waiting(), None), expected);
        assert_eq!(waits(&WaitingAnswer::default(), None), "nobody waits");
    }
}
