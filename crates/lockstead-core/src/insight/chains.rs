//! The wait-for graph: what blocks each waiter, and which waiters are deadlocked.
//!
//! A hold is *stuck* if it is tied to a wait that is stuck. A wait is stuck if it has lasted, and does not fit
//! even once all holds and earlier waiters that are not stuck have gone. All waits that have lasted start as stuck, and are
//! struck off until nothing changes. So a cycle through a semaphore or a pool is no deadlock while another holder can go on.
//!
//! This is done twice: with the ties that are known, which finds deadlocks, and with the guessed ones too, which finds possible
//! deadlocks. The leader's own guess, that a hold and a wait of one process have one caller, is shown only on a cycle. In a
//! service with threads it is nearly always wrong, and a chain would lead to a bystander.
//!
//! Sources: Holt, "Some Deadlock Properties of Computer Systems" (1972), for the reduction of the graph.

use hashbrown::{HashMap, HashSet};

use super::party::{Party, is_open_to_guesses};
use super::survey::{Queue, Survey, Tie};
use crate::base::units::Fence;
use crate::requests::caller_holds::Proof;
use crate::requests::shown::SHOWN_MAX;
use crate::state::terms::Load;

/// How long a wait has to last before it can be stuck.
const LASTING_MS: u64 = 5_000;
/// A party with several waits surely has threads, so nothing is guessed about a wait before it has lasted this long.
const LASTING_AMONG_SEVERAL_MS: u64 = 60_000;
/// The ages of holds and of waits come from different clocks, and may be this far off.
const AGE_SLACK_MS: u64 = 1_000;
/// The most passes over all waits, each of which strikes off the end of every chain. If chains are longer, the search goes on
/// with only the waits that are on cycles, for as many passes.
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
    /// No guess has led to `next`.
    pub(super) is_known: bool,
    /// The wait is stuck by the known ties alone.
    is_surely_stuck: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Blocker {
    Hold(usize),
    EarlierWait(usize),
}

/// The blocker of a wait on one lock, and the tie by which a holder waits too.
type Blocked = (Blocker, Option<Tie>);

struct Graph<'a> {
    survey: &'a Survey,
    /// At most one guess of the leader for each hold, after the ties that waits have named.
    ties: Vec<Tie>,
}

impl Chains {
    /// Works the chains out. That takes too long for the leader's task.
    #[must_use]
    pub fn new(survey: Survey) -> Self {
        let graph = Graph::new(&survey);
        let known = graph.stuck_steps(Proof::Known);
        let guessed = graph.stuck_steps(Proof::SameParty);
        let stuck: Vec<_> = known.into_iter().zip(guessed).map(|(known, guessed)| known.or(guessed)).collect();
        let cycles = cycles_in(&stuck);
        let blocking_hold = |step: &Step| match step.by {
            Blocker::Hold(hold) => Some(survey.holds[hold].fence),
            Blocker::EarlierWait(_) => None,
        };
        let steps_on_cycles = stuck.iter().zip(&cycles).filter_map(|(step, cycle)| cycle.and(step.as_ref()));
        let holds_on_cycles: HashSet<_> = steps_on_cycles.filter_map(blocking_hold).collect();
        let ties = graph.best_ties(|tie| tie.proof < Proof::SameParty || holds_on_cycles.contains(&tie.fence));
        let is_shown = |step: &Step| blocking_hold(step).is_none_or(|fence| ties.contains_key(&fence));
        let shown = |(at, step): (usize, Option<Step>)| step.filter(is_shown).or_else(|| graph.plain_step(at, &ties));
        let steps = stuck.into_iter().enumerate().map(shown).collect();
        Self { survey, steps, cycles }
    }

    /// Whether a wait is on a cycle that rests on a guess. All steps of a cycle come from the same search.
    pub(super) fn is_guessed_cycle(&self, wait: usize) -> bool {
        self.cycles[wait].is_some() && self.steps[wait].is_some_and(|step| !step.is_surely_stuck)
    }
}

impl<'a> Graph<'a> {
    fn new(survey: &'a Survey) -> Self {
        let mut waits_of_parties = HashMap::<Party<'_>, Vec<usize>>::new();
        for (at, wait) in survey.waits.iter().enumerate() {
            if !wait.is_standby
                && is_open_to_guesses(&wait.acquire)
                && let Some(party) = wait.party()
            {
                waits_of_parties.entry(party).or_default().push(at);
            }
        }
        let guesses = survey.holds.iter().enumerate().filter(|(_, hold)| hold.is_in_use()).filter_map(|(at, hold)| {
            let waits = waits_of_parties.get(&Party::of(&hold.metadata, hold.owner.as_ref(), hold.key.as_ref())?)?;
            // If one thread has both, the hold is older than the wait. The waits are sorted by their age.
            let later = waits.partition_point(|it| survey.waits[*it].waiting_ms > survey.held_ms(at) + AGE_SLACK_MS);
            // A wait for the hold's own lock is usually that of another thread.
            let is_rival =
                |it: &usize| survey.waits[*it].acquire.lock == hold.lock && hold.terms().share.limit().is_some();
            let wait = waits[later..].iter().copied().take(SHOWN_MAX).find(|it| !is_rival(it))?;
            let may_be_one_thread = waits.len() == 1 || survey.waits[wait].waiting_ms >= LASTING_AMONG_SEVERAL_MS;
            may_be_one_thread.then_some(Tie { fence: hold.fence, wait, proof: Proof::SameParty })
        });
        Self { survey, ties: survey.ties.iter().copied().chain(guesses).collect() }
    }

