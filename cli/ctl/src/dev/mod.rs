//! The dev cluster: one node on this machine, run in this process or in the background. Called by `command/dev`.

pub mod checks;
pub mod config;
pub mod daemon;
pub mod embedded;
pub mod home;
pub mod turn;

pub(crate) use embedded::embedded;
