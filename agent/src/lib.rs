//! The node agent: runs assigned tasks on Docker, serves DNS and forwards published ports.
//!
//! `engine` decides, `worker` acts through `runtime`, `session` talks to a server, `ledger` persists, `node` wires.

pub mod admission;
pub mod args;
pub mod artifacts;
mod builds;
mod calls;
pub mod clock;
mod concurrency;
mod conditions;
mod config;
mod copies;
mod data_watch;
pub mod dataplane;
mod disks;
pub mod doctor;
mod export;
pub mod files;
pub mod fingerprint;
mod halt;
pub mod history;
pub mod hooks;
mod host_checks;
mod host_path;
pub mod identity;
pub mod images;
mod later_fields;
pub mod ledger;
pub mod link;
mod listening;
mod load;
pub mod log_streams;
pub mod node;
mod postgres;
pub mod prober;
mod processes;
pub mod program;
mod replication;
pub mod reporter;
pub mod runtime;
mod secret_memory;
pub mod self_test;
pub mod session;
pub mod shutdown;
mod sources;
pub mod streams;
mod task_paths;
mod thrashing;
pub mod view;
pub mod watchdog;
pub mod worker;

pub use builds::BuildLimits;
pub use config::{AgentError, Config};
pub use halt::{teardown, teardown_at};
pub use node::{run, run_on};

pub use agent_engine as engine;
