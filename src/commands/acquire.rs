//! `lockstead acquire`.

use std::time::Duration;

use clap::{Args, ValueEnum};
use lockstead_client::api::Holder;
use lockstead_client::{
    Acquire, AcquireOutcome, AcquireTerms, CallError, Client, Granted, InTheWay, NotAcquired, Reply, Wait,
};
use lockstead_core::HoldOff;
use tokio::time::sleep;

use crate::calls::{Nodes, Reach, block_on, client, print, print_refusal, signal};
use crate::holders::{labels, sharing};
use crate::options::duration;
use crate::options::terms::TermsArgs;
use crate::output::exit::{Exit, Failure, say};
use crate::output::stdout;
use crate::output::text::{length, length_ms, quoted};

const GIVE_BACK: Duration = Duration::from_secs(2);

#[derive(Args, Clone, Debug)]
pub(crate) struct AcquireArgs {
    /// The lock: 1 to 1024 bytes. After `--` it may begin with dashes.
    pub(crate) name: String,
    /// How long the lock lasts without a renewal, as in 500ms, 30s or '1m 30s' [default: 30s].
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_ttl, allow_hyphen_values = true)]
    pub(crate) ttl: Option<Duration>,
    /// How long to wait if somebody else holds the lock: a time such as 10s, or `forever`.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_wait, default_value = "0")]
    pub(crate) wait: Wait,
    /// If the lock expires or is broken, keep it taken for this much longer, up to 1m. A release frees it at once.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_delay, default_value = "0")]
    pub(crate) delay: Duration,
    /// If this owner holds the lock already on the same terms, renew it, replace its labels and get the same token. Don't use this as a
    /// label: two jobs with the same owner both get the lock.
    #[arg(long)]
    pub(crate) owner: Option<String>,
    /// Tell others who holds the lock and why, as in --label why=report. Host, user, process and program are added.
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = labels::parser())]
    pub(crate) labels: Vec<(String, String)>,
    /// Repeat an acquire with the same id, and you get the same lock and token. 16 to 128 bytes. Keep it secret.
    #[arg(long, value_name = "ID")]
    pub(crate) request_id: Option<String>,
    /// What to print. With `fence` you don't get the token, so you can't release the lock: it stays taken until its TTL runs
    /// out.
    #[arg(long, value_enum, default_value_t = Print::Token)]
    pub(crate) print: Print,
    /// The first release's spelling of `--print json`.
    #[arg(long, hide = true, conflicts_with = "print")]
    json: bool,
    #[command(flatten)]
    terms: TermsArgs,
    #[command(flatten)]
    pub(crate) nodes: Nodes,
}

/// What of a grant is printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Print {
    /// The secret that renews and releases the lock.
    Token,
    /// The number to send with every write.
    Fence,
    /// The server's JSON answer unchanged, also when it is an error.
    Json,
}

/// Takes a lock and prints its token, or what else was asked for, alone on stdout.
pub(crate) fn run(args: AcquireArgs) -> Result<Exit, Failure> {
    args.terms.check(&args.name)?;
    // With these the same command brings the token again.
    if args.owner.is_none() && args.request_id.is_none() {
        stdout::must_take_a_token()?;
    }
    block_on(acquire(args))
}

async fn acquire(args: AcquireArgs) -> Result<Exit, Failure> {
    let AcquireArgs { name, ttl, wait, delay, owner, labels, request_id, print: wanted, json, terms, nodes } = args;
    let (given_terms, terms) = (terms.clone(), AcquireTerms::from(terms));
    let wanted = if json { Print::Json } else { wanted };
    let reach = Reach { nodes, json: wanted == Print::Json };
    let request = Acquire {
        name,
        ttl,
        wait,
        owner,
        request_id,
        delay,
        metadata: labels::of_the_caller(labels),
        ..Acquire::default()
    };
    let client = client(&reach.nodes)?;
    let reply =
        unless_signal(&client, &request, &terms).await?.map_err(|error| with_way_out(print_refusal(error, &reach)))?;
    match reply.granted(&request) {
        Ok(granted) => {
            let text = match wanted {
                Print::Token => granted.answer.token.to_string().into(),
                Print::Fence => granted.fence().to_string().into(),
                Print::Json => reply.body.clone(),
            };
            let Err(unprinted) = print(&text).await else { return Ok(report(granted, &terms.also)) };
            let what_now = without_token(&request, granted, &reach.nodes).await;
            Err(Failure { message: format!("{}; {what_now}", unprinted.message), ..unprinted })
        }
        Err(refused) => {
            if reach.json {
                print(&reply.body).await?;
            }
            say(&refused_line(&request.name, &given_terms, &refused));
            Ok(match refused {
                NotAcquired::Held(InTheWay { hold_off_ms: 0, .. }) => Exit::Busy,
                _ => Exit::Refused,
            })
        }
    }
}

/// Acquires, unless a signal comes first. A grant that crosses the signal is released before the process ends.
async fn unless_signal(
    client: &Client,
    request: &Acquire,
    terms: &AcquireTerms,
) -> Result<Result<Reply<AcquireOutcome>, CallError>, Failure> {
    let too_late = async {
        signal().await;
        sleep(GIVE_BACK).await;
    };
    let answer = tokio::select! {
        biased;
        answer = client.acquire_with_unless(request, terms, async { drop(signal().await) }) => answer.transpose(),
        () = too_late => None,
    };
    match answer {
        Some(answer) => Ok(answer),
        None => Err(signal().await),
    }
}

/// What became unknown can be found out: the same request id brings the grant, if there is one.
fn with_way_out(error: CallError) -> Failure {
    let CallError::OutcomeUnknown { request_id: Some(request_id), .. } = &error else { return error.into() };
    let way_out = format!("the same command with --request-id {request_id} brings the grant, if there is one");
    Failure::new(Exit::Unavailable, format!("{error}; {way_out}"))
}

