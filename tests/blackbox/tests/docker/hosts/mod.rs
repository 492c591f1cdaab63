//! Promise: hosts come and go, and nobody is woken. Three hosts with engines of their own.
//!
//! `make hosts` runs the long forms.

mod addresses;
mod alerts;
mod causes;
mod election;
mod engine_stop;
mod fence;
mod floating_address;
mod last_release;
mod over_ssh;
pub mod receivers;
mod service;
mod shutdown;
mod silence;
mod stale_reports;
mod volumes;
