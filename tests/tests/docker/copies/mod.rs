//! Data outlives its host, and its cluster.

mod backups;
mod faults;
mod interruptions;
mod postgres;
mod setup;
