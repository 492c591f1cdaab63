//! OpenTelemetry's protocol (OTLP) over HTTP: the messages that Wherry sends, and a client.
//!
//! The messages are written out here, with only the fields in use, because `opentelemetry-proto` depends on the whole SDK.

mod attribute;
mod backoff;
mod client;
pub mod logs;
pub mod metrics;
mod outcome;
mod probe;
mod sigv4;
mod split;
mod target;
pub mod traces;

pub use attribute::{AnyValue, KeyValue, Resource, Scope, Value};
pub use backoff::Backoff;
pub use client::Client;
pub use outcome::Outcome;
/// For `encode_to_vec`.
pub use prost::Message;
