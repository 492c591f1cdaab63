//! Binding a published port, and saying why it cannot be bound.
//!
//! Never reads from a socket. `forwarder` calls it.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;

use proto::command;
use proto::compat::causes::NO_SUCH_ADDRESS;
use proto::id::ServiceKey;
use proto::spec::{PortRange, PortSpec, Protocol};
use socket2::{Domain, Socket, Type};

const BACKLOG: i32 = 1_024;
/// `SO_RCVBUF` of a published UDP port, subject to the kernel's limit.
const RECEIVE_BUFFER_BYTES: usize = 1 << 20;
/// With port 0: attempts to find a port that is free for both IPv4 and IPv6.
const ANY_PORT_ATTEMPTS: usize = 16;

/// Binds the first free port of `ports`, on `host_ip` or else on all addresses of both families.
pub(crate) fn bind(protocol: Protocol, host_ip: Option<IpAddr>, ports: RangeInclusive<u16>) -> io::Result<Vec<Socket>> {
    first_free(host_ip, ports, if protocol == Protocol::Tcp { tcp } else { udp })
}

fn tcp(address: SocketAddr) -> io::Result<Socket> {
    let socket = new(address, Type::STREAM)?;
    // Connections of a previous listener that are still closing must not keep the port.
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket)
}

fn udp(address: SocketAddr) -> io::Result<Socket> {
    let socket = new(address, Type::DGRAM)?;
    socket.set_recv_buffer_size(RECEIVE_BUFFER_BYTES)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

fn new(address: SocketAddr, kind: Type) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), kind, None)?;
    socket.set_nonblocking(true)?;
    // The node's resolver has this port on the bridge, and keeps it: the socket with the more specific address wins.
    if address == (Ipv4Addr::UNSPECIFIED, crate::dns::PORT).into() {
        socket.set_reuse_address(true)?;
        socket.set_reuse_port(true)?;
    }
    if address.is_ipv6() {
        // IPv4 has a socket of its own, so that clients and errors keep their family.
        socket.set_only_v6(true)?;
    }
    Ok(socket)
}

fn first_free(
    host_ip: Option<IpAddr>,
    ports: RangeInclusive<u16>,
    bind: impl Fn(SocketAddr) -> io::Result<Socket>,
) -> io::Result<Vec<Socket>> {
    let mut taken = io::Error::from(ErrorKind::AddrInUse);
    for port in ports {
        match all(host_ip, port, &bind) {
            Err(error) if error.kind() == ErrorKind::AddrInUse => taken = error,
            outcome => return outcome,
        }
    }
    Err(taken)
}

fn all(host_ip: Option<IpAddr>, port: u16, bind: impl Fn(SocketAddr) -> io::Result<Socket>) -> io::Result<Vec<Socket>> {
    let mut attempts = if port == 0 { ANY_PORT_ATTEMPTS } else { 1 };
    loop {
        attempts -= 1;
        let outcome = match host_ip {
            Some(ip) => Ok(vec![bind(SocketAddr::new(ip, port))?]),
            None => both(port, &bind),
        };
        match outcome {
            Err(error) if error.kind() == ErrorKind::AddrInUse && attempts > 0 => {}
            outcome => return outcome,
        }
    }
}

/// IPv4 always, IPv6 where the host has it.
fn both(port: u16, bind: impl Fn(SocketAddr) -> io::Result<Socket>) -> io::Result<Vec<Socket>> {
    let v4 = bind((Ipv4Addr::UNSPECIFIED, port).into())?;
    let port = port_of(&v4)?;
    match bind((Ipv6Addr::UNSPECIFIED, port).into()) {
        Ok(v6) => Ok(vec![v4, v6]),
        Err(error) if error.kind() == ErrorKind::AddrInUse => Err(error),
        Err(error) => {
            tracing::debug!(%error, port, "the port is published on IPv4 only");
            Ok(vec![v4])
        }
    }
}

pub(super) fn port_of(socket: &Socket) -> io::Result<u16> {
    let address = socket.local_addr()?;
    Ok(address.as_socket().map_or(0, |address| address.port()))
}

// === Problems ===

/// Why `port` could not be bound, and what to do.
pub(super) fn problem(port: &PortSpec, error: &io::Error) -> String {
    let number = port.published;
    let named = format!("port {number}/{}", port.protocol.as_str());
    if let (ErrorKind::AddrInUse, Some(among)) = (error.kind(), port.among) {
        let PortRange { first, last } = among;
        let protocol = port.protocol.as_str();
        return format!(
            "none of the ports {first}-{last}/{protocol} is free on this host: widen the range; retrying every second"
        );
    }
    match error.kind() {
        ErrorKind::AddrInUse => format!(
            "{named} is already in use by another program on this host: stop it (`{}` shows the program) or publish \
             another port; retrying every second",
            command!("ss -lnptu 'sport = :{}'", number)
        ),
        ErrorKind::PermissionDenied => {
            format!("{named} is privileged: to publish a port below 1024, run the agent as root")
        }
        ErrorKind::AddrNotAvailable => {
            let ip = port.host_ip.map(|ip| ip.to_string()).unwrap_or_default();
            format!(
                "{named}: {NO_SUCH_ADDRESS} {ip}: add the address to the host, or omit it to publish the port on all \
             addresses"
            )
        }
        _ => format!("{named} cannot be bound: {error}"),
    }
}

/// The error message for two services that publish the same host port.
pub(super) fn already_published(port: &PortSpec, holder: &ServiceKey) -> String {
    let (number, protocol) = (port.published, port.protocol.as_str());
    format!(
        "port {number}/{protocol} is already published by {holder} on this host: change the published port of one \
         of the two services"
    )
}
