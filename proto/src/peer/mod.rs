//! The client side of TLS between hosts: keys, server verification, enrolment and connecting.
//!
//! TLS 1.3 only. Accepts no connections and writes no files. The server side is in the orchestrator.

mod address;
mod dial;
mod enrol;
mod identity_file;
mod key;
#[cfg(target_os = "linux")]
mod memory;
pub mod peer_cert;

pub use address::{usable_addresses, with_port};
pub use dial::{Credentials, EXPIRY_REMEDY, Remote, Trust, certificates_in, explain, explain_status};
pub use enrol::{EnrolError, enrol, enrol_copy, enrol_server, now_ms, renew, sleep_until};
pub use identity_file::{IdentityFileError, Issued, StoredIdentity};
pub use key::{KeyError, P256_PUBLIC_BYTES, PrivateKey, enrolment_proof, proves_enrolment};
#[cfg(target_os = "linux")]
pub use memory::keep_memory_to_itself;
pub use proto_tls::crypto_provider;

/// Where servers listen for operators.
pub const OPERATORS_PORT: u16 = 7420;
/// Where servers listen for agents.
pub const AGENTS_PORT: u16 = 7421;
