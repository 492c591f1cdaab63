//! Data outlives its host, and its cluster.

pub mod backups;
mod chores;
mod contents;
mod faults;
mod interruptions;
mod library;
mod overlap;
mod own_snapshots;
mod point_in_time;
mod point_in_time_clocks;
mod point_in_time_faults;
mod postgres;
mod rehearsals;
mod restore_tests;
pub mod setup;
mod upgrade;
