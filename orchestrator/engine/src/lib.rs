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
//! 1. Data: `model`, `outcome`, `words` and `state`.
//! 2. Entries of the log: `reason`, `plan` and `command`.
//! 3. Rules, which answer questions about a State: `placement`, `lease`, `failover`, `moves`, `rebalance`, `shutdown`,
//!    `slot_set`, `networks`, `routes`, `zone`, `certificates`, `images`, `dependency`, `jobs`, `copies`, `load`,
//!    `sources` and `previews`.
//! 4. `projection`, which computes what nodes are told.
//! 5. What State may accept: `admission`, `isolation`, `artifacts`, `pools` and `adoption`.
//! 6. `apply`, which writes State, and `reconcile`, which plans.
//! 7. Views for operators: `explain`, `dry_run` and `host_paths`.

pub mod admission;
pub mod adoption;
pub mod apply;
pub mod artifacts;
pub mod certificates;
pub mod command;
pub mod copies;
mod dependency;
pub mod dry_run;
pub mod explain;
pub mod failover;
pub mod host_paths;
pub mod images;
pub mod isolation;
pub mod jobs;
pub mod lease;
pub mod load;
pub mod model;
pub mod moves;
pub mod networks;
pub mod outcome;
pub mod placement;
pub mod plan;
pub mod pools;
pub mod previews;
pub mod projection;
pub mod reason;
pub mod rebalance;
pub mod reconcile;
pub mod replaced_data;
pub mod routes;
pub mod shutdown;
pub mod slot_set;
pub mod sources;
pub mod state;
pub mod words;
pub mod zone;

pub use apply::apply;
pub use command::{Command, Stamped, Steer};
pub use lease::Leases;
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
