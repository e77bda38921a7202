//! Which calls were disturbed by the run itself, so that neither a late answer nor a broken connection is held against
//! the service.

use std::collections::BTreeSet;

use crate::faults::{Kind, Struck};
use crate::history::{Answer, Call, Excuse, Lost};
use crate::observer::Unreachable;

/// A node that was started again serves after a moment; one that goes on has its connections to sort out.
const AFTERMATH_US: u64 = 1_500_000;

/// A node that was down explains what broke so shortly before that was seen, or after.
const AROUND_US: u64 = 3_000_000;

struct Window {
    node: u64,
    begin_us: u64,
    until_us: u64,
    excuse: Excuse,
}

/// Notes the excuses of calls.
pub(crate) fn excuse(calls: &mut [Call], struck: &[Struck]) {
    let windows: Vec<Window> = struck.iter().flat_map(|one| windows_of(one, struck)).collect();
    for call in calls {
        let end_us = call.ended_us().unwrap_or(u64::MAX);
        let then = windows.iter().filter(|window| window.begin_us <= end_us && call.sent_us <= window.until_us);
        let hit = then.filter(|window| window.node == call.node);
        // What ends a process weighs most.
        call.excuse = hit.map(|window| window.excuse).min_by_key(|excuse| *excuse as u8);
    }
}

/// On somebody else's cluster, nobody knows what was done to a node that could not be connected to. That excuses broken
/// answers of that node around that time, and nothing else.
pub(crate) fn excuse_the_unreachable(calls: &mut [Call], unreachable: &[Unreachable]) {
    let unreachable: BTreeSet<(u64, u64)> = unreachable.iter().map(|seen| (seen.node, seen.at_us)).collect();
    for call in calls.iter_mut().filter(|call| call.excuse.is_none() && is_broken(call)) {
        let end_us = call.ended_us().unwrap_or(u64::MAX);
        let (from_us, to_us) = (end_us.saturating_sub(AROUND_US), end_us.saturating_add(AROUND_US));
        if unreachable.range((call.node, from_us)..=(call.node, to_us)).next().is_some() {
            call.excuse = Some(Excuse::NodeKilled);
        }
    }
}

fn is_broken(call: &Call) -> bool {
    matches!(call.answer, Answer::Unknown { why: Lost::ConnectionLost { .. } | Lost::ServerError { .. } })
}

