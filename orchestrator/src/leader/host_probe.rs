//! Finds out, after an election, which servers went with their whole host.
//!
//! A new leader gives every agent time to find it. That would delay the replacement of the old leader's tasks, so a
//! host that neither accepts nor refuses a connection does not get that time.

use std::io::ErrorKind;
use std::time::Duration;

use proto::id::{NodeId, ServerId};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::engine::State;
use crate::raft::RaftHandle;

/// With the election before it about a lease, and enough for a second SYN.
const ANSWER_WITHIN: Duration = Duration::from_millis(1_800);

/// Each ends with the node on a server's host, if that host is gone.
pub(super) type HostProbes = JoinSet<Option<NodeId>>;

pub(super) fn start(state: &State, raft: &RaftHandle) -> HostProbes {
    let others = state.servers().filter(|server| server.info.id != raft.id());
    let probes = others.filter_map(|server| {
        Some(probe(raft.clone(), server.info.id, state.node_of_server(server)?.info.id, server.info.peers.clone()))
    });
    probes.collect()
}

async fn probe(raft: RaftHandle, server: ServerId, node: NodeId, address: String) -> Option<NodeId> {
    let connect = async { TcpStream::connect(address).await.map(drop).map_err(|error| error.kind()) };
    let (answer, ()) = tokio::join!(timeout(ANSWER_WITHIN, connect), sleep(ANSWER_WITHIN));
    let is_silent = matches!(answer, Err(_) | Ok(Err(ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable)));
    // It may have a new address, which Raft has found and State does not have yet.
    let has_moved = raft.followers().iter().any(|one| one.peer.id == server && one.silence < ANSWER_WITHIN);
    (is_silent && !has_moved).then_some(node)
}
