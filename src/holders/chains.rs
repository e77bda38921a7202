//! Chains of blockers and possible deadlocks, in words. Each description is a heading and its indented lines.

use std::cmp::Reverse;
use std::path::Path;

use lockstead_client::api::Blocker;
use lockstead_core::units::in_words;

use super::labels;
use crate::output::{Screen, Tone, escaped, logging, quoted, say, shell_word};

/// A node cuts a chain off after this many links.
const LINKS_MAX: usize = 32;
const HIDDEN: &str = "a lock that your key may not read";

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
    all.sort_by_key(|chain| Reverse(chain.len()));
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
    if link.name.is_none() { HIDDEN.to_owned() } else { labels::in_short(link.owner.as_deref(), &link.metadata) }
}

impl Account {
    /// Names each program of a cycle, with what it holds and waits for, and says what to do.
    pub(crate) fn of_cycle(cycle: &[Blocker]) -> Self {
        let is_whole = cycle.len() < LINKS_MAX;
        let line = |(at, link): (usize, &Blocker)| {
            let (who, name) = (process(link), quoted(link.name.as_deref()?));
            let has = if link.fence.is_some() { "holds" } else { "is ahead in the queue of" };
            let next = cycle.get(at + 1).or(cycle.first().filter(|_| is_whole));
            let wait = |next: &Blocker| format!("has waited {} for {}", in_words(next.waiting_ms), lock(next));
            Some(format!("{who} {has} {name} and {}", next.map_or_else(|| "waits too".to_owned(), wait)))
        };
        let mut lines: Vec<_> = cycle.iter().enumerate().filter_map(line).collect();
        let command = cycle.iter().find_map(break_command);
        let or_break = if command.is_some() { ", or break its lock:" } else { "." };
        lines.push(format!(
            "Threads of one process can look like this. If it lasts, stop one of these programs{or_break}"
        ));
        let heading = "This is a possible deadlock, in which programs wait for each other:".to_owned();
        Self { tone: Tone::Trouble, heading, lines, command }
    }

    /// Follows the chain of the lock `name` to the holder at its end, or into a cycle that was named before.
    pub(crate) fn of_chain(name: &str, chain: &[Blocker]) -> Self {
        let line = |(at, link): (usize, &Blocker)| {
            let subject = if at == 0 { "a request" } else { "that one" };
            let wait = format!("{subject} has waited {} for {}", in_words(link.waiting_ms), lock(link));
            match link.held_ms {
                _ if link.name.is_none() => wait,
                Some(held_ms) => format!("{wait}, held by {} for {}", process(link), in_words(held_ms)),
                None => format!("{wait}, behind an earlier request by {}", process(link)),
            }
        };
        let mut lines: Vec<_> = chain.iter().take_while(|link| !link.possible_deadlock).enumerate().map(line).collect();
        if lines.len() < chain.len() {
            lines.push("that one waits in the cycle above".to_owned());
        } else if chain.len() >= LINKS_MAX {
            lines.push("the chain may go on".to_owned());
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
            "metadata": labels, "possible_deadlock": is_in_cycle,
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
