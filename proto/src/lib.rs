//! What server, agent and ctl share to talk to each other: the gRPC code generated from `wherry/v1/*.proto`, and TLS.
//!
//! The plain types come from `proto-model` and are re-exported; `convert` translates between them and the messages.

pub mod calls;
pub mod convert;
pub mod copies;
pub mod disk;
pub mod dns_client;
#[cfg(target_os = "linux")]
pub mod heap;
pub mod hello;
pub mod host_plan;
pub mod host_routes;
pub mod journal;
pub mod log_lines;
pub mod machine_file;
#[cfg(target_os = "linux")]
pub mod open_files;
pub mod panics;
pub mod peer;
mod previous_logs;
mod redacted;
pub mod size;
pub mod streams;
pub mod traffic;
pub mod version;

pub use proto_model::*;

/// Request metadata for `Control.GetSnapshot`: answer from the local State, even if stale, instead of the leader's.
pub const STALE: &str = "wherry-stale";
/// Request metadata: the client can ask other servers, so this one should wait only briefly for a leader.
pub const CAN_FAIL_OVER: &str = "wherry-can-fail-over";
/// Metadata of an UNAVAILABLE status: this server reaches no leader, but another server may.
pub const NO_LEADER: &str = "wherry-no-leader";

/// Error metadata telling an agent that its node was removed. The value is State's epoch and revision, as `1 4711`.
pub const NODE_REMOVED: &str = "wherry-node-removed";

/// Error metadata telling an agent that the cluster was restored and has not adopted its node yet.
pub const ADOPTION: &str = "wherry-adoption";

/// The value of [`ADOPTION`] that asks for `Agents.ReportInventory`.
pub const ADOPTION_REPORT: &str = "report";

/// Error metadata telling an agent that another machine holds its node, which may yet turn out to be gone.
pub const NODE_HELD: &str = "wherry-node-held";

/// The value of [`NODE_HELD`] for a clone: the other machine has been seen alive at the same time.
pub const NODE_HELD_CLONE: &str = "clone";

/// Error metadata telling a server that the cluster was restored without it.
pub const SERVER_REPLACED: &str = "wherry-server-replaced";

/// Generated protobuf and gRPC code, documented in the `.proto` files.
#[allow(missing_debug_implementations, clippy::all)]
pub mod v1 {
    tonic::include_proto!("wherry.v1");
    /// The schema itself, for reflection.
    pub const DESCRIPTOR: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/wherry_v1.bin"));
}

/// All gRPC method paths in an encoded descriptor set, such as `/wherry.v1.Control/Why`; empty if it is invalid.
pub fn methods(descriptor: &[u8]) -> Vec<String> {
    use prost::Message;
    let Ok(set) = prost_types::FileDescriptorSet::decode(descriptor) else { return Vec::new() };
    let of_file = |file: &prost_types::FileDescriptorProto| {
        let package = file.package().to_owned();
        let services = file.service.clone();
        services.into_iter().flat_map(move |service| {
            let prefix = format!("/{package}.{}/", service.name());
            service.method.into_iter().map(move |m| format!("{prefix}{}", m.name())).collect::<Vec<_>>()
        })
    };
    set.file.iter().flat_map(of_file).collect()
}
