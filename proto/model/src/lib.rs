//! The plain types that server, agent and ctl share: specs, ids, assignments, endpoints and limits.
//!
//! Nothing here knows protobuf, gRPC, TLS, a clock or a runtime, so the engines and the Compose loader depend on this
//! crate alone. `proto` converts these types to and from the wire, and re-exports them.

pub mod artifact;
pub mod assignment;
pub mod build;
pub mod chain;
pub mod compat;
pub mod digest;
pub mod discovery;
pub mod duplicate_routes;
pub mod duration;
pub mod egress;
pub mod endpoint;
pub mod event;
pub mod export;
pub mod finding;
pub mod fingerprint;
pub mod gateway;
pub mod git_refs;
pub mod hint;
pub mod id;
pub mod identity;
pub mod image_name;
pub mod inventory;
pub mod join_token;
pub mod label;
pub mod limits;
pub mod load;
pub mod login;
pub mod machine;
pub mod names;
pub mod needs;
pub mod node;
pub mod overlay;
pub mod pool;
pub mod preview;
pub mod ranges;
pub mod release_source;
pub mod replication;
pub mod restic;
pub mod revision;
pub mod roles;
mod route_size;
pub mod saved_text;
pub mod service_calls;
pub mod source;
pub mod source_hosts;
pub mod spec;
pub mod states;
pub mod sync;
pub mod syntax;
pub mod task_state;
pub mod template;
pub mod variable;
pub mod wall_clock;
pub mod web_ports;
pub mod zone;

pub use proto_route as route;
