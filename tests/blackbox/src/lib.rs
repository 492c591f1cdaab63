//! The harness of the tests that see server, agent and ctl only from outside. It links none of the three, so a change to
//! them compiles nothing here.
//!
//! `docker`: real programs on real engines. `programs`: where the programs under test are.
//! `gateway`: the proxy in this process, with its backends and clients.
//! `api` and `bare_session`: calls of an operator and of an agent.
//! `many_services`: the endpoints of thousands of services. `own_process`: for a test that changes its whole process.
//! `scratch`: a temporary directory that agents may mount in.

pub mod api;
pub mod bare_session;
pub mod docker;
pub mod gateway;
pub mod many_services;
pub mod own_process;
pub mod programs;
pub mod scratch;

// These are shared as files, because the simulator's crate links the server.
#[path = "../../simulator/src/node_info.rs"]
mod node_info;
#[path = "../../simulator/src/sim/rng.rs"]
pub mod rng;

/// The folder `tests` of the workspace.
pub const TESTS_DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
