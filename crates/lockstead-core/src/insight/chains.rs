//! The wait-for graph: what blocks each waiter, and which waiters may be deadlocked.
//!
//! A hold is *stuck* if its party has since begun a wait that is stuck. A wait is stuck if it has lasted, and does not fit
//! even once all holds and earlier waiters that are not stuck have gone. All waits that have lasted start as stuck, and are
//! struck off until nothing changes. So a cycle through a semaphore or a pool is no deadlock while another holder can go on.
//!
//! The threads of a process are one party, so a cycle is only a possible deadlock. These rules keep busy services out:
//! - A client's own holds never make it stuck alone. Its own permits count only after a long wait, since threads often share a
//!   semaphore.
//! - A hold counts only if it is older than the wait, as it is if one thread has both.
//! - A client with several waits surely has threads, so its waits have to last much longer.
//!
//! Sources: Holt, "Some Deadlock Properties of Computer Systems" (1972), for the reduction of the graph.

use hashbrown::HashMap;

use super::party::Party;
use super::survey::{Queue, Survey, Wait};
use crate::shown::SHOWN_MAX;
use crate::terms::Load;

/// How long a client's only wait has to last before it can be stuck.
const LASTING_MS: u64 = 5_000;
/// The same for a client with several waits.
const LASTING_AMONG_SEVERAL_MS: u64 = 60_000;
/// The ages of holds and of waits come from different clocks, and may be this far off.
const AGE_SLACK_MS: u64 = 1_000;
/// The most passes over the waits. Each strikes off at least the end of every chain, and a chain that is left over has no
/// cycle.
const PASSES_MAX: usize = 32;

/// Who blocks whom in a [`Survey`].
#[derive(Debug)]
pub struct Chains {
    pub(super) survey: Survey,
    /// One for each wait; `None` if nothing in the survey blocks it, as during a hold-off.
    pub(super) steps: Vec<Option<Step>>,
    /// For each wait, the number of the cycle that it is part of.
    pub(super) cycles: Vec<Option<usize>>,
}

/// One edge of the graph.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    /// The queue in which the wait is blocked.
    pub(super) queue: usize,
    pub(super) by: Blocker,
    /// The wait that keeps the blocker from going on.
    pub(super) next: Option<usize>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Blocker {
    Hold(usize),
    EarlierWait(usize),
}

/// The parties that wait, each under a number. Standbys belong to none.
struct Graph<'a> {
    survey: &'a Survey,
    /// The waits of each party, the oldest first.
    parties: Vec<Vec<usize>>,
    /// The client of each wait.
    clients: Vec<Option<usize>>,
    /// The client and the job of each hold.
    holders: Vec<[Option<usize>; 2]>,
}

impl Chains {
    /// Works the chains out. That takes too long for the leader's task.
    #[must_use]
    pub fn new(survey: Survey) -> Self {
        let graph = Graph::new(&survey);
        let stuck = graph.stuck_steps();
        let cycles = cycles_in(&stuck);
        let steps = stuck.into_iter().enumerate().map(|(at, step)| step.or_else(|| graph.plain_step(at))).collect();
        Self { survey, steps, cycles }
    }
}

