//! Chains of blockers and deadlocks, in words. Each description is a heading and its indented lines.
//!
//! A guess is worded as one, and has no command to paste.

use std::cmp::Reverse;
use std::path::Path;

use lockstead_client::api::Blocker;
use lockstead_core::units::in_words;

use super::labels;
use crate::output::{Screen, Tone, escaped, logging, quoted, say, shell_word};

/// A node cuts a chain off after this many links.
const LINKS_MAX: usize = 32;
const HIDDEN: &str = "a lock that your key may not read";
const WHY_A_GUESS: &str = "another thread or container may be the one that waits";

/// A description of a chain or of a cycle.
pub(crate) struct Account {
    tone: Tone,
    heading: String,
    lines: Vec<String>,
    /// A command to paste, which is never wrapped.
    command: Option<String>,
}

/// The cycles that these chains begin with, each once. Every lock of a cycle has it, rotated and perhaps cut short.
pub(crate) fn cycles<'a>(chains: impl Iterator<Item = &'a [Blocker]>) -> Vec<&'a [Blocker]> {
    let mut all: Vec<_> = chains.filter(|chain| is_cycle(chain)).collect();
    all.sort_by_key(|chain| Reverse((chain[0].certain, chain.len())));
    let mut cycles: Vec<&[Blocker]> = Vec::new();
    let is_same = |a: &Blocker, b: &Blocker| {
        a.fence == b.fence && a.name.is_some() && (&a.name, &a.owner, &a.metadata) == (&b.name, &b.owner, &b.metadata)
    };
    for chain in all {
        if !cycles.iter().copied().flatten().any(|known| chain.iter().any(|link| is_same(known, link))) {
            cycles.push(chain);
        }
    }
    cycles
}

/// Whether the waiter of a chain is itself part of a possible deadlock.
pub(crate) fn is_cycle(chain: &[Blocker]) -> bool {
    chain.first().is_some_and(|link| link.possible_deadlock)
}

/// As in `backup.sh on web-3`.
pub(crate) fn blocker_in_short(link: &Blocker) -> String {
    match link.state.as_deref() {
        _ if link.name.is_none() => HIDDEN.to_owned(),
        Some("kept") => "a keep".to_owned(),
        Some(_) => "a cooldown".to_owned(),
        None => labels::with_script(link.owner.as_deref(), &link.metadata),
    }
}

impl Account {
    /// Names each program of a cycle, with what it holds and waits for, and says what to do.
    pub(crate) fn of_cycle(cycle: &[Blocker]) -> Self {
        let is_whole = cycle.len() < LINKS_MAX;
        let is_certain = cycle.iter().all(|link| link.certain);
        let verb = if is_certain { "has" } else { "may have" };
        let line = |(at, link): (usize, &Blocker)| {
            let (who, name) = (process(link), quoted(link.name.as_deref()?));
            let has = if link.fence.is_some() { "holds" } else { "is ahead in the queue of" };
            let next = cycle.get(at + 1).or(cycle.first().filter(|_| is_whole));
            let wait = |next: &Blocker| format!("{verb} waited {} for {}", in_words(next.waiting_ms), lock(next));
            Some(format!("{who} {has} {name} and {}", next.map_or_else(|| format!("{verb} waited too"), wait)))
        };
        let mut lines: Vec<_> = cycle.iter().enumerate().filter_map(line).collect();
        if !is_certain {
            lines.push(format!("This is a guess: {WHY_A_GUESS}. Check these programs before you stop one."));
            let heading = "This is a possible deadlock, in which programs seem to wait for each other:".to_owned();
            return Self { tone: Tone::Warning, heading, lines, command: None };
        }
        let command = cycle.iter().find_map(break_command);
        let or_break = if command.is_some() { ", or break its lock:" } else { "." };
        let (how, whom) = match cycle {
            [_] => ("a program waits for itself", "this program"),
            _ => ("holders wait for each other", "one of these programs"),
        };
        lines.push(format!("To end it before a wait times out, stop {whom}{or_break}"));
        Self { tone: Tone::Trouble, heading: format!("This is a deadlock, in which {how}:"), lines, command }
    }

    /// Follows the chain of the lock `name` to its end, or into a cycle that was named before.
    pub(crate) fn of_chain(name: &str, chain: &[Blocker]) -> Self {
        let mut lines = Vec::new();
        for (at, link) in chain.iter().enumerate() {
            if link.possible_deadlock {
                lines.push(format!("that one {} in the cycle above", if link.certain { "waits" } else { "may wait" }));
                break;
            }
            let subject = match at {
                0 => "a request has",
                _ if link.certain => "that one has",
                _ => "that one may have",
            };
            lines.push(format!(
                "{subject} waited {} for {}{}",
                in_words(link.waiting_ms),
                lock(link),
                blocked_by(link)
            ));
            if let Some(paused) = &link.waits_for_paused {
                lines.push(format!("that one waits for {}, which is paused", quoted(paused)));
            } else if at + 1 == LINKS_MAX {
                lines.push("the chain may go on".to_owned());
            }
        }
        if chain.iter().skip(1).any(|link| !link.certain) {
            lines.push(format!("The lines with \"may\" are a guess: {WHY_A_GUESS}."));
        }
        Self { tone: Tone::Plain, heading: format!("What blocks {}:", quoted(name)), lines, command: None }
    }

    pub(crate) fn for_a_terminal(&self, screen: Screen) -> String {
        let lines = self.lines.iter().map(|line| screen.wrap(&format!("  {line}")));
        let command = self.command.iter().map(|command| format!("    {command}"));
        let heading = screen.paint(self.tone, &screen.wrap(&self.heading));
        [heading].into_iter().chain(lines).chain(command).collect::<Vec<_>>().join("\n")
    }

