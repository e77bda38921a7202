//! The listening sockets of a node, and its limit of file descriptors.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::Path;

use lockstead_client::Endpoint;
use lockstead_raft::{Replica, Tls, has_node};
use lockstead_server::serve_while_starting;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::net::{TcpListener, TcpSocket, lookup_host};
use tokio::time::sleep;
use tracing::warn;

use super::config::ServeOptions;
use super::own_name::{POLL, check_local, is_name};
use crate::output::{Exit, Failure};

/// All clients connect at once after a failover, and a dropped SYN costs a second. The kernel cuts this down to
/// `net.core.somaxconn`.
const BACKLOG: u32 = 65_535;
/// As in deploy/lockstead.service.
const DESCRIPTORS_WANTED: u64 = 65_536;
/// The server's reserve for peers and the log.
const DESCRIPTORS_RESERVED: u64 = 128;

/// Raises the soft limit of file descriptors, which is often 1,024 for the sake of programs that use `select`.
pub(super) fn raise_descriptor_limit(connections_max: usize) {
    let Rlimit { current: Some(mut soft), maximum } = getrlimit(Resource::Nofile) else { return };
    let wanted = maximum.map_or(DESCRIPTORS_WANTED, |hard| hard.min(DESCRIPTORS_WANTED));
    // rustix calls `prlimit64`. The systemd unit allows that, but not the system call `setrlimit`.
    if soft < wanted && setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum }).is_ok() {
        soft = wanted;
    }
    if soft < connections_max as u64 + DESCRIPTORS_RESERVED {
        warn!(
            "this node may open only {soft} file descriptors, so it takes fewer connections and waiting requests than \
             --connections-max {connections_max} allows: raise the hard limit (ulimit -n, LimitNOFILE) to {DESCRIPTORS_WANTED}"
        );
    }
}

/// Waits until the names that a node listens on resolve to this host. A new node doesn't wait: there a wrong name is
/// more likely a typo.
pub(super) async fn wait_for_names(options: &ServeOptions) {
    if !has_node(&options.data_dir) {
        return;
    }
    wait_for_name("--listen", &options.listen).await;
    if let Some(address) = &options.redis_listen {
        wait_for_name("--redis-listen", address).await;
    }
    if why_not_local(&options.peer_listen).await.is_some() {
        tokio::select! {
            () = wait_for_name("--peer-listen", &options.peer_listen) => {}
            // If that fails, the start reports the same error after the wait.
            Some(never) = answer_health_checks(options) => never,
        }
    }
}

async fn wait_for_name(option: &str, address: &str) {
    let mut last = String::new();
    while let Some(why) = why_not_local(address).await {
        if why != last {
            warn!("{option}: waiting for DNS: {why}");
            last = why;
        }
        sleep(POLL).await;
    }
}

async fn why_not_local(address: &str) -> Option<String> {
    check_local(&address.parse::<Endpoint>().ok().filter(is_name)?).await.err()
}

async fn answer_health_checks(options: &ServeOptions) -> Option<!> {
    let listener = listen(lookup_host(&options.listen).await.ok()?.next()?).ok()?;
    let tls = options.tls_dir.as_deref().map(Tls::open).transpose().ok()?;
    let why = "this node waits until the name in --peer-listen resolves to its host: see its log";
    serve_while_starting(&listener, tls.as_ref(), why).await
}

/// Binds a listening socket.
///
/// An address that this host lacks may still come up, as during boot, so its exit code lets a supervisor retry. Sockets
/// are bound before the data directory is locked, so a second process of the same node fails here first. It then
/// reports that the directory is in use.
pub(super) fn bind(option: &str, address: SocketAddr, data_dir: &Path) -> Result<TcpListener, Failure> {
    listen(address).map_err(|error| match error.kind() {
        ErrorKind::AddrNotAvailable => not_this_host(option, address),
        _ => Replica::in_use(data_dir)
            .map_or_else(|| Failure::usage(format!("{option}: {address}: {error}")), Failure::from),
    })
}

pub(super) fn not_this_host(option: &str, address: SocketAddr) -> Failure {
    Failure::new(Exit::Unavailable, format!("{option}: this host does not have the address {address}, or not yet"))
}

fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

#[cfg(test)]
mod tests {
    use std::net::TcpStream;
    use std::time::Duration;

    use super::*;
    use crate::system::read_lossy;

    #[tokio::test]
    async fn hundreds_of_clients_connect_while_none_is_accepted() {
        let listener = listen("127.0.0.1:0".parse().unwrap()).unwrap();
        let allowed: usize = read_lossy("/proc/sys/net/core/somaxconn").trim().parse().unwrap_or(128);
        let connect = |_| TcpStream::connect_timeout(&listener.local_addr().unwrap(), Duration::from_secs(20));
        (0..allowed.min(300)).map(connect).collect::<io::Result<Vec<_>>>().unwrap();
    }
}
