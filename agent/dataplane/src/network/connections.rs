//! Whether a container still has clients, read from its own socket table.
//!
//! That counts every client alike: through a published port, a service address or the task's address.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use proto::sync::Mutex;

// Socket states in /proc/net/tcp.
const ESTABLISHED: &str = "01";
const SYN_RECEIVED: &str = "03";
const CLOSE_WAIT: &str = "08";
pub(super) const LISTEN: &str = "0A";

/// Addresses of draining tasks that still have clients. The worker asks before it stops one.
#[derive(Debug, Clone, Default)]
pub struct Connections(Arc<Mutex<BTreeSet<IpAddr>>>);

impl Connections {
    pub fn replace(&self, connected: BTreeSet<IpAddr>) {
        *self.0.lock() = connected;
    }

    pub fn reach(&self, addresses: &[IpAddr]) -> bool {
        let connected = self.0.lock();
        addresses.iter().any(|address| connected.contains(address))
    }
}

/// Whether another host is connected to a listening TCP port in the network namespace of this process.
pub async fn has_clients(pid: i64) -> bool {
    let look = move || lists_clients(&(socket_table(pid, "tcp") + &socket_table(pid, "tcp6")));
    tokio::task::spawn_blocking(look).await.unwrap_or(false)
}

/// Whether a socket in the network namespace of this process takes UDP on all IPv6 addresses at `port`.
pub(super) fn takes_udp6(pid: i64, port: u16) -> bool {
    socket_table(pid, "udp6").contains(&format!(": {:032}:{port:04X} ", 0))
}

pub(super) fn socket_table(pid: i64, protocol: &str) -> String {
    std::fs::read_to_string(format!("/proc/{pid}/net/{protocol}")).unwrap_or_default()
}

fn lists_clients(table: &str) -> bool {
    clients_in(table).next().is_some()
}

/// The address and port of each client that `has_clients` counts, as the kernel writes them. It blocks.
pub fn clients(pid: i64) -> BTreeSet<String> {
    clients_in(&(socket_table(pid, "tcp") + &socket_table(pid, "tcp6"))).map(str::to_owned).collect()
}

fn clients_in(table: &str) -> impl Iterator<Item = &str> {
    let sockets = table.lines().filter_map(|line| {
        let mut columns = line.split_ascii_whitespace().skip(1);
        Some((columns.next()?.split_once(':')?, columns.next()?, columns.next()?))
    });
    let listening: BTreeSet<&str> =
        sockets.clone().filter(|(.., state)| *state == LISTEN).map(|(own, ..)| own.1).collect();
    sockets.filter_map(move |((address, port), peer, state)| {
        let is_open = matches!(state, ESTABLISHED | SYN_RECEIVED | CLOSE_WAIT);
        (is_open && listening.contains(port) && !peer.starts_with(address)).then_some(peer)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_open_connections_from_others_to_a_listening_port_are_clients() {
        let with = |socket| lists_clients(&format!("sl local rem st\n0: 00000000:0050 00000000:0000 0A\n1: {socket}"));
        assert!(with("0200D20A:0050 0300D20A:9C40 01"));
        assert!(with("0200D20A:0050 0300D20A:9C40 08"), "half closed, and waiting for its answer");
        assert!(!with("0200D20A:0050 0300D20A:9C40 06"), "closed");
        assert!(!with("0200D20A:9C40 0300D20A:1538 01"), "its own connection to a database");
        assert!(!with("0100007F:0050 0100007F:9C40 01"), "from itself");
    }
}
