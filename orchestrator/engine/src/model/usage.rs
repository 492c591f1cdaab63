//! The resources used by each node's tasks: an index over State's task table.
//!
//! Derived, never stored. Updated by `state` when a task is added or removed; read by `placement`.

use proto_model::spec::{PortSpec, Protocol, Reservations};
use std::collections::BTreeMap;
use std::net::IpAddr;

use super::Task;

/// A port of a host: protocol, number, address (`None`: all addresses).
pub type HostPort = (Protocol, u16, Option<IpAddr>);

/// The total reservations, task count and host ports on one node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Usage {
    pub reserved: Reservations,
    pub tasks: u32,
    /// Host ports, and how many tasks hold each.
    pub host_ports: BTreeMap<HostPort, u32>,
}

// === impl Usage ===

impl Usage {
    /// Adds one task's reservations and host ports.
    pub fn hold(&mut self, wanted: &Reservations, host_ports: &[PortSpec]) {
        self.tasks += 1;
        self.reserved.cpu_millis += wanted.cpu_millis;
        self.reserved.memory_bytes += wanted.memory_bytes;
        for port in fixed(host_ports) {
            *self.host_ports.entry(port).or_default() += 1;
        }
    }

    /// Subtracts one task's reservations and host ports.
    pub fn release(&mut self, task: &Task) {
        self.tasks = self.tasks.saturating_sub(1);
        self.reserved.cpu_millis = self.reserved.cpu_millis.saturating_sub(task.reservations.cpu_millis);
        self.reserved.memory_bytes = self.reserved.memory_bytes.saturating_sub(task.reservations.memory_bytes);
        for port in fixed(&task.host_ports) {
            if let Some(count) = self.host_ports.get_mut(&port) {
                *count -= 1;
                if *count == 0 {
                    self.host_ports.remove(&port);
                }
            }
        }
    }

    /// Is this host port held? No address means all addresses.
    pub fn has_port(&self, port: &PortSpec) -> bool {
        self.host_ports.keys().any(|(protocol, number, ip)| {
            *protocol == port.protocol
                && *number == port.published
                && (ip.is_none() || port.host_ip.is_none() || *ip == port.host_ip)
        })
    }
}

/// The ports with an explicit host port number; the agent picks a free port for the others.
fn fixed(ports: &[PortSpec]) -> impl Iterator<Item = HostPort> + '_ {
    ports.iter().filter(|p| p.published != 0).map(|p| (p.protocol, p.published, p.host_ip))
}
