//! Makes one `Greet` call, and asks at start whether this server already runs elsewhere.

use futures_util::future::join_all;
use proto::id::ServerId;
use proto::v1;
use proto::v1::servers_client::ServersClient;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;
use tonic::Code;

use super::clones::refusal;
use super::rules::{Answer, Process, is_address};
use crate::not_leader::is_for_another;
use crate::raft::{Peer, Peers, RaftHandle, disk};
use crate::servers::agreement::FENCED;

const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// The most addresses that are taken from one answer.
const FOUND_MAX: usize = 16;

/// The answer, and if the other side takes the caller for a clone, the original's address and the caller's.
pub(super) type Greeted = (Answer, Option<(String, String)>);

pub(super) async fn greet(peers: &Peers, address: &str, request: v1::GreetRequest) -> Greeted {
    let Ok(mut client) = peers.calls(address).map(ServersClient::new) else { return (Answer::Silent, None) };
    match tokio::time::timeout(ANSWER_WITHIN, client.greet(request)).await {
        Ok(Ok(response)) => read(response.into_inner()),
        // An older server that does not know the caller yet says so before it looks at the method.
        Ok(Err(status)) if status.code() == Code::Unimplemented || is_for_another(&status) => (Answer::Older, None),
        _ => (Answer::Silent, None),
    }
}

fn read(response: v1::GreetResponse) -> Greeted {
    let v1::GreetResponse { server, instance, address, found, expected_at, clone_at } = response;
    let answer = Answer::Server {
        process: Process { id: ServerId(server), instance, address },
        found: found.into_iter().filter(|address| is_address(address)).take(FOUND_MAX).collect(),
        recognizes_us: expected_at.is_empty(),
    };
    (answer, Some((expected_at, clone_at)).filter(|(_, clone)| !clone.is_empty()))
}

/// The addresses that this server has in its own log and State.
pub fn recorded_addresses(raft: &RaftHandle) -> BTreeSet<String> {
    let in_log = raft.metrics().members.into_iter().find(|peer| peer.id == raft.id()).map(|peer| peer.address);
    let in_state = raft.state().borrow().server(raft.id()).map(|server| server.info.peers.clone());
    in_log.into_iter().chain(in_state).filter(|address| is_address(address)).collect()
}

/// Fences this server if one with its id answers at one of these addresses, and returns why. Call it before this
/// server listens at `own`, so that whoever answers is another process.
pub async fn refuse_clone(
    id: ServerId,
    peers: &Peers,
    own: &str,
    addresses: &BTreeSet<String>,
    data_dir: &Path,
) -> Option<String> {
    let ask = async |address: &String| {
        let request = v1::GreetRequest { address: own.to_owned(), is_starting: true, ..Default::default() };
        let clone = match greet(peers, address, request).await {
            (Answer::Server { process, .. }, refused) if process.id == id => refused.map(|(_, clone)| clone),
            (Answer::Older, _) if peers.answers(&Peer { id, address: address.clone() }, ANSWER_WITHIN).await => None,
            _ => return None,
        };
        Some(refusal(id, address, clone.as_deref().unwrap_or(own)))
    };
    let cause = join_all(addresses.iter().map(ask)).await.into_iter().flatten().next()?;
    fence(data_dir, &cause).await;
    Some(cause)
}

/// A clone that merely exited would be restarted, and would take its original's place when that one reboots.
pub(super) async fn fence(data_dir: &Path, cause: &str) {
    let (dir, text) = (data_dir.to_owned(), cause.to_owned());
    if let Ok(Err(error)) = tokio::task::spawn_blocking(move || disk::write_whole(&dir, FENCED, text.as_bytes())).await
    {
        tracing::error!(%error, "cannot save to disk that this server is a clone; do not start it again");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_names_only_so_many_addresses() {
        let found = (0..=FOUND_MAX).map(|n| format!("10.0.0.{n}:7421"));
        let found = std::iter::once("example.test:7421".to_owned()).chain(found).collect();
        let (Answer::Server { found, .. }, None) = read(v1::GreetResponse { found, ..Default::default() }) else {
            panic!("a server has answered");
        };
        assert_eq!((found.len(), &*found[0]), (FOUND_MAX, "10.0.0.0:7421"));
    }
}
