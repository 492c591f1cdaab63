//! Promise: under faults no acknowledged change is lost and no container is touched without need, and the cluster comes
//! back from the loss of its servers.
//!
//! `make chaos` runs the long forms; docs/internals/chaos.md says what is checked.

mod assumptions;
mod clients;
mod database;
mod deploys;
mod faults;
mod fencing;
mod follower;
mod history;
mod links;
mod losses;
mod resources;
mod rounds;
mod snapshots;
mod witness;
mod world;
