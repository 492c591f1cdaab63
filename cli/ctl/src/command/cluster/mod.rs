//! `ctl cluster`: creates, extends, upgrades and recovers a cluster.

pub mod adopt;
pub mod rotate_key;
pub mod set_up;
pub mod settings;
pub mod upgrade;
mod upgrade_backup;

// These run a server or an agent on this machine.
#[cfg(target_os = "linux")]
pub(super) mod host_programs;
#[cfg(target_os = "linux")]
pub mod install;
#[cfg(target_os = "linux")]
pub mod leave;
#[cfg(target_os = "linux")]
pub mod local;
#[cfg(target_os = "linux")]
pub mod release_commits;
#[cfg(target_os = "linux")]
pub mod restore;
#[cfg(target_os = "linux")]
mod upgrade_host;
