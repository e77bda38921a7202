//! Replacement of a member that has lost its data, by the empty node that now has its addresses.
//!
//! The leader removes the lost member when the newcomer asks to be added. That is an ordinary removal, so it waits for
//! other changes, and needs a quorum of the old and of the new voters.
//!
//! Invariants:
//! 1. The removal names the lost member by its id. The addresses only serve to find that id.
//! 2. The lost member has been silent for [`SILENCE_MIN`], and the newcomer answers at its address. So a member that is
//!    merely down, or whose name resolves to another host for a while, is never removed.

use std::time::Duration;

use lockstead_api::{MemberChange, MemberRefusal, MemberRequest};
use lockstead_core::NodeId;
use tokio::time::Instant;

use super::Members;
use super::change::{Step, refuse};
use crate::cluster::consensus::{Term, members};

const SILENCE_MIN: Duration = Duration::from_secs(30);

impl Members {
    /// Removes the member that has both addresses of the newcomer `id`, if there is one and it is lost.
    pub(super) async fn remove_lost_member(
        &self,
        id: NodeId,
        peer: &str,
        api: &str,
        term: &mut Term,
        ends: Instant,
    ) -> Step<()> {
        let (_, others) = members(&self.node.raft);
        let Some(&(lost, _)) = others.iter().find(|(_, known)| known.peer == peer && known.api == api) else {
            return Ok(());
        };
        self.check_silent(lost, peer)?;
        let Some(newcomer) = term.while_leading(self.newcomer(id, peer, api, Instant::now())).await?? else {
            return Ok(());
        };
        self.check_new_enough(id, &newcomer)?;
        let removal =
            MemberRequest { change: MemberChange::Remove { id: lost }, if_match: None, wait_ms: 0, force: None };
        let planned = || self.check_silent(lost, peer).and_then(|()| self.plan(&removal, None));
        if self.in_turn_with(ends, planned).await? {
            tracing::warn!(target: "audit", "removed node {lost}: it is silent, and the new node {id} has its address {peer}");
        }
        Ok(())
    }

    fn check_silent(&self, lost: NodeId, peer: &str) -> Step<()> {
        if self.node.view().lost_for(lost, Instant::now()).is_some_and(|silence| silence >= SILENCE_MIN) {
            return Ok(());
        }
        refuse(MemberRefusal::AddressInUse(format!(
            "node {lost} is a member at {peer}. It is replaced once it has been silent for {} s",
            SILENCE_MIN.as_secs()
        )))
    }
}
