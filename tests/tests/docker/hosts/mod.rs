//! Promise: hosts come and go, and nobody is woken. Three hosts with engines of their own.
//!
//! `make hosts` runs the long forms.

mod fence;
mod service;
pub mod setup;
mod silence;
mod swarm;
mod volumes;
