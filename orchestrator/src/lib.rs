//! The control plane: State replicated by Raft, the leader's reconcile loop, and gRPC APIs for operators and agents.

pub mod access;
mod alerts;
pub mod api;
pub mod artifacts;
pub mod audit_log;
mod certificates;
pub mod copies;
pub mod dispatcher;
pub mod enrolment;
mod errors;
mod event_export;
pub mod forward;
mod http_client;
mod image_ports;
mod images;
mod jobs;
pub mod leader;
mod leading;
pub mod listener;
pub mod load;
pub mod membership;
mod metrics;
mod not_leader;
mod openid;
pub mod pki;
pub mod program;
mod registry_logins;
mod rest;
mod restore;
pub mod rotation;
pub mod server;
pub mod servers;
pub mod switchboard;
mod test_slack;

pub use orchestrator_engine as engine;
pub use orchestrator_raft as raft;
