//! The node's network: service addresses and separation in the kernel, and published ports.
//!
//! `ruleset` decides what the kernel should hold and `kernel` makes it so, through `nftables`, `routes` and `conntrack`.
//! `overlay` connects the nodes, through `vxlan` and `wireguard`; `peer_probe` tests the tunnels, `tunnel_problem` words it.
//! `egress` restricts previews and builds, and `calls` counts connections; both read their sets through `counters`.
//! `namespace` sets up each container's side. The bridge itself is Docker's. `dataplane` runs all of this.

pub mod beacon;
pub mod calls;
pub mod changes;
mod commits;
pub mod connections;
mod conntrack;
mod counters;
pub mod dial_log;
pub mod egress;
mod entry_zones;
pub mod forwarder;
pub mod kernel;
pub mod namespace;
mod netlink;
pub mod nftables;
pub mod overlay;
pub mod peer_probe;
pub mod plan;
pub mod port_holder;
mod routes;
pub mod ruleset;
pub mod service_elements;
mod set_elements;
mod tunnel_problem;
mod vxlan;
pub mod wireguard;
