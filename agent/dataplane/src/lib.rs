//! The data plane: a process beside the agent that answers DNS queries, forwards published ports, runs the gateway and
//! keeps the kernel's network rules. It goes on while the agent is stopped, killed or upgraded.
//!
//! The agent sends it a `NetworkPlan` through `client` and `protocol`. In the process, `program` and `handover` surround
//! `server`, which makes `resolver`, `network`, `ingress`, `public_dns` and `discovery` follow the plan. `fence` runs in both
//! processes. This crate knows neither Docker nor the servers.

pub mod client;
pub mod demand;
pub mod discovery;
pub mod dns;
pub mod fence;
mod handover;
mod health;
pub mod ingress;
mod meter;
pub mod network;
pub mod process;
pub mod program;
pub mod protocol;
pub mod public_dns;
pub mod publish;
mod resolver;
pub mod server;
pub mod sockets;
