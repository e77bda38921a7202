//! `lockstead renew` and `lockstead release`: what takes the token of a hold.

use std::io::{IsTerminal, Read};

use lockstead_client::api::Secret;
use lockstead_client::{Claim, ReleaseOutcome, Renew, RenewOutcome};

use crate::calls::{ask, block_on, client, print};
use crate::command_line::args::{ReleaseArgs, RenewArgs};
use crate::output::exit::{Exit, Failure, say};
use crate::output::text::{length, length_ms, quoted};

const VARIABLE: &str = "LOCKSTEAD_TOKEN";
const STDIN_BYTES_MAX: u64 = 4_096;

/// Prolongs a hold.
pub(crate) fn run(args: RenewArgs) -> Result<Exit, Failure> {
    let RenewArgs { name, token, owner, ttl, reach } = args;
    let claim = match owner {
        Some(owner) => Claim::Owner(owner),
        None => Claim::Token(find_token(token)?),
    };
    let request = Renew { name, claim, ttl, done: false };
    block_on(async move {
        let reply = ask(&reach, client(&reach.nodes)?.renew(&request)).await?;
        let exit = report(&request.name, &reply.outcome);
        if reach.json {
            print(&reply.body).await?;
        }
        Ok(exit)
    })
}

fn report(name: &str, outcome: &RenewOutcome) -> Exit {
    let name = quoted(name);
    let RenewOutcome::Renewed(renewed) = outcome else {
        say(&format!("{name} is not held with this token or owner"));
        return Exit::Lost;
    };
    let (fence, ttl, valid_for) = (renewed.answer.fence.0, length_ms(renewed.answer.ttl_ms), renewed.valid_for());
    say(&format!("renewed {name}: fence {fence}, ttl {ttl}, valid for {}", length(valid_for)));
    if valid_for.is_zero() { Exit::Lost } else { Exit::Done }
}

/// Ends a hold.
pub(crate) fn release(args: ReleaseArgs) -> Result<Exit, Failure> {
    let ReleaseArgs { name, token, reach } = args;
    let token = find_token(token)?;
    block_on(async move {
        let reply = ask(&reach, client(&reach.nodes)?.release(&name, token)).await?;
        let (said, exit) = match reply.outcome {
            ReleaseOutcome::Released => (format!("released {}", quoted(&name)), Exit::Done),
            ReleaseOutcome::NotHolder => (format!("{} is not held with this token", quoted(&name)), Exit::Lost),
        };
        say(&said);
        if reach.json {
            print(&reply.body).await?;
        }
        Ok(exit)
    })
}

/// The token given by `--token`, else by `LOCKSTEAD_TOKEN`, else on stdin.
fn find_token(flag: Option<String>) -> Result<Secret, Failure> {
    match flag.or_else(|| std::env::var(VARIABLE).ok()) {
        Some(token) if token.is_empty() => Err(no_token("it is empty: the acquire was probably refused")),
        Some(token) => Ok(token.into()),
        None if std::io::stdin().is_terminal() => Err(no_token("stdin is a terminal")),
        None => from_reader(std::io::stdin().lock()),
    }
}

fn from_reader(reader: impl Read) -> Result<Secret, Failure> {
    let mut text = String::new();
    reader.take(STDIN_BYTES_MAX).read_to_string(&mut text).map_err(|error| no_token(&error.to_string()))?;
    let token = text.strip_suffix('\n').map_or(text.as_str(), |line| line.strip_suffix('\r').unwrap_or(line));
    if token.is_empty() { Err(no_token("stdin is empty")) } else { Ok(token.into()) }
}

fn no_token(why: &str) -> Failure {
    Failure::usage(format!("no token: give --token, {VARIABLE}, or the token on stdin ({why})"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_end_is_no_part_of_a_token_on_stdin() {
        for text in ["abc", "abc\n", "abc\r\n"] {
            assert_eq!(from_reader(text.as_bytes()).unwrap().as_str(), "abc");
        }
        assert_eq!(from_reader(&b"abc \n\n"[..]).unwrap().as_str(), "abc \n");
    }

    #[test]
    fn an_empty_stdin_is_a_mistake_of_usage() {
        for text in ["", "\n"] {
            assert_eq!(from_reader(text.as_bytes()).unwrap_err().exit.code(), 2);
        }
    }
}
