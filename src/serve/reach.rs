//! Checks that new nodes can reach each other at the addresses that their cluster is about to store.
//!
//! New nodes find each other at their client ports, which says nothing about their peer addresses. A cluster that has
//! stored a wrong one never gets its quorum, and its founder can't start with another. None of this applies to a member.

use std::collections::BTreeSet;
use std::net::IpAddr;

use futures::future::join_all;
use lockstead_client::api::ClusterAnswer;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;
use tracing::warn;

use super::config::NodeConfig;
use super::founder::Response;
use super::own_name::{host_of, is_local};
use super::{ASK_TIME_MAX, Addresses};
use crate::output::Failure;

/// Refuses a loopback peer address if all other nodes in `--join` are on other hosts. This needs no other node to run.
pub(super) async fn check_options(config: &NodeConfig) -> Result<(), Failure> {
    let options = &config.options;
    let peer = options.advertise_peer.clone().unwrap_or_else(|| config.peer_listen.to_string());
    let listens_on_loopback = config.listen.ip().is_loopback() && options.advertise.is_none();
    if !options.peer_route.is_empty() || !(is_loopback(&peer) || listens_on_loopback) {
        return Ok(());
    }
    let mut remote = None;
    let listed = options.join.iter().map(async |node| (node.authority(), is_remote(node.authority()).await));
    for (address, is_remote) in join_all(listed).await {
        if is_remote {
            remote = remote.or(Some(address));
        } else if port_of(address) != Some(config.listen.port()) {
            return Ok(());
        }
    }
    match remote {
        Some(remote) if is_loopback(&peer) => return Err(own_is_loopback(&peer, remote)),
        // That is right for a node that only serves the programs of its own host.
        Some(remote) => warn!("--listen: other hosts, such as {remote}, can't reach this node at {}", config.listen),
        None => {}
    }
    Ok(())
}

/// The peer ports of the other empty nodes.
#[derive(Default)]
pub(super) struct PeerPorts {
    /// The addresses that have accepted a connection.
    reached: BTreeSet<String>,
}

impl PeerPorts {
    /// Why these empty nodes can't be a cluster yet, if they can't. Fails if this node needs other options.
    pub(super) async fn why_not_founded(
        &mut self,
        id: u64,
        own: &Addresses,
        responses: &[Response],
    ) -> Result<Option<String>, Failure> {
        let views = responses.iter().map(|response| Some((response.address.as_str(), response.answer.as_ref().ok()?)));
        let Some(mut others) = views.collect::<Option<Vec<_>>>() else { return Ok(None) };
        if own.is_routed || others.iter().any(|(_, other)| other.cluster_id.is_some()) {
            return Ok(None);
        }
        others.retain(|(_, other)| other.node_id != id);
        for (address, other) in &others {
            if let Some(why) = why_not_joined(own, address, other).await? {
                return Ok(Some(why));
            }
            if *address == own.api || other.peer == own.peer {
                let taken = if *address == own.api { &own.api } else { &own.peer };
                return Ok(Some(format!(
                    "this node advertises {taken}, but the node at {address} has that address too: does one host have \
                     the configuration of another? Check --advertise and --advertise-peer on both"
                )));
            }
        }
        others.retain(|(_, other)| !self.reached.contains(&other.peer));
        let dials = join_all(others.iter().map(|(_, other)| dial(&other.peer))).await;
        let mut why = None;
        for ((address, ClusterAnswer { peer, .. }), dialed) in others.into_iter().zip(dials) {
            match dialed {
                Ok(()) => drop(self.reached.insert(peer.clone())),
                Err(error) => {
                    why.get_or_insert(format!(
                        "{address} answers, but its peer address {peer} doesn't ({error}). Check the firewall, and that \
                         node's --peer-listen and --advertise-peer"
                    ));
                }
            }
        }
        Ok(why)
    }
}

/// Why this node can't be in a cluster with the one that answered at `address`, if one of them has a loopback peer
/// address and they are on different hosts. Fails if that is this node.
pub(super) async fn why_not_joined(
    own: &Addresses,
    address: &str,
    other: &ClusterAnswer,
) -> Result<Option<String>, Failure> {
    if own.is_routed || !(is_loopback(&own.peer) || is_loopback(&other.peer)) || !is_remote(address).await {
        return Ok(None);
    }
    if is_loopback(&own.peer) {
        return Err(own_is_loopback(&own.peer, address));
    }
    let advice = match other.cluster_id {
        Some(_) => "First move it: see `lockstead member move --help`",
        None => "Start it with another --peer-listen or --advertise-peer",
    };
    Ok(Some(format!("{address} is on another host, and has the loopback peer address {}. {advice}", other.peer)))
}

fn own_is_loopback(peer: &str, remote: &str) -> Failure {
    Failure::usage(format!(
        "--peer-listen or --advertise-peer: {remote} is on another host, and can't reach this node at {peer}. Give an \
         address of this host that the other nodes reach"
    ))
}

async fn dial(address: &str) -> std::io::Result<()> {
    timeout(ASK_TIME_MAX, TcpStream::connect(address)).await?.map(drop)
}

/// Whether the address means loopback on every host. It is not resolved: many hosts map their own name to loopback.
fn is_loopback(address: &str) -> bool {
    let host = host_of(address).trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase();
    host.rsplit('.').next() == Some("localhost") || host.parse().is_ok_and(|ip: IpAddr| ip.to_canonical().is_loopback())
}

/// Whether the address is known to be another host's.
async fn is_remote(address: &str) -> bool {
    let Ok(Ok(mut found)) = timeout(ASK_TIME_MAX, lookup_host(address)).await else { return false };
    found.all(|found| !found.ip().is_loopback() && !is_local(found.ip()))
}

fn port_of(address: &str) -> Option<u16> {
    address.rsplit_once(':')?.1.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_has_many_spellings() {
        for address in ["127.0.1.1:1", "[::1]:1", "[::ffff:127.0.0.1]:1", "LocalHost.:1", "n1.localhost:1"] {
            assert!(is_loopback(address), "{address}");
        }
        for address in ["10.0.0.1:1", "[fd00::1]:1", "localhost.example:1", "0.0.0.0:1"] {
            assert!(!is_loopback(address), "{address}");
        }
    }
}
