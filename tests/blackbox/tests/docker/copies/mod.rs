//! Data outlives its host, and its cluster.

pub mod backups;
mod chores;
mod contents;
mod faults;
mod interruptions;
mod library;
mod overlap;
mod own_snapshots;
mod postgres;
mod rehearsals;
mod restore_tests;
mod setup;
mod upgrade;
