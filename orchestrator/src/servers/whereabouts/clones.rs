//! Remembers the clones of servers that were seen lately, and words what is said about them.

use proto::finding::{Level, SERVER_CLONE_CHECK};
use proto::id::ServerId;
use proto::{command, v1};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

use crate::engine::State;

pub(super) const CLONES_KEPT: usize = 8;
/// How long a clone is reported to the other servers: long enough for an election.
const PASSED_ON_FOR: Duration = Duration::from_secs(60);
/// How long `ctl doctor` shows a clone that was refused.
const SHOWN_FOR: Duration = Duration::from_secs(3_600);
/// A refused clone stops, so a later refusal at its address is of another copy, and gets its own event.
const SAME_START_WITHIN: Duration = Duration::from_secs(5);
/// A clone that runs counts as stopped after so long without a sign of it.
const RUNS_FOR: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sighting {
    /// This server has told it to stop.
    Refused,
    /// Another server has.
    Reported,
    /// It has this server's id, and has started while this server did not answer.
    Running,
}

#[derive(Debug)]
struct Seen {
    id: ServerId,
    address: String,
    how: Sighting,
    at: Instant,
    is_recorded: bool,
}

#[derive(Debug, Default)]
pub(super) struct Clones(VecDeque<Seen>);

impl Clones {
    pub(super) fn note(&mut self, id: ServerId, address: &str, how: Sighting) {
        self.0.retain(|seen| seen.at.elapsed() < SHOWN_FOR);
        match self.0.iter_mut().find(|seen| seen.id == id && seen.address == address) {
            // A later report cannot be of the same start.
            Some(seen) if how == Sighting::Reported && seen.at.elapsed() < PASSED_ON_FOR + SAME_START_WITHIN => {}
            Some(seen) => {
                seen.is_recorded &= how == Sighting::Running || seen.at.elapsed() < SAME_START_WITHIN;
                (seen.how, seen.at) = (how, Instant::now());
            }
            None => {
                tracing::warn!(server = %id, address, "a host with a copy of a server's data was started");
                if self.0.len() == CLONES_KEPT {
                    self.0.pop_front();
                }
                self.0.push_back(Seen { id, address: address.to_owned(), how, at: Instant::now(), is_recorded: false });
            }
        }
    }

    pub(super) fn to_pass_on(&self) -> Vec<v1::ServerClone> {
        let recent = self.0.iter().filter(|seen| seen.how == Sighting::Refused && seen.at.elapsed() < PASSED_ON_FOR);
        recent.map(|seen| v1::ServerClone { server: seen.id.0, address: seen.address.clone() }).collect()
    }

    /// A recent clone that this server has not written to the log. An earlier leader has written the older ones.
    pub(super) fn unrecorded(&self) -> Option<(ServerId, String)> {
        let seen = self.0.iter().find(|seen| !seen.is_recorded && seen.at.elapsed() < PASSED_ON_FOR)?;
        Some((seen.id, seen.address.clone()))
    }

    pub(super) fn mark_recorded(&mut self, id: ServerId, address: &str) {
        self.0.iter_mut().filter(|seen| seen.id == id && seen.address == address).for_each(|s| s.is_recorded = true);
    }

    pub(super) fn problems(&self, state: &State) -> Vec<v1::ServerProblem> {
        let problem = |seen: &Seen| {
            let (server, clone) = (state.server(seen.id)?, &seen.address);
            let (name, own) = (state.server_name(server), &server.info.peers);
            let has_joined = state.servers().any(|other| other.info.id != seen.id && other.info.peers == *clone);
            let (level, message, remedy) = match seen.how {
                Sighting::Running if seen.at.elapsed() < RUNS_FOR => (
                    Level::Error,
                    format!("server {name} runs twice, at {own} and at {clone}, and each accepts changes"),
                    "keep the one that your nodes are connected to. On the other host, run `wherry cluster leave \
                     --force`, which removes its containers and its cluster state, but keeps its volumes"
                        .to_owned(),
                ),
                Sighting::Refused | Sighting::Reported if seen.at.elapsed() < SHOWN_FOR && !has_joined => (
                    Level::Warning,
                    format!(
                        "a clone of server {name} ({own}) was started at {clone} within the last hour, and was refused"
                    ),
                    format!("if that host is meant to be a new server, log in to it and {}", rejoin(own)),
                ),
                _ => return None,
            };
            Some(v1::ServerProblem { check: SERVER_CLONE_CHECK.to_owned(), level: level.to_string(), message, remedy })
        };
        self.0.iter().filter_map(problem).collect()
    }
}

fn rejoin(server: &str) -> String {
    format!(
        "run `{}` with a token from `ctl token create server`",
        command!("wherry cluster join {} --token-file FILE --reset-server", server)
    )
}

/// Why the process at `clone` exits, and does not start again.
pub(super) fn refusal(id: ServerId, original: &str, clone: &str) -> String {
    format!(
        "this host ({clone}) is a clone, or was replaced by one: it has the data of server {id}, which is \
         running at {original}. To make this host a new server, {}",
        rejoin(original)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_newest_clones_are_kept_and_each_is_recorded_once() {
        let mut clones = Clones::default();
        (0..=CLONES_KEPT).for_each(|n| clones.note(ServerId(1), &n.to_string(), Sighting::Refused));
        assert_eq!(clones.to_pass_on().len(), CLONES_KEPT);
        for n in 1..=CLONES_KEPT {
            assert_eq!(clones.unrecorded(), Some((ServerId(1), n.to_string())));
            clones.mark_recorded(ServerId(1), &n.to_string());
            clones.note(ServerId(1), &n.to_string(), Sighting::Refused);
        }
        assert_eq!(clones.unrecorded(), None);
        tokio::time::advance(PASSED_ON_FOR).await;
        clones.note(ServerId(1), "1", Sighting::Reported);
        clones.note(ServerId(2), "1", Sighting::Reported);
        assert!(clones.to_pass_on().is_empty(), "reports would circle for ever");
        clones.note(ServerId(1), "2", Sighting::Refused);
        assert_eq!(clones.unrecorded(), Some((ServerId(1), "2".to_owned())), "another copy was started there");
        tokio::time::advance(PASSED_ON_FOR).await;
        clones.note(ServerId(1), "3", Sighting::Reported);
        assert_eq!(clones.unrecorded(), Some((ServerId(1), "3".to_owned())), "only another server has met this copy");
    }
}
