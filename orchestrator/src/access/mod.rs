//! Authentication and authorization for all gRPC services: one permission table, deny by default.
//!
//! # Flow
//! `gate` wraps every service. It identifies the caller (local socket, certificate, token or anonymous), checks in
//! State that the identity is still valid, and looks the call up in `rights`. Handlers then use the request's
//! `CallContext` for checks that depend on the message: which node, which project.
//!
//! # Guarantees
//! Permissions are read from State on each call, never from the certificate. A stream ends when its caller loses
//! permission. A call missing from the table is denied, and a server with an incomplete table does not start. Denied
//! calls of authenticated callers are audited (`refusals`).

pub mod anonymous_body;
mod authenticator;
mod bearer;
mod call_context;
mod caller;
pub(crate) mod delegation;
mod gate;
mod project_set;
pub mod refusals;
mod revocable_body;
pub mod rights;
mod scope;
mod server_admission;
pub mod token_uses;

pub use bearer::SINCE_REVISION;
pub use call_context::{CallContext, ViaGateway};
pub use caller::{Caller, removed};
pub use delegation::may_still;
pub use gate::Gate;
pub use project_set::ProjectSet;
pub use refusals::Refusals;
pub use revocable_body::RevocableBody;
pub use scope::{admit, admit_change, admit_part};
pub use server_admission::hears;
