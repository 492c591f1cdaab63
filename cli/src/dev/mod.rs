//! The dev cluster: one node on this machine, run in this process or in the background.
//!
//! Only `cluster`, `turn` and `built` import the server and agent crates. Called by `command/dev`.

pub mod built;
pub mod checks;
pub mod cluster;
pub mod daemon;
pub mod home;
pub mod turn;

/// A dev cluster's agent starts its data plane from ctl's own file.
pub use agent_dataplane::program as dataplane;
