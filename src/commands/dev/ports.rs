//! The addresses of the nodes: those that the options name, or free ones for port 0.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};

use tokio::net::{TcpSocket, TcpStream};

use super::{DevArgs, reached_at};
use crate::output::Failure;

/// A node's peer port is its client port plus this offset.
const PEER_PORT_OFFSET: u16 = 100;

/// The ports of one node. They stay the same when it is restarted.
pub(super) struct Ports {
    pub(super) client: Port,
    pub(super) peer: Port,
    pub(super) redis: Option<Port>,
}

/// An address on which a node can listen.
pub(super) struct Port {
    pub(super) address: SocketAddr,
    /// Both ends of the connection that reserves a port which the system chose.
    _reservation: Option<[TcpStream; 2]>,
}

impl Ports {
    /// Finds the ports of the node with this id. Do that for all nodes before any starts: if a node of another cluster
    /// had one of the ports, the new nodes would join that cluster.
    pub(super) async fn of(id: u16, args: &DevArgs) -> Result<Self, Failure> {
        let client = Port::new(args.listen, args.port, id - 1).await.map_err(unusable)?;
        let peer =
            Port::new(Ipv4Addr::LOCALHOST.into(), args.port, PEER_PORT_OFFSET + id - 1).await.map_err(unusable)?;
        let redis = match args.redis_listen {
            Some(first) => Some(Port::new(first.ip(), first.port(), id - 1).await.map_err(unusable_for_redis)?),
            None => None,
        };
        Ok(Self { client, peer, redis })
    }
}

impl Port {
    /// Checks that the port `first + offset` is free, or reserves any port if `first` is 0.
    async fn new(ip: IpAddr, first: u16, offset: u16) -> Result<Self, (SocketAddr, io::Error)> {
        if first == 0 {
            return Self::reserve(ip).await.map_err(|error| ((ip, 0).into(), error));
        }
        let address = SocketAddr::new(ip, first + offset);
        TcpListener::bind(address).map(|_| Self { address, _reservation: None }).map_err(|error| (address, error))
    }

    /// Lets the system choose a port, and keeps a connection to it open.
    ///
    /// The system gives a port that has a connection to nobody else. But a node can listen on it with `SO_REUSEADDR`, as
    /// any restarted server does. Nothing listens while the node is down, so its clients are refused and fail over.
    async fn reserve(ip: IpAddr) -> io::Result<Self> {
        let socket = if ip.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.bind((ip, 0).into())?;
        // Linux needs the option on this socket too. If it were set earlier, BSD could choose a reserved port.
        socket.set_reuseaddr(true)?;
        let listener = socket.listen(8)?;
        let address = listener.local_addr()?;
        let near = TcpStream::connect((reached_at(ip), address.port())).await?;
        loop {
            let (far, from) = listener.accept().await?;
            // A client of an earlier cluster may still be calling this port.
            if from == near.local_addr()? {
                return Ok(Self { address, _reservation: Some([near, far]) });
            }
        }
    }
}

fn unusable((address, error): (SocketAddr, io::Error)) -> Failure {
    if error.kind() == io::ErrorKind::AddrNotAvailable {
        return Failure::usage(format!("--listen: this host does not have the address {}", address.ip()));
    }
    let advice = "Is another `lockstead dev` running? Choose other ports, as in --port 9000";
    Failure::usage(format!("port {} can't be used: {error}. {advice}", address.port()))
}

fn unusable_for_redis((address, error): (SocketAddr, io::Error)) -> Failure {
    Failure::usage(format!("--redis-listen: {address} can't be used: {error}"))
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    /// Linux picks ports at random. Of so many that were only found free, some would be equal.
    #[tokio::test]
    async fn a_reserved_port_is_not_chosen_again_and_a_node_can_listen_on_it() {
        let mut reserved = Vec::new();
        for _ in 0..100 {
            reserved.push(Port::reserve(Ipv4Addr::LOCALHOST.into()).await.unwrap());
        }
        let addresses: HashSet<_> = reserved.iter().map(|port| port.address).collect();
        for _ in 0..2_000 {
            let chosen = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
            assert!(!addresses.contains(&chosen), "{chosen}");
        }
        TcpListener::bind(reserved[0].address).unwrap();
    }
}
