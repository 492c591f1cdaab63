//! The control plane's logic as pure functions over State: the state machine, the reconciler and the scheduler.
//!
//! Deterministic: no clock (`now` is an argument), randomness, I/O, logging or hash order. Only `apply` writes State,
//! and it has no side effects. `reconcile` is level-triggered, and its plan fully specifies each change. A test limits
//! imports to the pure parts of std, serde, thiserror, imbl and proto's domain types. Called by `raft` (apply),
//! `leader` (reconcile, next_deadline), `dispatcher` and `api` (derived views).
//!
//! # Layers
//! The modules form no import cycles. A module imports only from its own layer and the layers before it:
//!
//! 1. Data: `model`, `notice`, `outcome`, `words` and `state`; and `liveness`.
//! 2. Entries of the log: `reason`, `plan` and `command`.
//! 3. Rules, which answer questions about a State: `placement`, `networking`, `dependency`, `jobs`, `copies`, `load`,
//!    `outages`, `git`, `image_updates` and `clock_watch`.
//! 4. `projection`, which computes what nodes are told.
//! 5. What State may accept: `adoption`, `lineage`, `admission`, `shipping` and `pools`.
//! 6. `apply`, which writes State, and `reconcile`, which plans.

pub mod admission;
pub mod adoption;
pub mod apply;
pub mod claim;
pub mod clock_watch;
pub mod command;
pub mod copies;
mod dependency;
pub mod git;
pub mod image_updates;
pub mod jobs;
pub mod lineage;
pub mod liveness;
pub mod load;
pub mod model;
pub mod networking;
pub mod notice;
pub mod outages;
pub mod outcome;
pub mod placement;
pub mod plan;
pub mod pools;
pub mod projection;
pub mod quota;
pub mod reason;
pub mod reconcile;
pub mod shipping;
pub mod state;
pub mod words;

pub use apply::apply;
pub use command::{Command, Stamped, Steer};
pub use liveness::lease::Leases;
pub use outcome::{Outcome, Rejection};
pub use plan::Plan;
pub use projection::assignment::{AssignmentProjection, assignments};
pub use projection::endpoint::{EndpointProjection, endpoints};
pub use reason::Reason;
pub use reconcile::{next_deadline, reconcile};
pub use state::{
    ALERTS, CONTENTS, FAILOVER, FIRST_RELEASE, INVENTORIES, ISOLATION, NETWORK_CONDITIONS, NODE_REMOVAL, POOLS,
    SCHEDULES, SHIPPING, SHUTDOWNS, SLOT_VOLUMES, STATE_VERSION, State, WIREGUARD,
};
