//! The data plane: a process beside the agent that answers names, forwards published ports and keeps the kernel's rules.
//! It goes on while the agent is stopped, killed or upgraded.
//!
//! In the agent: `planner` works out the plan, `containers` sets up namespaces, `client` sends the plan and starts the
//! process, `gate` makes starts and stops wait for it, `key_rotation` renews the WireGuard key, `certificates` fetches
//! the gateway's. In the process: `program` and `handover` around `server`, and `ingress` for the gateway.

pub mod certificates;
pub mod client;
pub mod containers;
pub mod gate;
mod handover;
pub mod ingress;
pub mod key_rotation;
pub mod planner;
pub mod program;
pub mod protocol;
pub mod server;
