//! Scripts for the elector of node 1, among the voters 1 to 3, with the default timeouts.
//!
//! A line is `event`, or `event => actions`. Time passes only with `until MS`, which plays the driver's tasks, and shows
//! each action with its time. At first node 2 leads in term 1, and all logs end at entry 10.

mod scripts;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use lockstead_core::NodeId;

use super::{Elector, Input, NOBODY, OwnVote, Pace, RaftState, Turn};
use crate::cluster::view::tests::{TIMING, after, report, start, verdict};
use crate::cluster::view::{Now, PeerView, Report, Trouble};
use crate::transport::peer::{PeerVerdict, PriorityReport, RefusedWhy};
use crate::types::{Member, Membership, StoredMembership, Vote};

struct World {
    elector: Elector,
    view: PeerView,
    raft: RaftState,
    began: Now,
    now_ms: u64,
    pace_at_ms: u64,
    voted_at_ms: u64,
    random: u8,
    troubles: BTreeMap<NodeId, Trouble>,
    priorities: BTreeMap<NodeId, PriorityReport>,
    others_can_elect: bool,
}

/// Plays a script on a node that has the right to vote. Only the actions that begin with one of the `shown` words count.
#[track_caller]
fn check(shown: &str, script: &str) {
    check_from_start(shown, &format!("welcome 2\n asked 1\n conclude => Accepted\n {script}"));
}

#[track_caller]
fn check_from_start(shown: &str, script: &str) {
    let mut world = World::new();
    for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (event, expected) = line.split_once(" => ").unwrap_or((line, ""));
        let words: Vec<_> = event.split(' ').collect();
        assert_eq!(world.play(&words, shown), expected, "{line}");
    }
}

fn number(word: &str) -> u64 {
    word.parse().unwrap()
}

fn others() -> BTreeSet<NodeId> {
    [2, 3].into()
}

fn member(id: NodeId) -> Member {
    Member { peer: format!("peer:{id}"), api: format!("api:{id}"), ..Member::default() }
}

fn membership(sets: &[&str]) -> Arc<StoredMembership> {
    let sets = sets.iter().map(|set| set.split(',').map(number).collect()).collect();
    let members: BTreeMap<_, _> = (1..=3).map(|id| (id, member(id))).collect();
    Arc::new(StoredMembership::new(None, Membership::new(sets, members).unwrap()))
}

impl World {
    fn new() -> Self {
        let (view, began) = start();
        let raft = RaftState {
            me: 1,
            leads: false,
            leader: Some(2),
            vote: Vote::new_committed(1, 2),
            membership: membership(&["1,2,3"]),
            last_index: 10,
            sync_time: Duration::ZERO,
        };
        Self {
            elector: Elector::new(member(1), TIMING, began.instant),
            view,
            raft,
            began,
            now_ms: 0,
            pace_at_ms: 0,
            voted_at_ms: 0,
            random: 0,
            troubles: BTreeMap::new(),
            priorities: BTreeMap::new(),
            others_can_elect: true,
        }
    }

    fn now(&self) -> Now {
        after(self.began, self.now_ms)
    }

