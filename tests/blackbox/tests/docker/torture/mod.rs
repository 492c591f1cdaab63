//! Promises about a Docker Engine, containers and resources that misbehave.

mod answers;
mod containers;
mod engine;
mod resources;
