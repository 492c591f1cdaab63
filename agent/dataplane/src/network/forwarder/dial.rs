//! Connects to an endpoint from the client's own address (`IP_TRANSPARENT`), so that the container sees who calls.
//!
//! Clients on loopback or in the cluster's containers are shown as the node's gateway, as under Docker. So are IPv6
//! clients of a program that listens on IPv4 only, and clients on the task's own host that enter through another node.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};
use std::time::Duration;

use proto::ranges::Cidr;
use socket2::{Domain, Socket, Type};
use tokio::net::{TcpSocket, TcpStream, UdpSocket};
use tokio::sync::watch;

use crate::network::connections::takes_udp6;
use crate::network::plan::link_local;

/// A container's own firewall may drop IPv6 silently; IPv4 is tried after this.
const IPV6_WITHIN: Duration = Duration::from_millis(500);

/// The endpoints whose replies to a foreign address the kernel routes back to the forwarder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReturnPath {
    pub containers: Cidr,
    pub bridge_index: u32,
    /// Process ids of the containers that have an IPv6 link-local address, by their IPv4 address.
    pub ipv6: BTreeMap<Ipv4Addr, i64>,
    /// The addresses of the other nodes' hosts, each with the subnet of that node's containers.
    pub hosts: Vec<(Ipv4Addr, Cidr)>,
}

impl ReturnPath {
    /// A host drops what arrives from outside with one of its own addresses as the source.
    fn is_host_of(&self, client: Ipv4Addr, task: Ipv4Addr) -> bool {
        self.hosts.iter().any(|(host, subnet)| *host == client && subnet.contains(task))
    }
}

/// Without a return path it connects from the node's own address.
#[derive(Debug, Clone)]
pub struct Dialer(pub watch::Receiver<Option<ReturnPath>>);

impl Dialer {
    pub(super) async fn tcp(&self, client: SocketAddr, endpoint: SocketAddr) -> io::Result<TcpStream> {
        match self.transparent_target(client, endpoint, |_| true) {
            Some(target) if target.is_ipv4() => return tcp_as(client, target).await,
            Some(target) => {
                if let Ok(Ok(stream)) = tokio::time::timeout(IPV6_WITHIN, tcp_as(client, target)).await {
                    return Ok(stream);
                }
            }
            None => {}
        }
        TcpStream::connect(endpoint).await
    }

    pub(super) async fn udp(&self, client: SocketAddr, endpoint: SocketAddr) -> io::Result<UdpSocket> {
        let target = self.transparent_target(client, endpoint, |pid| takes_udp6(pid, endpoint.port()));
        let socket = match target {
            Some(_) => {
                let socket = bound_to(client, Type::DGRAM).or_else(|_| bound_to(any_port(client), Type::DGRAM))?;
                UdpSocket::from_std(socket.into())?
            }
            None if endpoint.is_ipv4() => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?,
            None => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).await?,
        };
        socket.connect(target.unwrap_or(endpoint)).await?;
        Ok(socket)
    }

    /// The endpoint's address in the client's family, if the client's address can be kept.
    fn transparent_target(
        &self,
        client: SocketAddr,
        endpoint: SocketAddr,
        takes_ipv6: impl Fn(i64) -> bool,
    ) -> Option<SocketAddr> {
        let path = self.0.borrow();
        let (Some(path), IpAddr::V4(task)) = (&*path, endpoint.ip()) else { return None };
        match client.ip() {
            from if from.is_loopback() || !path.containers.contains(task) => None,
            IpAddr::V4(from) => (!path.containers.contains(from) && !path.is_host_of(from, task)).then_some(endpoint),
            IpAddr::V6(from) => (!from.is_unicast_link_local() && takes_ipv6(*path.ipv6.get(&task)?))
                .then(|| SocketAddrV6::new(link_local(task), endpoint.port(), 0, path.bridge_index).into()),
        }
    }
}

/// Uses the client's port, too: that saves the kernel a search for a free one.
async fn tcp_as(client: SocketAddr, endpoint: SocketAddr) -> io::Result<TcpStream> {
    let from =
        async |source| TcpSocket::from_std_stream(bound_to(source, Type::STREAM)?.into()).connect(endpoint).await;
    match from(client).await {
        Err(error) if matches!(error.kind(), io::ErrorKind::AddrInUse | io::ErrorKind::AddrNotAvailable) => {
            from(any_port(client)).await
        }
        outcome => outcome,
    }
}

fn any_port(client: SocketAddr) -> SocketAddr {
    SocketAddr::new(client.ip(), 0)
}

fn bound_to(source: SocketAddr, kind: Type) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(source), kind.nonblocking(), None)?;
    match source {
        SocketAddr::V4(_) => socket.set_ip_transparent_v4(true)?,
        SocketAddr::V6(_) => socket.set_ip_transparent_v6(true)?,
    }
    // Two UDP sockets with the same addresses would get each other's replies; TCP refuses the second connect.
    socket.set_reuse_address(kind == Type::STREAM)?;
    socket.bind(&source.into())?;
    Ok(socket)
}