impl<'a> Graph<'a> {
    fn new(survey: &'a Survey) -> Self {
        let (mut numbers, mut parties) = (HashMap::new(), Vec::<Vec<usize>>::new());
        let mut join = |party: Party<'a>, at: usize| {
            let number = *numbers.entry(party).or_insert(parties.len());
            parties.resize(parties.len().max(number + 1), Vec::new());
            parties[number].push(at);
            number
        };
        let mut clients = vec![None; survey.waits.len()];
        for (at, Wait { acquire, key, .. }) in survey.waits.iter().enumerate().filter(|(_, wait)| !wait.is_standby) {
            clients[at] = Party::client(&acquire.metadata, acquire.owner.as_ref(), key.as_ref()).map(|it| join(it, at));
            for job in Party::jobs(&acquire.metadata) {
                join(job, at);
            }
        }
        let holders = survey.holds.iter().map(|hold| {
            let client = Party::client(&hold.metadata, hold.owner.as_ref(), hold.key.as_ref());
            [client, Some(Party::Job(hold.fence))].map(|it| numbers.get(&it.filter(|_| hold.is_in_use())?).copied())
        });
        Self { survey, parties, clients, holders: holders.collect() }
    }

    /// The step of each wait that is stuck. It leads to another such wait.
    fn stuck_steps(&self) -> Vec<Option<Step>> {
        let mut is_stuck: Vec<_> = (0..self.survey.waits.len()).map(|at| self.has_lasted(at)).collect();
        let mut steps = Vec::new();
        for _ in 0..PASSES_MAX {
            let youngest = |waits: &Vec<usize>| waits.iter().copied().rfind(|at| is_stuck[*at]);
            let youngest: Vec<_> = self.parties.iter().map(youngest).collect();
            let stuck_by: Vec<_> = (0..self.holders.len()).map(|hold| self.wait_of(hold, |it| youngest[it])).collect();
            let step = |at| self.step(at, |queue| self.stuck_in(queue, at, &stuck_by, &is_stuck));
            steps = is_stuck.iter().enumerate().map(|(at, is_stuck)| is_stuck.then(|| step(at)).flatten()).collect();
            let still_stuck: Vec<_> = steps.iter().map(Option::is_some).collect();
            if std::mem::replace(&mut is_stuck, still_stuck) == is_stuck {
                break;
            }
        }
        steps
    }

    fn has_lasted(&self, at: usize) -> bool {
        let is_among_several = self.clients[at].is_some_and(|client| self.parties[client].len() > 1);
        let wait = &self.survey.waits[at];
        !wait.is_standby && wait.waiting_ms >= if is_among_several { LASTING_AMONG_SEVERAL_MS } else { LASTING_MS }
    }

    /// The wait that `choose` gives for a party of this hold, if it began after the grant.
    fn wait_of(&self, hold: usize, choose: impl Fn(usize) -> Option<usize>) -> Option<usize> {
        let is_later = |at: &usize| self.survey.waits[*at].waiting_ms <= self.survey.held_ms(hold) + AGE_SLACK_MS;
        self.holders[hold].into_iter().filter_map(|party| choose(party?)).find(is_later)
    }

    /// The step of a wait, if `blocked_in` finds a blocker on one of its locks or, for a pool, on all.
    fn step(&self, at: usize, blocked_in: impl Fn(&Queue) -> Option<(Blocker, Option<usize>)>) -> Option<Step> {
        let terms = self.survey.waits[at].acquire.terms();
        let mut steps = terms.locks().map(|lock| {
            let queue = self.survey.queue_of[lock];
            blocked_in(&self.survey.queues[queue]).map(|(by, next)| Step { queue, by, next })
        });
        if terms.is_pool { steps.next()?.filter(|_| steps.all(|step| step.is_some())) } else { steps.flatten().next() }
    }

    fn stuck_in(
        &self,
        queue: &Queue,
        at: usize,
        stuck_by: &[Option<usize>],
        is_stuck: &[bool],
    ) -> Option<(Blocker, Option<usize>)> {
        let share = self.survey.waits[at].acquire.terms().share;
        let is_own = |client: Option<usize>| client.is_some() && client == self.clients[at];
        let stuck_holds = |are_own: bool| {
            queue
                .holds
                .clone()
                .filter(move |hold| stuck_by[*hold].is_some() && is_own(self.holders[*hold][0]) == are_own)
        };
        let with = |load: Load, hold: usize| load.with(self.survey.holds[hold].terms().share);
        let mut load = Load::from(share);
        for hold in stuck_holds(false) {
            load = with(load, hold);
            if !load.fits() {
                return Some((Blocker::Hold(hold), stuck_by[hold]));
            }
        }
        if self.survey.waits[at].waiting_ms >= LASTING_AMONG_SEVERAL_MS
            && let Some(hold) = stuck_holds(false).next()
            && !stuck_holds(true).fold(load, with).fits()
        {
            return Some((Blocker::Hold(hold), stuck_by[hold]));
        }
        // If the holds are in its way too, it may be another thread of a holder that is well.
        let earlier = self.earlier_in_the_way(queue, at, load, |it| is_stuck[it] && !is_own(self.clients[it]));
        earlier.filter(|_| queue.load.with(share).fits()).map(|earlier| (Blocker::EarlierWait(earlier), Some(earlier)))
    }

    /// The step of a wait that is not stuck. It goes on only if the holder has one wait, since else it has threads.
    fn plain_step(&self, at: usize) -> Option<Step> {
        let only_wait = |party: usize| if let [only] = self.parties[party][..] { Some(only) } else { None };
        self.step(at, |queue| {
            let load = queue.load.with(self.survey.waits[at].acquire.terms().share);
            if load.fits() {
                let earlier = self.earlier_in_the_way(queue, at, load, |_| true)?;
                let next = Some(earlier).filter(|it| !self.survey.waits[*it].is_standby);
                return Some((Blocker::EarlierWait(earlier), next));
            }
            let oldest = queue.holds.clone().next()?;
            Some((Blocker::Hold(oldest), self.wait_of(oldest, only_wait)))
        })
    }

    /// The first waiter before `at` with which `load` no longer fits, of those that count.
    fn earlier_in_the_way(
        &self,
        queue: &Queue,
        at: usize,
        mut load: Load,
        counts: impl Fn(usize) -> bool,
    ) -> Option<usize> {
        let earlier = queue.waits.iter().copied().take(SHOWN_MAX).take_while(|earlier| *earlier < at);
        earlier.filter(|earlier| counts(*earlier) && !self.survey.waits[*earlier].is_parked).find(|earlier| {
            load = load.with(self.survey.waits[*earlier].acquire.terms().share);
            !load.fits()
        })
    }
}

/// For each step, the number of the cycle that it is part of.
fn cycles_in(steps: &[Option<Step>]) -> Vec<Option<usize>> {
    let next = |at: usize| steps[at]?.next;
    let (mut reached_from, mut cycles) = (vec![None; steps.len()], vec![None; steps.len()]);
    for start in 0..steps.len() {
        let mut cursor = Some(start);
        while let Some(at) = cursor.filter(|at| reached_from[*at].is_none()) {
            (reached_from[at], cursor) = (Some(start), next(at));
        }
        while let Some(at) = cursor.filter(|at| reached_from[*at] == Some(start) && cycles[*at].is_none()) {
            (cycles[at], cursor) = (Some(start), next(at));
        }
    }
    cycles
}
