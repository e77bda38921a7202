//! How each kind is done, undone, and judged.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::action::{Action, Disturbance, action};
use super::members::{Change, Done, Operator};
use super::schedule::Planned;
use crate::clock::{as_us, ms, pause_until, secs, wait_for};
use crate::cluster::Cluster;
use crate::cluster::proxy::{Deeds, Mode, Proxy};
use crate::cluster::view::view_of;
use crate::dice::Dice;
use crate::observer::Observer;
use crate::workload::Endpoints;

/// A node that was asked to end and has not by then is killed.
const END_WITHIN: Duration = secs(15);
/// So late a fault still begins.
const LATE: Duration = secs(1);
/// A leader may just be chosen when a fault is to hit it.
const LEADER_WITHIN: Duration = ms(800);
/// By then, every node knows of a voter that is half broken.
const SHOWN_WITHIN: Duration = secs(8);
const VIEW_WITHIN: Duration = ms(200);

/// A fault that was done.
#[derive(Clone, Debug)]
pub struct Struck {
    /// As it was planned.
    pub planned: Planned,
    /// Whom it hit, for people.
    pub target: String,
    /// The nodes whose processes it hit.
    pub processes: Vec<u64>,
    /// When the first of them was hit, if that was later than its begin.
    pub processes_from_us: Option<u64>,
    /// The nodes whose links to clients it hit.
    pub client_links: Vec<u64>,
    /// Who was said to lead after a transfer.
    pub new_leader: Option<u64>,
    /// Whether a change of the members had been asked for and not been answered when the leader was killed in it.
    pub was_under_way: bool,
    /// When it began, in microseconds of the run.
    pub begin_us: u64,
    /// When it was undone.
    pub end_us: u64,
    /// Whether what it hit led when it began, for kinds that mean the leader.
    pub hit_leader: bool,
    /// Whether the processes it hit ended, stopped and went on as they should.
    pub processes_obeyed: bool,
    /// What the proxies that it set have done meanwhile.
    pub deeds: Deeds,
    /// What went wrong in doing it.
    pub trouble: Option<String>,
}

/// A fault that goes on.
struct Ongoing {
    struck: Struck,
    action: Action,
    /// The links that it disturbs, how, and what their proxies had done before.
    links: Vec<(Arc<Proxy>, Disturbance, Deeds)>,
}

/// Does faults to a cluster.
pub struct Striker<'a> {
    cluster: &'a mut Cluster,
    observer: &'a Observer,
    endpoints: &'a Endpoints,
    origin: Instant,
    ongoing: Vec<Ongoing>,
    done: Vec<Struck>,
    broken: Vec<String>,
}

impl<'a> Striker<'a> {
    /// One that counts moments from `origin`, and tells clients which nodes come and go. The nodes end with the thread
    /// that has it.
    pub fn new(cluster: &'a mut Cluster, observer: &'a Observer, endpoints: &'a Endpoints, origin: Instant) -> Self {
        let (ongoing, done, broken) = (Vec::new(), Vec::new(), Vec::new());
        Self { cluster, observer, endpoints, origin, ongoing, done, broken }
    }

    /// Does all that is planned, each at its time; afterwards everything that was done is undone. Also says what the
    /// product promises and did not keep, whatever clients saw.
    pub fn run(mut self, planned: &[Planned]) -> (Vec<Struck>, Vec<String>) {
        let mut coming = planned.iter().cloned().peekable();
        loop {
            let begin_ms = coming.peek().map_or(u64::MAX, |next| next.begin_ms);
            let ending = (0..self.ongoing.len()).min_by_key(|at| self.ongoing[*at].struck.planned.end_ms());
            match ending {
                Some(at) if self.ongoing[at].struck.planned.end_ms() <= begin_ms => {
                    pause_until(self.origin + ms(self.ongoing[at].struck.planned.end_ms()));
                    let ended = self.ongoing.swap_remove(at);
                    let struck = self.end(ended);
                    self.done.push(struck);
                }
                _ => {
                    let Some(next) = coming.next() else { return (self.done, self.broken) };
                    pause_until(self.origin + ms(next.begin_ms));
                    // What a change of the members has kept waiting for too long would come in a calm time.
                    if self.origin.elapsed() < ms(next.end_ms()) + LATE {
                        let begun = self.begin(next);
                        self.ongoing.push(begun);
                    }
                }
            }
        }
    }

