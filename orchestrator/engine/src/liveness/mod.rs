//! Whether a node is alive, and what may happen to its tasks when it is not.

pub mod failover;
pub mod lease;