    /// Writes it to stderr, because scripts parse each line of stdout on a pipe.
    pub(crate) fn say(&self) {
        say(&self.heading);
        self.lines.iter().chain(&self.command).for_each(|line| say(&format!("  {line}")));
        logging::STDERR.flush();
    }
}

/// The end of a link's line.
fn blocked_by(link: &Blocker) -> String {
    let who = process(link);
    match (link.state.as_deref(), link.held_ms) {
        _ if link.name.is_none() => String::new(),
        (Some("kept"), _) => format!(", which is kept because {who} has done its work"),
        (Some(state), _) => format!(", which is in its cooldown: {} while held by {who}", escaped(state)),
        (None, Some(held_ms)) => format!(", held by {who} for {}", in_words(held_ms)),
        (None, None) => format!(", behind an earlier request by {who}"),
    }
}

fn process(link: &Blocker) -> String {
    labels::process(link.owner.as_deref(), &link.metadata)
}

fn lock(link: &Blocker) -> String {
    link.name.as_deref().map_or_else(|| HIDDEN.to_owned(), quoted)
}

/// The command that breaks the hold of a link; `None` if it has none, or its name can't be pasted.
fn break_command(link: &Blocker) -> Option<String> {
    let (name, fence) = (link.name.as_deref().filter(|name| escaped(name) == *name)?, link.fence?.0);
    let dashes = if name.starts_with('-') { "-- " } else { "" };
    Some(format!("lockstead break --fence {fence} --reason deadlock {dashes}{}", shell_word(Path::new(name))))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// A link whose lock is held by the program of the same name.
    fn link(name: Option<&str>, fence: Option<u64>, is_in_cycle: bool) -> Blocker {
        let labels = name.map_or(json!({}), |name| json!({"program": name, "host": "h", "pid": "7"}));
        let link = json!({
            "name": name, "waiting_ms": 9_000, "fence": fence, "held_ms": fence.map(|_| 60_000), "owner": null,
            "metadata": labels, "possible_deadlock": is_in_cycle, "certain": true,
        });
        serde_json::from_value(link).unwrap()
    }

    #[test]
    fn a_cycle_is_named_once_with_each_program_and_a_way_out() {
        let [a, b] = [("a\x1b", 1), ("-b; c", 2)].map(|(name, fence)| link(Some(name), Some(fence), true));
        let chains = [vec![a.clone(), b.clone()], vec![b, a.clone()], vec![link(Some("z"), Some(3), false), a]];
        let [cycle] = cycles(chains.iter().map(Vec::as_slice))[..] else { panic!("not one cycle") };
        let Account { lines, command, .. } = Account::of_cycle(cycle);
        assert_eq!(lines[0], r#"a\u{1b} on h (pid 7) holds "a\u{1b}" and has waited 9 s for "-b; c""#);
        assert_eq!(lines[1], r#"-b; c on h (pid 7) holds "-b; c" and has waited 9 s for "a\u{1b}""#);
        assert_eq!(command.unwrap(), "lockstead break --fence 2 --reason deadlock -- '-b; c'");
        assert_eq!(Account::of_chain("z", &chains[2]).lines[1], "that one waits in the cycle above");
    }

    #[test]
    fn a_guess_says_so_and_has_no_command() {
        let guessed = |is_in_cycle| {
            let mut chain = [link(Some("a"), Some(1), is_in_cycle), link(Some("b"), Some(2), is_in_cycle)];
            chain[1].certain = false;
            chain
        };
        let Account { heading, lines, command, .. } = Account::of_cycle(&guessed(true));
        assert!(heading.contains("possible") && lines[2].starts_with("This is a guess") && command.is_none());
        let lines = Account::of_chain("a", &guessed(false)).lines;
        assert!(lines[1].starts_with("that one may have waited") && lines[2].contains("a guess"), "{lines:?}");
    }

    #[test]
    fn a_chain_shows_no_running_holder_where_there_is_none() {
        let end = |state: Option<&str>, paused: Option<&str>| {
            let mut last = link(Some("a"), Some(1), false);
            last.state = state.map(str::to_owned);
            last.waits_for_paused = paused.map(str::to_owned);
            Account::of_chain("a", &[last]).lines.pop().unwrap()
        };
        assert!(end(Some("kept"), None).ends_with("which is kept because a on h (pid 7) has done its work"));
        assert!(end(Some("broken"), None).ends_with("in its cooldown: broken while held by a on h (pid 7)"));
        assert_eq!(end(None, Some("db")), r#"that one waits for "db", which is paused"#);
    }

    #[test]
    fn a_chain_ends_where_the_scope_of_the_key_does() {
        let [a, b] = [("a", 1), ("b", 2)].map(|(name, fence)| link(Some(name), Some(fence), true));
        let chains = [vec![b.clone(), link(None, None, true)], vec![a, b, link(None, None, true)]];
        let [cycle] = cycles(chains.iter().map(Vec::as_slice))[..] else { panic!("not one cycle") };
        let lines = Account::of_cycle(cycle).lines;
        assert!(lines.len() == 3 && lines[1].ends_with(HIDDEN), "{lines:?}");
        let chain = [link(Some("a"), None, false), link(Some("b"), Some(2), false), link(None, None, false)];
        let expected = [
            r#"a request has waited 9 s for "a", behind an earlier request by a on h (pid 7)"#,
            r#"that one has waited 9 s for "b", held by b on h (pid 7) for 1 min"#,
            "that one has waited 9 s for a lock that your key may not read",
        ];
        assert_eq!(Account::of_chain("a", &chain).lines, expected);
    }
}
