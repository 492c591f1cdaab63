//! Promise: hosts come and go, and nobody is woken. Three hosts with engines of their own.
//!
//! `make hosts` runs the long forms.

mod addresses;
mod fence;
mod over_ssh;
mod service;
pub mod setup;
mod shutdown;
mod silence;
mod swarm;
mod volumes;
