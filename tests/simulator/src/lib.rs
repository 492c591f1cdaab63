//! The simulator. It is a crate of its own so that it is optimised in test builds, and the rest of the harness is not.
//!
//! `sim`: a whole cluster in one thread, from a seed. `invariants`: what it must keep, one file per promise.
//! `sim::causes`: the same cluster under one known fault, which must be the first cause that is named.
//! `sim::commands`: one State, under every kind of command.
//! `sim::copies`: standby copies and backups, under restores, rollbacks, wiped disks and failovers.
//! `sim::council`: several servers, the same way, with promises of their own.
//! `sim::data`: volumes and host paths, under edits of the file and what happens on hosts.
//! `sim::features`: generated projects that combine features, under faults and updates.
//! `sim::clocks`: all that expires or is scheduled, under wall clocks that jump both ways.
//! `sim::jobs`: a schedule, under leaders that die and clocks that jump.
//! `sim::traffic`: a site, under days of visitors, scanners, deploys and outages.

pub mod invariants;
pub mod node_info;
pub mod sim;
