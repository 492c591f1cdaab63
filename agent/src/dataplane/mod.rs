//! The agent's side of the data plane, whose process is the crate `agent-dataplane`.
//!
//! `planner` works out the plan, `containers` sets up network namespaces, `gate` makes starts and stops wait for the
//! data plane, `key_rotation` renews the WireGuard key, and `certificates` fetches the gateway's certificates.

pub mod certificates;
pub mod containers;
pub mod gate;
pub mod key_rotation;
pub mod planner;
