//! Installs and starts a server or agent on this host, through systemd or else as plain processes.
//!
//! `layout`, `units` and `unit_words` compute paths, arguments and files (pure). `install`, `systemd` and `processes` act,
//! and `supervisor` chooses between the last two. Uses the programs only through their command lines.

pub mod agent_files;
pub mod files;
pub mod install;
pub mod layout;
pub mod processes;
pub mod restic;
pub mod saved_flags;
pub mod supervisor;
pub mod survey;
pub mod systemd;
mod unit_words;
pub mod units;
