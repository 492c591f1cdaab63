//! Issues a join token to the agent on a server's host, so that it can enrol and fail over to the other servers.
//!
//! The caller must ensure that the agent connected through the local unix socket.

use proto::id::NodeId;
use proto::join_token::{JoinToken, SECRET_BYTES, TokenKind};
use proto::revision::Wall;
use proto::v1;
use tonic::Status;

use crate::engine::Command;
use crate::engine::model::{Grant, Token};
use crate::leading;
use crate::pki::certificates::AuthorityWatch;
use crate::raft::RaftHandle;

/// Lifetime of the token.
const VALID_MS: u64 = 300_000;

/// The id and the secret of a new join token.
pub fn draw() -> Result<(u64, [u8; SECRET_BYTES]), Status> {
    let (mut id, mut secret) = ([0; 8], [0; SECRET_BYTES]);
    let drawn = getrandom::fill(&mut id).and_then(|()| getrandom::fill(&mut secret));
    drawn.map_err(|e| Status::internal(format!("cannot get random bytes from the operating system: {e}")))?;
    Ok((u64::from_be_bytes(id).max(1), secret))
}

/// Creates a single-use token for this node and returns it with the servers' addresses.
pub async fn offer(
    raft: &RaftHandle,
    authority: &AuthorityWatch,
    node: NodeId,
    made: Wall,
    servers: Vec<String>,
) -> Result<v1::JoinOffer, Status> {
    let cluster = raft
        .state()
        .borrow()
        .cluster()
        .ok_or_else(|| Status::unavailable("the cluster has not been initialized yet"))?;
    let pin = authority.now()?.pin();
    let (id, secret) = draw()?;
    let (hash, expires) = (proto::digest::sha256_hex(&secret), Wall(made.0.saturating_add(VALID_MS)));
    let token =
        Token { id, hash, grant: Grant::Node(node), uses: 1, used: 0, made, expires, history: Default::default() };
    leading::propose(raft, Command::PutToken { token }).await?;
    let token = JoinToken { kind: TokenKind::Agent, cluster, pin, id, secret }.reveal();
    Ok(v1::JoinOffer { token, servers })
}
