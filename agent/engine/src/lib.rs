//! The agent's decision logic: computes a node's next actions from assigned, observed and remembered state.
//!
//! No clock, I/O, logging, randomness or hash order: `now` is an argument. Called by the worker and the simulator.
//!
//! One iteration: update [`Observed`], call [`Memory::fold`], get actions from [`diff`], call [`Memory::begin`] for
//! each, and [`Memory::settle`] when one finishes.

pub mod action;
pub mod backoff;
pub mod data;
pub mod diff;
pub mod endpoints;
pub mod health;
pub mod memory;
pub mod observed;
pub mod settle;
pub mod task_state;
pub mod volumes;

#[cfg(test)]
mod properties;
#[cfg(test)]
mod scripts;
#[cfg(any(test, feature = "world"))]
pub mod world;

pub use action::{Action, Step};
pub use diff::{diff, next_deadline, orphans};
pub use endpoints::own_endpoints;
pub use memory::{Memory, TaskMemory};
pub use observed::{Container, ContainerState, Observed};
pub use settle::{Outcome, Removal, StepFailure};
