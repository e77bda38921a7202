//! The uses that get a hold again, by an owner or by a request id that the program has chosen.

use lockstead_core::Fence;

use super::UseId;
use super::beliefs::Belief;
use super::calls::Call;
use crate::judge::Judge;
use crate::tally::Rare;
use crate::trace::count;

impl Judge {
    /// The open uses of a program whose hold a later acquire could get too.
    pub(crate) fn repeatable_uses(&self, program: usize) -> Vec<UseId> {
        self.repeatable_beliefs(program).map(|(id, _)| *id).collect()
    }

    /// Takes in a response for a connection that a program has closed. It counts if it is the refusal of a release, and has
    /// the number of a hold that the program uses by now.
    pub(crate) fn note_unread_response(&self, program: usize, response: &[u8]) {
        let response = String::from_utf8_lossy(response);
        let is_told = |fence: Fence| {
            let hold = self.log.holds.get(&fence);
            hold.is_some_and(|hold| response.contains(&format!("\"use_number\":{}", hold.use_number)))
        };
        if self.repeatable_beliefs(program).any(|(_, belief)| is_told(belief.fence)) {
            count(Rare::LateReleaseOfProgram);
        }
    }

    /// Counts it if such a call gets a hold from before its program's last start.
    pub(super) fn note_repeatable_grant(&self, Call { serial, intent, .. }: Call) {
        if self.programs.fates[&serial].granted_at < self.programs.machines[&intent.program].started {
            count(Rare::UseAfterRestart);
        }
    }

    fn repeatable_beliefs(&self, program: usize) -> impl Iterator<Item = (&UseId, &Belief)> {
        let of_program = self.programs.beliefs.iter().filter(move |(_, belief)| belief.call.intent.program == program);
        of_program.filter(|(_, belief)| belief.call.intent.is_repeatable)
    }
}
