//! The harness of the tests that span crates.
//!
//! `scenario`: scripts against the orchestrator's engine, with transcripts that are compared byte for byte.
//! `sim`: the simulator, from `tests/simulator`.
//! `lab`: servers as processes on hosts of their own; `lab_node`: a real agent that joins them.
//! `disk`: what a server keeps its data on, and how that fails; `writer`: who was told that a write is done.
//! `crowd`: a thousand who write at once.
//! `council`: several servers in this process.
//! `site`: a server with TCP listeners, and who joins it.
//! The other modules come from `tests/blackbox`.

pub mod council;
pub mod crowd;
pub mod disk;
pub mod lab;
pub mod lab_node;
pub mod scenario;
pub mod site;
pub mod writer;

pub use tests_blackbox::{bare_session, docker, gateway, many_services, own_process, programs, scratch};
pub use tests_simulator::sim;
