//! Decides which calls to accept from other servers, including servers that are not in the local State yet.
//!
//! A server that was offline does not know who joined meanwhile. The new server may be the leader by now, or need this
//! server's vote, and its membership is recorded in the very log it sends. So RPCs that Raft validates itself (by term
//! and log length) are accepted from any server with a valid certificate that is not known to be removed. Everything
//! else (keys, forwarded commands and calls) requires membership in State. Pure.
//!
//! # Caveats
//! A server that has not applied a removal yet still accepts the removed server. For calls that Raft does not validate,
//! `raft::PeerReceiver` also checks who the leader is.

use proto::id::ServerId;
use proto::identity::Subject;
use tonic::Status;

use crate::engine::State;
use crate::not_leader::not_leading;

/// RPCs that Raft validates itself. `TakeLead` is excluded: it starts an election without a pre-vote, and its target
/// has the leader's whole log, so it knows the sender. `Greet` precedes the others, and learns only from members.
const OF_THE_LOG: [&str; 5] = [
    "/wherry.v1.Servers/Append",
    "/wherry.v1.Servers/Vote",
    "/wherry.v1.Servers/InstallSnapshot",
    "/wherry.v1.Servers/Canvass",
    "/wherry.v1.Servers/Greet",
];

/// Checks whether server `id`, whose certificate is valid, may call the gRPC method `call`.
pub fn hears(state: &State, id: ServerId, call: &str) -> Result<(), Status> {
    let subject = Subject::Server(id);
    if state.is_member(id) {
        return Ok(());
    }
    if state.was_removed(id) {
        return Err(Status::unauthenticated(format!(
            "{subject} was removed from the cluster; join that server again with an empty data directory and a \
             new join token"
        )));
    }
    match OF_THE_LOG.contains(&call) {
        true => Ok(()),
        // The sender may have just joined. On retry this server will know it, or another server will be the leader.
        false => Err(not_leading(&format!(
            "the receiving server has no record of {subject}. Unless {subject} was removed from the cluster, \
             this resolves itself"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::model::ServerInfo;
    use crate::engine::{Command, STATE_VERSION, Stamped, apply};
    use proto::calls::TABLE;
    use proto::revision::{Time, Wall};
    use tonic::Code;

    /// A cluster of the first server; the second was removed.
    fn state() -> State {
        let mut state = State::empty();
        let info = |id| ServerInfo {
            id: ServerId(id),
            hostname: format!("s{id}"),
            peers: String::new(),
            operators: String::new(),
            understands: STATE_VERSION,
            program: String::new(),
            sealing_keys: Vec::new(),
        };
        let commands = [
            Command::RaiseVersion { to: STATE_VERSION },
            Command::PutServer { info: info(2) },
            Command::RemoveServer { id: ServerId(2) },
            Command::PutServer { info: info(1) },
        ];
        for command in commands {
            apply(&mut state, &Stamped { at: Time(0), wall: Wall(0), request: None, by: None, command });
        }
        state
    }

    #[test]
    fn of_a_server_that_is_not_known_only_the_log_is_heard() {
        let state = state();
        let heard = |id| -> Vec<&str> {
            TABLE.iter().map(|row| row.call).filter(|call| hears(&state, ServerId(id), call).is_ok()).collect()
        };
        assert_eq!(heard(1).len(), TABLE.len());
        assert_eq!(heard(2).len(), 0, "it was removed");
        assert_eq!(heard(3), OF_THE_LOG);
    }

    #[test]
    fn who_is_not_known_yet_may_ask_again_and_who_was_removed_is_told() {
        let refused = |id| hears(&state(), ServerId(id), "/wherry.v1.Servers/Announce").expect_err("is refused");
        assert_eq!((refused(2).code(), refused(3).code()), (Code::Unauthenticated, Code::Unavailable));
        assert!(refused(2).message().contains("new join token"));
    }
}
