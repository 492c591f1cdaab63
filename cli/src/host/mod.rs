//! Starts a server or agent on this host, through systemd or else as plain processes.
//!
//! `layout` and `units` compute paths, arguments and files (pure); `processes` acts. Uses the programs only through
//! their command lines. Called by `command/cluster`.

pub mod agent_files;
pub mod layout;
pub mod processes;
pub mod saved_flags;
pub mod units;
