//! One module per command of ctl, or per pair such as `exec` and `attach`. Each takes the session and its arguments, and
//! returns an exit code or a failure.

pub mod alert;
pub mod apply;
pub mod backup;
pub mod build;
pub mod check;
pub mod cluster;
pub mod completion;
pub mod config;
pub mod console;
pub mod context;
pub mod cp;
pub mod delete;
pub mod describe;
#[cfg(target_os = "linux")]
pub mod dev;
pub mod dns;
pub mod doctor;
pub mod env;
pub mod events;
pub mod exec;
pub mod export;
pub mod gateway;
pub mod get;
mod incidents;
pub mod lifecycle;
pub mod logs;
pub mod man_pages;
pub mod mcp;
mod neighbours;
pub mod node;
mod node_disks;
pub mod operator;
pub mod permission;
pub mod plan;
pub mod port_forward;
pub mod preview;
pub mod pull;
pub mod quota;
pub mod registry;
mod revocation;
mod roles;
pub mod rollout;
pub mod run;
pub mod scale;
pub mod schema;
pub mod secret;
pub mod server;
mod set_aside;
pub mod source;
pub mod take_over;
pub mod token;
pub mod top;
pub mod update_images;
pub mod version;
pub mod volume;
pub mod why;

#[cfg(test)]
pub(crate) mod tests;
