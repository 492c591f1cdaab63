//! Projections of State: what nodes are told.
//!
//! Each node gets its own `assignment` set, with the part about data from `data_assignment` and `kept_paths`;
//! `affected_nodes` says whose set a change can touch. All nodes get the same `endpoint` table, to which the other modules
//! contribute.

pub mod affected_nodes;
pub mod assignment;
pub mod console;
mod data_assignment;
pub(crate) mod discovery;
pub mod endpoint;
pub mod exports;
pub(crate) mod fingerprints;
pub mod gateway;
mod kept_paths;
mod local_hosts;
pub mod overlay;
mod zone;
