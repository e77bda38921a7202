//! Elections that are judged by their number of terms. A bound on time alone would hide votes that split again and again.

use super::until_all_vote;
use crate::faults::{self, Damage};
use crate::report::{Rule, Topic};
use crate::script::{GRANT_MS, until, within};
use crate::tally::Rare;
use crate::trace::{count, fail, note};
use crate::world::{Death, World, sleep_ms};

/// The most terms of one election.
const TERMS_MAX: u64 = 4;
/// Voters that agree about their turns split a vote only by bad luck, and so not in this many elections in a row.
const SPLIT_ELECTIONS_MAX: u64 = 4;
/// The second election has a voter that has restarted.
const ELECTIONS_MIN: u64 = 2;
/// The time in which a node that has started measures its round trips, on which the length of its turns depends.
const MEASURE_MS: u64 = 700;

/// Kills leaders until an election takes only one term.
pub(super) async fn count_terms(world: &World) {
    let mut running = world.dice.shuffled(faults::voters(world));
    running.sort_by_key(|number| Some(*number) != world.leader());
    let spare = (running.len() - 3) / 2;
    let down = running.split_off(running.len() - world.dice.upto(spare));
    note(Topic::Cluster, format!("failovers begin, while {down:?} are down"));
    let mut lasting = Damage::default();
    lasting.stop(world, &down, Death::Kill);

    let mut split_elections = 0;
    for election in 1.. {
        let terms = fail_over(world).await;
        // A voter that has restarted doesn't know the priorities of the others, so it may rightly share a turn.
        let is_split = terms > 1 && world.plan.priorities.is_empty();
        split_elections = if is_split { split_elections + 1 } else { 0 };
        if terms > TERMS_MAX {
            fail(Rule::Progress, None, format!("an election took {terms} terms"));
        } else if split_elections == SPLIT_ELECTIONS_MAX {
            fail(Rule::Progress, None, format!("{split_elections} elections in a row took more than one term"));
        }
        until_all_vote(world, &running).await;
        if election >= ELECTIONS_MIN && !is_split {
            break;
        }
        sleep_ms(MEASURE_MS).await;
    }
    lasting.undo(world);
}

/// Kills the leader, and starts it again once it has a successor. Returns the number of terms that this took.
async fn fail_over(world: &World) -> u64 {
    let term = || world.judge.lock().term();
    let Some(leader) = world.leader() else { return 0 };
    let before = term();
    note(Topic::Cluster, format!("fault: the leader m{leader} is killed"));
    let mut damage = Damage::default();
    damage.stop(world, &[leader], Death::Kill);
    within(GRANT_MS, "another leader is elected", until(|| term() > before)).await;
    damage.undo(world);
    count(Rare::ElectionJudged);
    let terms = term() - before;
    note(Topic::Cluster, format!("terms of the election: {terms}"));
    terms
}
