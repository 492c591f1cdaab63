//! The id and address of a Raft member.

use proto::id::ServerId;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    pub id: ServerId,
    /// `HOST:PORT`, as it was announced when the server joined.
    pub address: String,
}