    /// For each hold, the tie with the best proof among those that count.
    fn best_ties(&self, counts: impl Fn(&Tie) -> bool) -> HashMap<Fence, Tie> {
        let mut best = HashMap::new();
        for tie in self.ties.iter().copied().filter(counts) {
            let known = best.entry(tie.fence).or_insert(tie);
            if tie.proof < known.proof {
                *known = tie;
            }
        }
        best
    }

    /// The step of each wait that is stuck, by the ties with this proof or a better one. It leads to another such wait.
    fn stuck_steps(&self, weakest: Proof) -> Vec<Option<Step>> {
        let waits = &self.survey.waits;
        let mut is_stuck: Vec<_> = waits.iter().map(|wait| !wait.is_standby && wait.waiting_ms >= LASTING_MS).collect();
        for pass in 1..=2 * PASSES_MAX {
            let ties = self.best_ties(|tie| tie.proof <= weakest && is_stuck[tie.wait]);
            let step = |at: usize| {
                let step = self.step(at, |queue| self.stuck_in(queue, at, &ties, &is_stuck))?;
                Some(Step { is_surely_stuck: weakest == Proof::Known, ..step })
            };
            let steps: Vec<_> = (0..waits.len()).map(|at| is_stuck[at].then(|| step(at)).flatten()).collect();
            let still_stuck: Vec<_> = steps.iter().map(Option::is_some).collect();
            if still_stuck == is_stuck {
                return steps;
            }
            is_stuck =
                if pass == PASSES_MAX { cycles_in(&steps).iter().map(Option::is_some).collect() } else { still_stuck };
        }
        vec![None; waits.len()]
    }

    /// The step of a wait, if `blocked_in` finds a blocker on one of its locks or, for a pool, on all.
    fn step(&self, at: usize, blocked_in: impl Fn(&Queue) -> Option<Blocked>) -> Option<Step> {
        let terms = self.survey.waits[at].acquire.terms();
        let mut steps = terms.locks().map(|lock| {
            let queue = self.survey.queue_of[lock];
            let (by, tie) = blocked_in(&self.survey.queues[queue])?;
            let next = match by {
                Blocker::Hold(_) => tie.map(|tie| tie.wait),
                Blocker::EarlierWait(earlier) => Some(earlier).filter(|it| !self.survey.waits[*it].is_standby),
            };
            let is_known = tie.is_none_or(|tie| tie.proof == Proof::Known);
            Some(Step { queue, by, next, is_known, is_surely_stuck: false })
        });
        if terms.is_pool { steps.next()?.filter(|_| steps.all(|step| step.is_some())) } else { steps.flatten().next() }
    }

    fn stuck_in(&self, queue: &Queue, at: usize, ties: &HashMap<Fence, Tie>, is_stuck: &[bool]) -> Option<Blocked> {
        let share = self.survey.waits[at].acquire.terms().share;
        let stuck_holds = || queue.holds.clone().filter_map(|it| Some((it, *ties.get(&self.survey.holds[it].fence)?)));
        let load =
            stuck_holds().fold(Load::from(share), |load, (it, _)| load.with(self.survey.holds[it].terms().share));
        if !load.fits() {
            // A guess that a caller waits for itself is not enough: it has probably handed that guard on.
            let of_another = stuck_holds().find(|(_, tie)| tie.wait != at && !self.is_within_party(at, *tie));
            let (hold, tie) = of_another.or_else(|| stuck_holds().find(|(_, tie)| tie.proof == Proof::Known))?;
            return Some((Blocker::Hold(hold), Some(tie)));
        }
        // If a holder that is well is in its way too, the chain leads to that holder.
        let earlier = self.earlier_in_the_way(queue, at, load, |it| is_stuck[it]);
        earlier.filter(|_| queue.load.with(share).fits()).map(|earlier| (Blocker::EarlierWait(earlier), None))
    }

    /// Whether a guess of the leader leads from a wait to one of the same party. It can't tell that party's threads apart.
    fn is_within_party(&self, at: usize, tie: Tie) -> bool {
        tie.proof == Proof::SameParty && self.survey.waits[at].party() == self.survey.waits[tie.wait].party()
    }

    /// The step of a wait that is not stuck.
    fn plain_step(&self, at: usize, ties: &HashMap<Fence, Tie>) -> Option<Step> {
        self.step(at, |queue| {
            let share = self.survey.waits[at].acquire.terms().share;
            let load = queue.load.with(share);
            if load.fits() {
                return Some((Blocker::EarlierWait(self.earlier_in_the_way(queue, at, load, |_| true)?), None));
            }
            // Any holder of a semaphore can make room, so one that waits for nothing is the better answer.
            let tie_of = |hold: usize| ties.get(&self.survey.holds[hold].fence).copied();
            let running = queue.holds.clone().find(|it| tie_of(*it).is_none()).filter(|_| share.limit() > Some(1));
            let hold = running.or_else(|| queue.holds.clone().next())?;
            Some((Blocker::Hold(hold), tie_of(hold)))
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
