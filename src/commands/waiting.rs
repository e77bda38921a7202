//! `lockstead waiting`: the locks that have waiters.

use clap::Args;
use lockstead_client::api::WaitingAnswer;
use lockstead_core::units::in_words;

use crate::options::{ApiArgs, client};
use crate::output::{Exit, Failure, escaped, table};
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
        let text = if args.api.json { reply.body.to_vec() } else { waits(&reply.outcome).into_bytes() };
        print(&text).await.map(|()| Exit::Done)
    })
}

fn waits(answer: &WaitingAnswer) -> String {
    if answer.waiting == 0 {
        return "nobody waits".to_owned();
    }
    let headings = ["waiting", "longest", "lock"].map(str::to_owned);
    let rows =
        answer.locks.iter().map(|lock| [lock.waiting.to_string(), in_words(lock.longest_wait_ms), escaped(&lock.name)]);
    let hidden = answer.locks_waited_for.saturating_sub(answer.locks.len() as u64);
    let more = if hidden > 0 { format!("\nand {hidden} more") } else { String::new() };
    table(&std::iter::once(headings).chain(rows).collect::<Vec<_>>()) + &more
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
        assert_eq!(waits(&waiting()), expected);
        assert_eq!(waits(&WaitingAnswer::default()), "nobody waits");
    }
}
