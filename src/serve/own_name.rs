//! The name of this host in `--join`, so that all founders can be started by the same command.
//!
//! A new node takes the name that resolves to its host. DNS may be stale at a later start, and give this host the name
//! of another member. So a member remembers its name, and waits until that resolves to its host: if it ran earlier, it
//! could become a leader that nobody finds.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::stream::{FuturesOrdered, StreamExt};
use lockstead_client::Endpoint;
use lockstead_client::api::ClusterAnswer;
use serde::{Deserialize, Serialize};
use tokio::net::lookup_host;
use tokio::time::sleep;
use tracing::warn;

use crate::output::{Exit, Failure};

pub(super) const POLL: Duration = Duration::from_secs(1);

/// The host names that a member remembers. The log has them too, but a node needs its addresses before it opens the
/// log.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct HostNames {
    own: String,
    others: BTreeSet<String>,
}

impl HostNames {
    /// The names according to the membership; `None` if this node is no member, or if `founders` lacks its host.
    pub(super) fn of(view: &ClusterAnswer, founders: &[Endpoint]) -> Option<Self> {
        let me = view.members.iter().find(|member| member.id == view.node_id)?;
        let listed = || founders.iter().map(Endpoint::host);
        let own = [host_of(&me.api), host_of(&me.peer)].into_iter().find(|own| listed().any(|host| host == *own))?;
        let all = listed().chain(view.members.iter().map(|member| host_of(&member.api)));
        Some(Self { own: own.to_owned(), others: all.filter(|host| *host != own).map(str::to_owned).collect() })
    }

    /// Reads the stored names. A damaged file counts as missing, and is written again later.
    pub(super) fn read(data_dir: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(file(data_dir)).ok()?).ok()
    }

    /// Writes the file atomically, unless it is up to date. This blocks the thread.
    pub(super) fn write(&self, data_dir: &Path) -> io::Result<()> {
        if Self::read(data_dir).as_ref() == Some(self) {
            return Ok(());
        }
        let temporary = file(data_dir).with_extension("tmp");
        let mut out = fs::File::create(&temporary)?;
        out.write_all(&serde_json::to_vec(self)?)?;
        out.sync_all()?;
        fs::rename(temporary, file(data_dir))
    }
}

fn file(data_dir: &Path) -> PathBuf {
    data_dir.join("node/names.json")
}

pub(super) fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or("", |(host, _)| host)
}

/// What a node does while none of the names resolves to its host.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LateDns {
    Wait,
    Fail,
}

/// Finds the founder that has an address of this host and this port, and returns its host.
pub(super) async fn find(
    founders: &[Endpoint],
    port: u16,
    known: Option<&HostNames>,
    late_dns: LateDns,
) -> Result<String, Failure> {
    let on_port = |founder: &&Endpoint| founder.authority().rsplit(':').next().map(str::parse) == Some(Ok(port));
    let mut candidates: Vec<_> = founders.iter().filter(on_port).collect();
    let needs_dns = candidates.iter().copied().any(is_name);
    // A member that was moved has a new name in the list, or no longer its old one.
    let known = known.filter(|known| needs_dns && candidates.iter().any(|founder| founder.host() == known.own));
    if let Some(known) = known {
        candidates.retain(|founder| !known.others.contains(founder.host()));
        candidates.sort_by_key(|founder| founder.host() != known.own);
    }
    let mut last = String::new();
    loop {
        let why = match first_local(&candidates).await {
            Ok(host) => return Ok(host),
            Err(why) => why,
        };
        if !needs_dns {
            // The address may still come up, as during boot, so this exit code lets a supervisor retry.
            return Err(Failure::new(
                Exit::Unavailable,
                format!(
                    "--join names no address that this host has, or has yet, with port {port}: correct it, or give \
                     --advertise and --advertise-peer"
                ),
            ));
        }
        if late_dns == LateDns::Fail {
            let message = format!("this node would wait until a name in --join resolves to this host: {why}");
            return Err(Failure::new(Exit::Unavailable, message));
        }
        if why != last {
            if let Some(HostNames { own, .. }) = known {
                warn!("this node is {own}, and waits for DNS: {why}. If it was moved, take {own} out of --join");
            } else {
                warn!("waiting until a name in --join resolves to this host: {why}");
            }
            last = why;
        }
        sleep(POLL).await;
    }
}

async fn first_local(candidates: &[&Endpoint]) -> Result<String, String> {
    let look_up = async |founder: &&Endpoint| check_local(founder).await.map(|()| founder.host().to_owned());
    let (mut lookups, mut reasons) = (candidates.iter().map(look_up).collect::<FuturesOrdered<_>>(), Vec::new());
    while let Some(found) = lookups.next().await {
        match found {
            Ok(host) => return Ok(host),
            Err(why) => reasons.push(why),
        }
    }
    Err(reasons.join("; "))
}

/// Whether the endpoint has a host name, and not an IP address.
pub(super) fn is_name(endpoint: &Endpoint) -> bool {
    endpoint.authority().parse::<SocketAddr>().is_err()
}

/// Checks that the endpoint resolves to this host.
pub(super) async fn check_local(endpoint: &Endpoint) -> Result<(), String> {
    let host = endpoint.host();
    let addresses = lookup_host(endpoint.authority()).await.map_err(|error| format!("{host}: {error}"))?;
    let ips: BTreeSet<_> = addresses.map(|address| address.ip()).collect();
    if ips.iter().copied().any(is_local) {
        return Ok(());
    }
    let ips: Vec<_> = ips.iter().map(ToString::to_string).collect();
    Err(format!("{host} resolves to {}, which is not this host", ips.join(", ")))
}

/// Whether this host has the address. A socket can be bound to no other.
pub(super) fn is_local(ip: IpAddr) -> bool {
    UdpSocket::bind((ip, 0)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(addresses: &str) -> Vec<Endpoint> {
        addresses.split(',').map(|address| address.parse().unwrap()).collect()
    }

    #[tokio::test]
    async fn a_host_finds_itself_among_the_founders() {
        let founders = list("192.0.2.1:7401,localhost:7402,127.0.0.1:7401");
        assert_eq!(find(&founders, 7_401, None, LateDns::Wait).await.unwrap(), "127.0.0.1");
        assert_eq!(find(&founders, 7_402, None, LateDns::Wait).await.unwrap(), "localhost");
        let refused = find(&founders, 7_403, None, LateDns::Wait).await.unwrap_err();
        assert!(refused.exit == Exit::Unavailable && refused.message.contains("with port 7403"), "{}", refused.message);
    }

    #[tokio::test]
    async fn a_member_keeps_its_name_unless_it_was_moved() {
        for (own, founders, expected) in [
            ("127.0.0.1", "localhost:1,127.0.0.2:1,127.0.0.1:1", "127.0.0.1"),
            ("192.0.2.1", "localhost:1,192.0.2.1:1,127.0.0.2:1", "127.0.0.2"),
            ("192.0.2.1", "localhost:1,192.0.2.2:1", "localhost"),
        ] {
            let known = HostNames { own: own.to_owned(), others: ["localhost".to_owned()].into() };
            assert_eq!(find(&list(founders), 1, Some(&known), LateDns::Wait).await.unwrap(), expected);
        }
    }
}