    fn decide<T>(&mut self, rule: impl FnOnce(&mut Elector, &Input<'_>) -> T) -> T {
        let input = Input { now: self.now(), view: &self.view, raft: self.raft.clone() };
        rule(&mut self.elector, &input)
    }

    fn play(&mut self, words: &[&str], shown: &str) -> String {
        match *words {
            ["until", ms] => self.run_until(number(ms), shown),
            ["pre-vote", index] => {
                let checked = self.decide(|elector, input| elector.check_pre_vote(input, number(index)));
                checked.err().unwrap_or_else(|| "granted".to_owned())
            }
            ["turn?"] => format!("{:?}", self.decide(|elector, input| elector.take_turn(input, input.raft.vote))),
            ["paused?", ms] => Elector::pauses_heartbeats(TIMING, Duration::from_millis(number(ms))).to_string(),
            ["ask?"] => self.decide(|elector, input| elector.right_to_vote.has_to_ask(input, &others())).to_string(),
            ["conclude"] => {
                let conclusion = self.elector.right_to_vote.conclude(&others());
                conclusion.stop.map_or_else(|| format!("{:?}", conclusion.right), |stop| format!("stop: {stop:?}"))
            }
            ["welcome", by] => self.take_verdict(by, PeerVerdict::Welcome(None)),
            ["moved", by] => self.take_verdict(by, PeerVerdict::Welcome(Some(&member(9)))),
            ["refused", by] => self.take_verdict(by, PeerVerdict::Refused(RefusedWhy::OldStart, "old")),
            ["removed", by] => self.take_verdict(by, PeerVerdict::Refused(RefusedWhy::Removed, "gone")),
            _ => {
                self.change(words);
                String::new()
            }
        }
    }

    fn change(&mut self, words: &[&str]) {
        let now = self.now().instant;
        let term = self.raft.vote.leader_id.term;
        match *words {
            ["leader", id] => self.set_vote(Vote::new_committed(term + 1, number(id))),
            ["vote", id] => self.set_vote(Vote::new(term + 1, number(id))),
            ["voters", ref sets @ ..] => self.raft.membership = membership(sets),
            ["log", index] => self.raft.last_index = number(index),
            ["call"] => self.view.note_leader_call(now),
            ["answer"] => self.view.note_answer_to_leader(now),
            ["applied", id, index] => self.view.note_applied_at_start(number(id), number(index)),
            ["round-trip", id, ms] => self.view.note_round_trip(number(id), Duration::from_millis(number(ms))),
            ["lost", ref ids @ ..] => {
                let answers = ids.iter().map(|id| (number(id), false)).collect();
                (0..2).for_each(|_| self.view.note_probes(&answers, now, now));
            }
            ["priority", id, priority, ref unwilling @ ..] => {
                let report = PriorityReport { priority: number(priority), is_willing: unwilling.is_empty() };
                self.priorities.insert(number(id), report);
            }
            ["random", byte] => self.random = byte.parse().unwrap(),
            ["bad-disk", id] => drop(self.troubles.insert(number(id), Trouble::Disk { waited_ms: 3_000 })),
            ["bad-link", id] => drop(self.troubles.insert(number(id), Trouble::CannotCall(String::new()))),
            ["healthy", id] => drop(self.troubles.remove(&number(id))),
            ["others-can-elect", can] => self.others_can_elect = can.parse().unwrap(),
            ["asked", welcomes] => self.elector.right_to_vote.note_asked(&others(), welcomes.parse().unwrap(), now),
            ["chosen"] => self.elector.preference.note_operators_choice(term),
            _ => panic!("unknown event: {words:?}"),
        }
    }

    fn take_verdict(&mut self, by: &str, verdict: PeerVerdict<'_>) -> String {
        let now = self.now().instant;
        let reaction = self.elector.right_to_vote.take_verdict(number(by), verdict, now);
        reaction.map_or_default(|reaction| format!("{reaction:?}"))
    }

    fn set_vote(&mut self, vote: Vote) {
        self.raft.vote = vote;
        self.raft.leader = vote.committed.then_some(vote.leader_id.voted_for);
        self.raft.leads = self.raft.leader == Some(1);
        self.voted_at_ms = self.now_ms;
        self.pace_at_ms = self.now_ms;
    }

    fn run_until(&mut self, end_ms: u64, shown: &str) -> String {
        let mut lines = Vec::new();
        while self.now_ms < end_ms {
            let mut actions = Vec::new();
            if self.now_ms.is_multiple_of(100) {
                self.check_health(&mut actions);
                self.prefer(&mut actions);
            }
            if self.now_ms >= self.pace_at_ms {
                self.pace_at_ms = self.now_ms + self.pace(&mut actions);
            }
            actions.retain(|action| shown.split(' ').any(|word| action.starts_with(word)));
            lines.extend(actions.iter().map(|action| format!("{action} @{}", self.now_ms)));
            self.now_ms += 10;
        }
        lines.join(", ")
    }

    /// Returns the pause until the next call, in milliseconds.
    fn pace(&mut self, actions: &mut Vec<String>) -> u64 {
        match self.decide(Elector::pace) {
            Pace::Heartbeat => {
                actions.push("heartbeat".to_owned());
                return 50;
            }
            Pace::Follow(time) => return time.as_millis().try_into().unwrap(),
            Pace::Elect => {}
        }
        let own = OwnVote { vote: self.raft.vote, age: Some(Duration::from_millis(self.now_ms - self.voted_at_ms)) };
        match self.decide(|elector, input| elector.take_turn(input, own.vote)) {
            Turn::EndLease => {
                let random = self.random;
                self.decide(|elector, input| elector.begin_turns(input, own, random));
                actions.push("end-lease".to_owned());
            }
            Turn::Campaign => actions.push("campaign".to_owned()),
            Turn::Wait => {}
        }
        actions.extend(self.decide(Elector::explain).map(|why| format!("explain: {why}")));
        10
    }

    fn check_health(&mut self, actions: &mut Vec<String>) {
        let now = self.now().instant;
        let verdict = verdict(self.raft.leader, self.troubles.clone());
        let Some(unanswered) = self.decide(|elector, input| elector.check_health(input, &verdict)) else { return };
        actions.push(format!("ask {unanswered:?}"));
        if !self.others_can_elect {
            actions.extend(self.elector.stay(now).then(|| "warn".to_owned()));
        } else if let Some(resignation) = self.decide(|elector, input| elector.resign(input, &verdict)) {
            self.set_vote(Vote::new(resignation.term + 1, NOBODY));
            self.elector.note_resigned(&resignation, now);
            actions.push("resign".to_owned());
        }
    }

    /// Every handover fails, so this node goes on leading.
    fn prefer(&mut self, actions: &mut Vec<String>) {
        for (id, priority) in &self.priorities {
            self.view.note_report(*id, Report { priority: Some(*priority), ..report(self.now()) });
        }
        if !self.decide(|elector, input| elector.preference.needs_review(input)) {
            return;
        }
        let verdict = verdict(self.raft.leader, self.troubles.clone());
        let review = self.decide(|elector, input| elector.preference.review(input, &verdict));
        actions.extend(review.begun.iter().map(|_| format!("probation {:?}", review.probation)));
        if let Some(successor) = review.successor
            && self.decide(|elector, input| elector.preference.confirm(input, &verdict, successor))
        {
            actions.push(format!("hand-over {}", successor.id));
        }
    }
}