    fn begin(&mut self, planned: Planned) -> Ongoing {
        let ids = self.cluster.ids();
        let leader = wait_for(LEADER_WITHIN, || self.observer.leader().filter(|leader| ids.contains(leader)));
        let (action, target) = action(planned.kind, planned.seed, leader, &ids);
        let links = self.links_of(&action);
        let mut struck = Struck {
            planned,
            target,
            processes: action.processes(),
            processes_from_us: None,
            client_links: action.client_links(),
            new_leader: None,
            was_under_way: false,
            begin_us: as_us(self.origin.elapsed()),
            end_us: 0,
            hit_leader: leader.is_some(),
            processes_obeyed: true,
            deeds: Deeds::default(),
            trouble: None,
        };
        for (link, how, _) in &links {
            disturb(link, *how);
        }
        let begun = match action {
            Action::Members(change) => self.change_members(change, &mut struck),
            _ if struck.planned.kind.leaves_majority() && !self.cluster.unfinished.is_empty() => {
                Err(io::Error::other("a change of members is unfinished, so the majority is not known"))
            }
            _ if struck.planned.kind.half_breaks() && ids.len() < 3 => {
                Err(io::Error::other("the others are no majority without the leader"))
            }
            _ => self.do_it(&action),
        };
        struck.note(begun);
        Ongoing { struck, action, links }
    }

    fn end(&mut self, mut ongoing: Ongoing) -> Struck {
        if ongoing.struck.planned.kind.half_breaks() && ongoing.struck.processes_obeyed {
            self.check_spares(&ongoing.struck);
        }
        // A disk that was never made to hang has nothing to undo.
        if ongoing.struck.trouble.is_none() || !matches!(ongoing.action, Action::Hang(_)) {
            let undone = self.undo(&ongoing.action);
            ongoing.struck.note(undone);
        }
        ongoing.mend(self.origin)
    }

    /// Notes each node that still counts the victim of this fault among the voters that may be lost.
    fn check_spares(&mut self, struck: &Struck) {
        // A fault that began late may not have shown yet.
        if self.origin.elapsed() < Duration::from_micros(struck.begin_us) + SHOWN_WITHIN {
            return;
        }
        for view in self.cluster.nodes().filter_map(|node| view_of(node.api_address, VIEW_WITHIN)) {
            let (voters, tolerated) = (view.voters.len() as u64, view.failures_tolerated);
            if tolerated > 0 && tolerated + 1 > (voters - 1) / 2 {
                let (node, kind, target) = (view.node, struck.planned.kind, &struck.target);
                self.broken
                    .push(format!("node {node} said that {tolerated} more can be lost, despite {kind} of {target}"));
            }
        }
    }

    /// What [`Ongoing::links`] is to be; the links of nodes that were removed meanwhile are gone.
    fn links_of(&self, action: &Action) -> Vec<(Arc<Proxy>, Disturbance, Deeds)> {
        let of = |link: &Arc<Proxy>, how: Disturbance| (Arc::clone(link), how, link.deeds());
        match action {
            Action::Peers(links) => {
                let links = links.iter().map(|(from, to, how)| (self.cluster.peer_link(*from, *to), *how));
                links.filter_map(|(link, how)| Some(of(link?, how))).collect()
            }
            Action::Client(id, how) => self.cluster.client_link(*id).map(|link| of(link, *how)).into_iter().collect(),
            _ => Vec::new(),
        }
    }

    fn do_it(&mut self, action: &Action) -> io::Result<bool> {
        match action {
            Action::Kill(ids) => {
                let killed = ids.iter().filter(|id| self.cluster.node_mut(**id).kill()).count();
                Ok(killed == ids.len())
            }
            Action::Restart(id) => {
                let was_killed = self.cluster.node_mut(*id).kill();
                self.cluster.start_node(*id)?;
                Ok(was_killed)
            }
            Action::Freeze(ids) => ids.iter().try_for_each(|id| self.cluster.node(*id).freeze()).map(|()| true),
            Action::Terminate(id) => self.cluster.node(*id).signal(Signal::TERM).map(|()| true),
            Action::Syncs(ids, delay) => {
                ids.iter().try_for_each(|id| self.cluster.disks()?.slow(*id, *delay)).map(|()| true)
            }
            Action::Hang(id) => self.cluster.disks()?.hang(*id).map(|()| true),
            Action::Logs(ids, how) => self.cluster.trouble_logs(ids, *how),
            Action::Peers(_) | Action::Client(..) | Action::Members(_) => Ok(true),
        }
    }