fn report(granted: &Granted, also: &[String]) -> Exit {
    // An answer that took longer than the hold is of no use to anybody.
    if granted.valid_for().is_zero() {
        say(&format!("{} was granted, and its TTL ended before the token was printed", quoted(&granted.answer.name)));
        return Exit::Lost;
    }
    say(&granted_line(granted, also));
    Exit::Done
}

/// Nobody got the token. A lock that nobody else can know of is released; another may be in use already.
async fn without_token(request: &Acquire, granted: &Granted, nodes: &Nodes) -> String {
    let name = quoted(&request.name);
    if request.owner.is_some() || request.request_id.is_some() {
        return format!("{name} is held; run the same command again to get its token");
    }
    let Ok(client) = client(&Nodes { timeout: GIVE_BACK, ..nodes.clone() }) else { return format!("{name} is held") };
    match client.release(&request.name, granted.token()).await {
        Ok(_) => format!("{name} was released again"),
        Err(error) => format!("{name} could not be released and is held until its TTL ends: {error}"),
    }
}

fn granted_line(granted: &Granted, also: &[String]) -> String {
    let answer = &granted.answer;
    let verb = if answer.renewed { "renewed" } else { "granted" };
    let (ttl, valid_for) = (length_ms(answer.ttl_ms), length(granted.valid_for()));
    let others = sharing::together_with(&answer.name, also);
    format!("{verb} {}{others}: fence {}, ttl {ttl}, valid for {valid_for}", quoted(&answer.name), answer.fence.0)
}

/// Why a lock was not granted.
pub(crate) fn refused_line(name: &str, terms: &TermsArgs, refused: &NotAcquired) -> String {
    match refused {
        NotAcquired::Held(lock @ InTheWay { hold_off_ms: 0, queue_len: 1.., held, .. })
            if held.holder_count > 0 && terms.has_room_beside(held) =>
        {
            let (name, summary) = (quoted(&lock.name), sharing::summary(held).unwrap_or_default());
            format!("{name} is not free: an earlier request waits for it; {summary}; {} waiting", lock.queue_len)
        }
        NotAcquired::Held(lock) => held_line(lock),
        other => format!("{} is refused: {other}", quoted(name)),
    }
}

/// Who is in the way.
fn held_line(InTheWay { name, held, queue_len, hold_off_ms, .. }: &InTheWay) -> String {
    if *hold_off_ms > 0 {
        return HoldOff::notice(*hold_off_ms);
    }
    let who = match (held.holders.first(), sharing::summary(held)) {
        (None, _) => "others wait for it".to_owned(),
        (Some(only), None) => holder_line(name, only),
        (Some(oldest), Some(summary)) => format!("{summary}; the oldest: {}", holder_line(name, oldest)),
    };
    format!("{} is not free: {who}; {queue_len} waiting", quoted(name))
}

fn holder_line(name: &str, Holder { body, terms, .. }: &Holder) -> String {
    let (fence, others) = (body.fence.0, sharing::together_with(name, &terms.names));
    if body.cooldown.is_some() {
        return format!("{}, fence {fence}{others}", labels::cooldown(body));
    }
    labels::done(body).unwrap_or_else(|| {
        let (who, left) = (labels::holder_since(body), length_ms(body.expires_in_ms));
        format!("held by {who}, fence {fence}{others}; it expires in {left} unless renewed")
    })
}

#[cfg(test)]
mod tests {
    use lockstead_client::Held;

    use super::*;

    fn line(name: &str, held: &Held) -> String {
        let reply = Reply { outcome: AcquireOutcome::Held(held.clone()), body: Vec::new().into() };
        refused_line(
            name,
            &TermsArgs::default(),
            &reply.granted(&Acquire { name: name.to_owned(), ..Acquire::default() }).unwrap_err(),
        )
    }

    #[test]
    fn a_refusal_says_who_is_in_the_way() {
        let holder = r#"{"fence":6,"owner":"o\u001b","mode":"exclusive","acquired_at":"2026-01-02T03:04:05.006Z","expires_in_ms":1500,"metadata":{}}"#;
        let held =
            Held { holders: vec![serde_json::from_str(holder).unwrap()], queue_len: 2, hold_off_ms: 0, is_done: false };
        assert_eq!(
            line("l\n", &held),
            r#""l\n" is not free: held by "o\u{1b}" since 2026-01-02T03:04:05.006Z, fence 6; it expires in 1s 500ms unless renewed; 2 waiting"#
        );
        let holder = r#"{"fence":6,"owner":null,"mode":"exclusive","acquired_at":"2026-01-02T03:04:05.006Z","expires_in_ms":71940000,"metadata":{"host":"web-3","program":"backup.sh"},"done":true}"#;
        let held =
            Held { holders: vec![serde_json::from_str(holder).unwrap()], queue_len: 0, hold_off_ms: 0, is_done: false };
        assert_eq!(
            line("l", &held),
            r#""l" is not free: done by backup.sh on web-3, started at 2026-01-02T03:04:05.006Z; free in 19 h 59 min; 0 waiting"#
        );
        let held = Held { holders: Vec::new(), queue_len: 1, hold_off_ms: 0, is_done: false };
        assert_eq!(line("l", &held), r#""l" is not free: others wait for it; 1 waiting"#);
        let held = Held { hold_off_ms: 86_399_000, ..held };
        assert_eq!(
            line("l", &held),
            "No locks are granted for another 23 h 59 min: the cluster was restored, and old holders may still be running. \
             If they are all dead, `lockstead status` shows how to end this."
        );
    }
}