fn windows_of(struck: &Struck, all: &[Struck]) -> Vec<Window> {
    let by_process = match struck.planned.kind {
        Kind::StopLeader | Kind::StopFollower | Kind::LoseQuorum => Excuse::NodePaused,
        _ => Excuse::NodeKilled,
    };
    let until_us = struck.end_us + AFTERMATH_US;
    // A start makes a dozen syncs, and connections wait in the listener's backlog meanwhile.
    let slows_the_start = |other: &&Struck| {
        let is_of_disks = matches!(other.planned.kind, Kind::SlowSync | Kind::HangLeaderDisk);
        by_process == Excuse::NodeKilled && is_of_disks && other.begin_us <= until_us && struck.end_us <= other.end_us
    };
    let serves_us = all.iter().filter(slows_the_start).map(|disks| disks.end_us).fold(until_us, u64::max);
    let of = |begin_us, until_us, excuse| move |node: &u64| Window { node: *node, begin_us, until_us, excuse };
    let from_us = struck.processes_from_us.unwrap_or(struck.begin_us);
    let processes = struck.processes.iter().map(of(from_us, serves_us, by_process));
    processes.chain(struck.client_links.iter().map(of(struck.begin_us, until_us, Excuse::LinkFault))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::proxy::Deeds;
    use crate::faults::Planned;
    use crate::history::Op;

    fn struck(kind: Kind, processes: &[u64], client_links: &[u64]) -> Struck {
        Struck {
            planned: Planned { kind, begin_ms: 0, length_ms: 0, seed: 0 },
            target: String::new(),
            processes: processes.to_vec(),
            processes_from_us: None,
            client_links: client_links.to_vec(),
            new_leader: None,
            was_under_way: false,
            begin_us: 10_000_000,
            end_us: 11_000_000,
            hit_leader: true,
            processes_obeyed: true,
            deeds: Deeds::default(),
            trouble: None,
        }
    }

    fn excuse_of(node: u64, sent_us: u64, lost_us: u64, struck: &[Struck]) -> Option<Excuse> {
        let answer = Answer::Unknown { why: Lost::ConnectionLost { at_us: lost_us } };
        let (op, received_us, excuse) = (Op::Get, None, None);
        let mut calls =
            [Call { id: 1, client: 1, node, lock: "a".into(), op, sent_us, received_us, answer, shown: None, excuse }];
        super::excuse(&mut calls, struck);
        calls[0].excuse
    }

    #[test]
    fn only_calls_to_the_struck_node_at_the_time_are_excused() {
        let killed = [struck(Kind::KillLeader, &[1], &[])];
        assert_eq!(excuse_of(1, 9_000_000, 10_000_001, &killed), Some(Excuse::NodeKilled));
        assert_eq!(excuse_of(2, 9_000_000, 10_000_001, &killed), None);
        assert_eq!(excuse_of(1, 9_000_000, 9_900_000, &killed), None);
        assert_eq!(excuse_of(1, 13_000_000, 13_100_000, &killed), None);
    }

    #[test]
    fn a_node_that_starts_on_a_slow_disk_is_excused_for_longer() {
        let slow = Struck { end_us: 20_000_000, ..struck(Kind::SlowSync, &[], &[]) };
        let (killed, paused) = (struck(Kind::KillAll, &[1], &[]), struck(Kind::StopLeader, &[2], &[]));
        let all = [killed, paused, slow];
        assert_eq!(excuse_of(1, 14_000_000, 19_000_000, &all), Some(Excuse::NodeKilled));
        assert_eq!(excuse_of(2, 14_000_000, 19_000_000, &all), None);
        assert_eq!(excuse_of(1, 20_100_000, 26_000_000, &all), None);
    }

    #[test]
    fn a_removed_node_has_no_excuse_before_it_is_leaving() {
        let removed = [Struck { processes_from_us: Some(10_500_000), ..struck(Kind::RemoveNode, &[1], &[]) }];
        assert_eq!(excuse_of(1, 10_100_000, 10_200_000, &removed), None);
        assert_eq!(excuse_of(1, 10_100_000, 10_600_000, &removed), Some(Excuse::NodeKilled));
        assert_eq!(excuse_of(2, 10_100_000, 10_600_000, &removed), None);
    }

    #[test]
    fn only_what_broke_at_an_unreachable_node_around_that_time_is_excused_on_a_foreign_cluster() {
        let excused = |node, answer: Answer| {
            let (op, excuse, received_us) = (Op::Get, None, Some(10_000_000));
            let lock = "a".into();
            let mut calls =
                [Call { id: 1, client: 1, node, lock, op, sent_us: 0, received_us, answer, shown: None, excuse }];
            excuse_the_unreachable(&mut calls, &[Unreachable { node: 1, at_us: 12_000_000 }]);
            calls[0].excuse
        };
        let unknown = |why| Answer::Unknown { why };
        assert_eq!(excused(1, unknown(Lost::ServerError { status: 502 })), Some(Excuse::NodeKilled));
        assert_eq!(excused(2, unknown(Lost::ServerError { status: 502 })), None);
        assert_eq!(excused(1, Answer::NotHeld), None);
        let lost_us = |at_us| {
            let answer = unknown(Lost::ConnectionLost { at_us });
            let (op, lock) = (Op::Get, "a".into());
            let mut calls = [Call {
                id: 1,
                client: 1,
                node: 1,
                lock,
                op,
                sent_us: 0,
                received_us: None,
                answer,
                shown: None,
                excuse: None,
            }];
            excuse_the_unreachable(&mut calls, &[Unreachable { node: 1, at_us: 12_000_000 }]);
            calls[0].excuse
        };
        assert_eq!(lost_us(11_900_000), Some(Excuse::NodeKilled));
        assert_eq!([8_900_000, 15_100_000].map(lost_us), [None; 2]);
    }

    #[test]
    fn an_excuse_says_what_was_done() {
        let paused = struck(Kind::StopLeader, &[1], &[]);
        let cut = struck(Kind::ClientCut, &[], &[1]);
        assert_eq!(excuse_of(1, 10_500_000, 10_600_000, &[paused]), Some(Excuse::NodePaused));
        assert_eq!(excuse_of(1, 10_500_000, 10_600_000, std::slice::from_ref(&cut)), Some(Excuse::LinkFault));
        let both = [cut, struck(Kind::KillAll, &[1, 2], &[])];
        assert_eq!(excuse_of(1, 10_500_000, 10_600_000, &both), Some(Excuse::NodeKilled));
        assert_eq!(excuse_of(1, 10_500_000, 10_600_000, &[struck(Kind::CutLeader, &[], &[])]), None);
    }
}
