//! Checks of the node at an address, before a member is added or moved there.
//!
//! A newcomer has to answer, and it has to be the node that the request means.

use lockstead_api::{AddressKind, MemberRefusal};
use lockstead_core::NodeId;
use tokio::time::{Instant, sleep};

use super::Members;
use super::change::{LOOK_AGAIN, Step, refuse};
use crate::cluster::consensus::member;
use crate::transport::peer::Found;
use crate::types::Member;

impl Members {
    /// Asks the node at `peer` for its identity, and returns it as a member. Returns `None` if `id` is a member
    /// already.
    pub(super) async fn newcomer(&self, id: NodeId, peer: &str, api: &str, ends: Instant) -> Step<Option<Member>> {
        if let Some(known) = member(&self.node.raft, id) {
            return self.check_directory(id, &known).await.map(|()| None);
        }
        self.check_not_retired(id)?;
        loop {
            let why = match self.node.dialer.look_at(peer).await {
                Ok(found) => return self.check_newcomer(&found, id, peer, api).map(|()| Some(found.as_member())),
                Err(why) => format!("nobody answers at {peer} as node {id}: {why}"),
            };
            if Instant::now() + LOOK_AGAIN > ends {
                return refuse(MemberRefusal::NodeUnreachable(why));
            }
            sleep(LOOK_AGAIN).await;
        }
    }

    /// Refuses to move a member to an address where another node runs. It is fine if nothing runs there yet.
    pub(super) async fn check_move_target(&self, id: NodeId, peer: &str) -> Step<()> {
        let Some(known) = member(&self.node.raft, id).filter(|known| known.peer != peer) else { return Ok(()) };
        match self.node.dialer.look_at(peer).await {
            Ok(Found { card, .. }) if (card.node_id, card.incarnation) != (id, known.incarnation) => {
                let text = format!("node {} with directory {} runs at {peer}", card.node_id, card.incarnation);
                refuse(MemberRefusal::NodeUnreachable(text))
            }
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Refuses if the node at a member's address has the member's id but another data directory. If no node answers,
    /// the check passes, because the member may only be down.
    async fn check_directory(&self, id: NodeId, known: &Member) -> Step<()> {
        match self.node.dialer.look_at(self.node.dialer.address(id, known)).await {
            // A node of another cluster has the address. So the member is away, and it may still come back.
            Ok(found) if found.cluster.is_some() && found.cluster != self.node.identity.cluster_id() => Ok(()),
            Ok(Found { card, .. }) if card.node_id == id && card.incarnation != known.incarnation => {
                let text = format!(
                    "node {id} is a member with directory {}, and {} runs there now: remove node {id}, and add the new one \
                     under an id that was never used",
                    known.incarnation, card.incarnation
                );
                refuse(MemberRefusal::NodeIdReused(text))
            }
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Checks the newcomer's id, cluster and addresses. The addresses must be those that it advertises, because the
    /// node would stop if the membership had others.
    fn check_newcomer(&self, found: &Found, id: NodeId, peer: &str, api: &str) -> Step<()> {
        let unreachable = |text| refuse(MemberRefusal::NodeUnreachable(text));
        let differs = |kind, advertised: &String| {
            refuse(MemberRefusal::AddressDiffers { id, kind, advertised: advertised.clone() })
        };
        let there = found.card.node_id;
        match found.cluster {
            _ if there != id => unreachable(format!("node {there} answers there, not node {id}")),
            Some(cluster) if Some(cluster) != self.node.identity.cluster_id() => {
                unreachable(format!("node {id} belongs to cluster {cluster}"))
            }
            _ if found.advertised.peer != peer => differs(AddressKind::Peer, &found.advertised.peer),
            _ if found.advertised.api != api => differs(AddressKind::Api, &found.advertised.api),
            _ => Ok(()),
        }
    }
}
