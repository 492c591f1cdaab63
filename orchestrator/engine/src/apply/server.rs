//! Commands that register, promote and remove servers.
//!
//! The voter set is Raft membership and is not stored in State.

use proto_model::id::ServerId;
use proto_model::identity::Subject;
use proto_model::limits::REMOVED_SERVERS_KEPT;
use std::sync::Arc;

use super::{done, sealing};
use crate::model::{EventKind, EventSubject, Server, ServerInfo};
use crate::outcome::{Outcome, Rejection};
use crate::state::State;

/// Stores a server's announcement. Rejects servers that never enrolled or were removed.
pub(super) fn put(state: &mut State, info: &ServerInfo) -> Outcome {
    let known = state.servers.get(&info.id);
    if known.is_some_and(|known| known.info == *info) {
        return done(state, false);
    }
    let was_let_in = state.servers.is_empty() || state.identities.contains_key(&Subject::Server(info.id));
    if known.is_none() && !was_let_in || state.was_removed(info.id) {
        return Outcome::Rejected(Rejection::NoServer(info.id));
    }
    let since = known.map_or(state.wall, |known| known.since);
    if known.is_none() {
        state.record(
            EventSubject::cluster(format!("server/{}", info.id)),
            EventKind::ServerJoined,
            format!("{} joined as a server", info.hostname),
        );
    }
    let server = Server { info: info.clone(), since, modified: state.revision };
    state.servers.insert(info.id, Arc::new(server));
    done(state, true)
}

/// Records an event for a server's promotion.
pub(super) fn promote(state: &mut State, id: ServerId) -> Outcome {
    let Some(server) = state.servers.get(&id).cloned() else { return Outcome::Rejected(Rejection::NoServer(id)) };
    let message = format!("server {} was selected to become a voter", server.info.hostname);
    state.record(EventSubject::cluster(format!("server/{id}")), EventKind::ServerPromoted, message);
    done(state, true)
}

pub(super) fn note_mismatch(state: &mut State, id: ServerId, index: u64) -> Outcome {
    let Some(server) = state.server(id) else { return Outcome::Rejected(Rejection::NoServer(id)) };
    let name = state.server_name(server);
    let message = format!(
        "the state of server {name} differs from the leader's after log entry {index}; see the server log on {name}"
    );
    state.record(EventSubject::cluster(format!("server/{id}")), EventKind::StateMismatch, message);
    done(state, true)
}

pub(super) fn note_clone(state: &mut State, id: ServerId, address: &str) -> Outcome {
    let Some(server) = state.server(id) else { return Outcome::Rejected(Rejection::NoServer(id)) };
    let message = format!(
        "server {} runs at {}, and a host with a copy of its data was started at {address}; see `ctl doctor`",
        state.server_name(server),
        server.info.peers
    );
    state.record(EventSubject::cluster(format!("server/{id}")), EventKind::ServerCloned, message);
    done(state, true)
}

pub(super) fn note_revert(state: &mut State, id: ServerId) -> Outcome {
    let Some(server) = state.server(id) else { return Outcome::Rejected(Rejection::NoServer(id)) };
    let message = format!(
        "server {} has lost changes that it had stored, and gets them again from the leader. Unless its host was \
         restored from a snapshot, its disk loses synced writes; check it",
        state.server_name(server)
    );
    state.record(EventSubject::cluster(format!("server/{id}")), EventKind::ServerReverted, message);
    done(state, true)
}

/// Removes a server permanently: its certificates stop working and its id cannot be reused.
pub(super) fn remove(state: &mut State, id: ServerId) -> Outcome {
    let known = state.servers.remove(&id);
    let identity = state.identities.remove(&Subject::Server(id));
    if known.is_none() && identity.is_none() {
        return Outcome::Rejected(Rejection::NoServer(id));
    }
    sealing::server_removed(state);
    remember(state, id);
    let name = known.map_or_else(|| id.to_string(), |server| server.info.hostname.clone());
    state.record(
        EventSubject::cluster(format!("server/{id}")),
        EventKind::ServerRemoved,
        format!("server {name} was removed"),
    );
    done(state, true)
}

/// Remembers a removed id, so that it can be told apart from a new server that is not in State yet.
fn remember(state: &mut State, removed: ServerId) {
    if state.was_removed(removed) {
        return;
    }
    if state.removed_servers.len() >= REMOVED_SERVERS_KEPT {
        state.removed_servers.pop_front();
    }
    state.removed_servers.push_back(removed);
}

#[cfg(test)]
mod tests {
    use super::super::world::World;
    use super::*;
    use crate::Command;
    use crate::command::Enrolling;
    use crate::model::{Grant, Token};
    use crate::state::FIRST_RELEASE;
    use proto_model::revision::Wall;

    const TOKEN: u64 = 1;

    fn enrol(id: u64) -> Command {
        let (who, hash) = (Enrolling::Server(ServerId(id)), "h".to_owned());
        Command::Enrol { token: TOKEN, hash, who, key: vec![7; 32] }
    }

    /// A cluster that lets so many servers in.
    fn world(uses: u32) -> World {
        let mut world = World::of_version(FIRST_RELEASE, None);
        let (hash, expires) = ("h".to_owned(), Wall(u64::MAX));
        let token = Token {
            id: TOKEN,
            hash,
            grant: Grant::Server,
            uses,
            used: 0,
            made: Wall(0),
            expires,
            history: Default::default(),
        };
        world.done(Command::PutToken { token });
        world
    }

    #[test]
    fn a_server_that_was_removed_is_told_from_one_that_never_came() {
        let mut world = world(9);
        for id in [1, 2] {
            assert!(matches!(world.say(enrol(id)), Outcome::Enrolled { .. }));
        }
        world.done(Command::RemoveServer { id: ServerId(1) });
        let told = |id| (world.0.identity(&Subject::Server(ServerId(id))).is_some(), world.0.was_removed(ServerId(id)));
        assert_eq!([told(1), told(2), told(3)], [(false, true), (true, false), (false, false)]);
        assert!(matches!(world.say(enrol(1)), Outcome::Rejected(Rejection::Taken { .. })), "its id never comes back");
        assert_eq!(world.replayed(), world.0);
    }

    #[test]
    fn the_newest_that_were_removed_are_remembered() {
        let many = REMOVED_SERVERS_KEPT as u64 + 1;
        let mut world = world(u32::MAX);
        for id in 1..=many {
            world.say(enrol(id));
            world.done(Command::RemoveServer { id: ServerId(id) });
        }
        assert_eq!(world.0.removed_servers.len(), REMOVED_SERVERS_KEPT);
        assert!(!world.0.was_removed(ServerId(1)) && world.0.was_removed(ServerId(many)));
    }
}
