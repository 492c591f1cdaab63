//! Whole commands against a scripted server.

mod audit;
mod check;
mod commands;
mod copies;
mod events;
pub(crate) mod fake;
mod fake_copies;
mod job;
mod lifecycle;
mod plan;
