//! Data outlives its host, and its cluster.

mod backups;
mod faults;
mod postgres;
mod setup;