    fn change_members(&mut self, change: Change, struck: &mut Struck) -> io::Result<bool> {
        // It takes its time, and what disturbs links meanwhile must not last for longer than it should.
        let (ongoing, ended, origin) = (&mut self.ongoing, &mut self.done, self.origin);
        let mut meanwhile = || mend_due(ongoing, ended, origin);
        let mut operator = Operator {
            cluster: self.cluster,
            observer: self.observer,
            endpoints: self.endpoints,
            dice: Dice::new(struck.planned.seed, 4),
            meanwhile: &mut meanwhile,
            done: Done::default(),
        };
        let changed = operator.carry_out(change);
        let done = operator.done;
        struck.processes = done.hit;
        struck.processes_from_us = done.hit_from.map(|moment| as_us(moment.saturating_duration_since(self.origin)));
        struck.new_leader = done.new_leader;
        struck.was_under_way = done.was_under_way;
        struck.target = done.steps.join(", ");
        self.broken.extend(done.broken);
        changed.map(|()| true)
    }

    fn undo(&mut self, action: &Action) -> io::Result<bool> {
        match action {
            Action::Kill(ids) => ids.iter().try_for_each(|id| self.cluster.start_node(*id)).map(|()| true),
            Action::Restart(_) | Action::Members(_) | Action::Peers(_) | Action::Client(..) => Ok(true),
            Action::Syncs(ids, _) => self.cluster.disks()?.mend(ids),
            Action::Hang(id) => self.cluster.disks()?.resume(*id),
            Action::Logs(ids, _) => self.cluster.mend_logs(ids).map(|()| true),
            Action::Freeze(ids) => ids.iter().try_for_each(|id| self.cluster.node(*id).thaw()).map(|()| true),
            Action::Terminate(id) => {
                let node = self.cluster.node_mut(*id);
                let status = wait_for(END_WITHIN, || node.exit_status());
                if status.is_none() {
                    node.kill();
                }
                self.cluster.start_node(*id)?;
                Ok(status.is_some_and(|status| status.success()))
            }
        }
    }
}

impl Struck {
    fn note(&mut self, outcome: io::Result<bool>) {
        match outcome {
            Ok(obeyed) => self.processes_obeyed &= obeyed,
            Err(error) => {
                self.processes_obeyed = false;
                self.trouble = Some(error.to_string());
            }
        }
    }
}

impl Ongoing {
    /// Ends what was done to links.
    fn mend(mut self, origin: Instant) -> Struck {
        self.links.iter().for_each(|(link, how, _)| mend(link, *how));
        for (link, _, before) in self.links {
            self.struck.deeds.add(before, link.deeds());
        }
        self.struck.end_us = as_us(origin.elapsed());
        self.struck
    }
}

/// Ends what is due among the disturbances of links.
fn mend_due(ongoing: &mut Vec<Ongoing>, done: &mut Vec<Struck>, origin: Instant) {
    let is_over = |planned: &Planned| origin.elapsed() >= ms(planned.end_ms());
    let due = ongoing.extract_if(.., |ongoing| !ongoing.links.is_empty() && is_over(&ongoing.struck.planned));
    done.extend(due.map(|due| due.mend(origin)));
}

fn disturb(link: &Proxy, how: Disturbance) {
    match how {
        Disturbance::Mode(mode) => link.set(mode),
        Disturbance::Delay(delay) => link.delay(delay),
        Disturbance::RoundTrip(round_trip) => link.round_trip(round_trip),
        Disturbance::Slow(bytes_per_s) => link.slow(Some(bytes_per_s)),
        Disturbance::Reset => link.reset_all(),
    }
}

/// Ends one way of disturbing a link; others that go on there stay.
fn mend(link: &Proxy, how: Disturbance) {
    match how {
        Disturbance::Mode(_) => link.set(Mode::Pass),
        Disturbance::Delay(_) => link.delay(Duration::ZERO),
        Disturbance::RoundTrip(_) => link.round_trip(Duration::ZERO),
        Disturbance::Slow(_) => link.slow(None),
        // At its end once more: what was opened meanwhile.
        Disturbance::Reset => link.reset_all(),
    }
}
