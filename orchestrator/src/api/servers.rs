//! Handlers that list, promote and remove servers, and report the cluster's failure tolerance.

use proto::id::ServerId;
use proto::states::{ServerRole, ServerState};
use proto::v1;
use std::collections::BTreeSet;
use std::time::Duration;
use tonic::Status;

use super::{Api, changes};
use crate::access::CallContext;
use crate::engine::{Command, State};
use crate::membership::rules::{Member, VOTERS_MAX, View};
use crate::membership::{view, view_within};
use crate::not_leader::not_leading;

/// Several heartbeat intervals: every live follower responds within this time.
const COUNTED_AFTER: Duration = Duration::from_millis(700);
const COUNTS_MAX: u32 = 5;

/// One line of `ctl get servers`.
fn line(raft: &crate::raft::RaftMetrics, leads: bool, id: ServerId) -> v1::Server {
    let is_own = id == raft.id;
    let is_leader = raft.leader.as_ref().is_some_and(|leader| leader.id == id);
    let role = match (is_own && leads || is_leader && !is_own, raft.voters.contains(&id)) {
        (true, _) => ServerRole::Leader,
        (false, true) => ServerRole::Follower,
        (false, false) => ServerRole::Learner,
    };
    v1::Server {
        id: id.to_string(),
        role: role.to_string(),
        state: ServerState::Ready.to_string(),
        version: proto::hello::VERSION.to_owned(),
        term: if is_own { raft.term } else { 0 },
        last_log: if is_own { raft.last_log.unwrap_or(0) } else { 0 },
        applied: if is_own { raft.applied.unwrap_or(0) } else { 0 },
        ..v1::Server::default()
    }
}

fn state_of(member: Option<&Member>, leads: bool) -> ServerState {
    match member {
        None if leads => ServerState::Joining,
        None => ServerState::Unknown,
        Some(member) if member.silent.is_some() => ServerState::Silent,
        Some(member) if member.is_behind => ServerState::Behind,
        Some(_) => ServerState::Ready,
    }
}

/// Describes how many voters can fail before the cluster loses quorum.
fn safety(view: &View) -> String {
    let voters = view.voters();
    let answering = view.answering(&voters);
    let spare = (answering).saturating_sub(voters.len() / 2 + 1);
    match (voters.len(), spare) {
        (0 | 1, _) if view.members.len() <= 1 => {
            "1 voting server: if this server's disk is lost, the cluster's state is lost, but containers keep running"
                .to_owned()
        }
        (0 | 1, _) => "1 voting server: if it fails, the cluster cannot accept changes; add servers until there \
             are 3"
            .to_owned(),
        (all, _) if answering * 2 <= all => {
            format!("{answering} of {all} voting servers are reachable: the cluster cannot accept changes")
        }
        (all, 0) => format!(
            "{answering} of {all} voting servers are reachable: if one more fails, the cluster cannot accept changes"
        ),
        (all, 1) => format!(
            "{answering} of {all} voting servers are reachable: the cluster tolerates the loss of any one server"
        ),
        (all, more) => format!(
            "{answering} of {all} voting servers are reachable: the cluster tolerates the loss of any {more} servers"
        ),
    }
}

// === impl Api ===

impl Api {
    pub(super) fn servers(&self) -> Vec<v1::Server> {
        let (state, metrics) = (self.present(), self.raft.metrics());
        let leads = self.raft.leadership().borrow().leading().is_some();
        let seen = leads.then(|| view(&self.raft, &state));
        let safety = seen.as_ref().map(safety).unwrap_or_default();
        let mut ids: BTreeSet<ServerId> = state.servers().map(|server| server.info.id).collect();
        ids.extend(metrics.members.iter().map(|peer| peer.id));
        ids.insert(metrics.id);
        let mut servers = Vec::new();
        for id in ids {
            let mut server = line(&metrics, leads, id);
            if id != metrics.id {
                let member = seen.as_ref().and_then(|view| view.member(id));
                server.state = state_of(member, leads).to_string();
                if let Some(follower) = self.raft.followers().into_iter().find(|f| f.peer.id == id) {
                    server.last_log = follower.reached.unwrap_or(0);
                }
            } else {
                server.problems = self.place.whereabouts.problems();
            }
            if let Some(known) = state.server(id) {
                state.server_name(known).clone_into(&mut server.hostname);
                server.address.clone_from(&known.info.peers);
                server.operators.clone_from(&known.info.operators);
                server.version.clone_from(&known.info.program);
            }
            server.safety.clone_from(&safety);
            servers.push(server);
        }
        servers
    }

    /// Makes a server a voter. Demotes another voter if the count would become even or too large.
    pub(super) async fn promote(
        &self,
        call: &CallContext,
        request: v1::PromoteServerRequest,
    ) -> Result<v1::ChangeResponse, Status> {
        let (state, seen) = self.seen_by_leader()?;
        let id = named(&state, &request.server)?;
        let member = seen.member(id).ok_or_else(|| {
            not_now(&format!(
                "server {id} has not finished joining the cluster; try again when `ctl get servers` shows it as ready"
            ))
        })?;
        if member.votes {
            return Ok(v1::ChangeResponse { revision: state.revision().0, changed: false });
        }
        if !member.is_fit() {
            return Err(not_now(&format!(
                "server {id} is {} and cannot vote yet; try again when `ctl get servers` shows it as ready",
                state_of(Some(member), true)
            )));
        }
        let mut voters = seen.voters();
        voters.insert(id);
        if voters.len() % 2 == 0 || voters.len() > VOTERS_MAX {
            let others = seen.members.iter().filter(|m| m.votes && m.id != seen.own);
            let Some(leaves) = others.max_by_key(|m| (m.silent, m.is_behind, m.id)) else {
                return Err(not_now(
                    "two voting servers are no safer than one. Add a third server; all three then become voting \
                     servers automatically",
                ));
            };
            voters.remove(&leaves.id);
        }
        if !seen.could_decide(&voters) {
            return Err(not_now(
                "after this change, too few voting servers would be reachable to form a majority (quorum); \
                 bring the unreachable servers back online first",
            ));
        }
        let chosen = self.change(call, request.request, Command::PromoteServer { id }).await?;
        self.raft.set_voters(voters).await.map_err(|e| Status::unavailable(e.to_string()))?;
        changes::changed(&chosen)
    }

    /// Removes a server if the rest keep a quorum. A leader asked to remove itself hands over to a successor first.
    pub(super) async fn dismiss(
        &self,
        call: &CallContext,
        request: v1::RemoveServerRequest,
    ) -> Result<v1::ChangeResponse, Status> {
        let (id, seen) = self.count_without(&request.server).await?;
        let mut left = seen.voters();
        if left.remove(&id) {
            if left.is_empty() {
                return Err(not_now("the only voting server cannot be removed; add more servers first"));
            }
            if !seen.could_decide(&left) {
                return Err(not_now(&format!(
                    "the cluster would lose its quorum: of the {} remaining voting servers, only {} can be \
                     reached, and {} are needed. Bring an unreachable server back online first",
                    left.len(),
                    seen.answering(&left),
                    left.len() / 2 + 1
                )));
            }
        }
        if id == self.raft.id() {
            return match self.raft.hand_over().await {
                Some(next) => Err(not_leading(&format!("server {} is now the leader", next.id))),
                None if self.raft.leadership().borrow().leading().is_none() => {
                    Err(not_leading(&"the servers are electing a new leader"))
                }
                None => Err(not_now(
                    "this server is the leader and could not transfer leadership to another server; try again",
                )),
            };
        }
        changes::changed(&self.change(call, request.request, Command::RemoveServer { id }).await?)
    }

    /// Finds a server, and which of the others answer. Only answers since the call count, in case a voter has just
    /// failed. If too few are there, it counts again: one may merely be busy.
    async fn count_without(&self, server: &str) -> Result<(ServerId, View), Status> {
        let mut counts = 0;
        loop {
            tokio::time::sleep(COUNTED_AFTER).await;
            counts += 1;
            let (state, _) = self.seen_by_leader()?;
            let (id, seen) = (named(&state, server)?, view_within(&self.raft, &state, COUNTED_AFTER));
            let mut left = seen.voters();
            if !left.remove(&id) || left.is_empty() || seen.could_decide(&left) || counts == COUNTS_MAX {
                return Ok((id, seen));
            }
        }
    }

    fn seen_by_leader(&self) -> Result<(std::sync::Arc<State>, View), Status> {
        if self.raft.leadership().borrow().leading().is_none() {
            return Err(not_leading(&"this server is not the leader"));
        }
        let state = self.present();
        let seen = view(&self.raft, &state);
        Ok((state, seen))
    }
}

fn not_now(why: &str) -> Status {
    Status::failed_precondition(why)
}

/// Finds the one server that matches `text` by id, hostname or id prefix.
fn named(state: &State, text: &str) -> Result<ServerId, Status> {
    let fits = |server: &&std::sync::Arc<crate::engine::model::Server>| {
        let id = server.info.id.to_string();
        id == text
            || server.info.hostname == text
            || state.server_name(server) == text
            || text.len() >= 4 && id.starts_with(text)
    };
    let found: Vec<ServerId> = state.servers().filter(fits).map(|server| server.info.id).collect();
    match found[..] {
        [id] => Ok(id),
        [] => Err(Status::not_found(format!("there is no server `{text}`; list the servers with `ctl get servers`"))),
        _ => Err(Status::invalid_argument(format!(
            "several servers are called `{text}`; specify the server by its ID, which `ctl get servers` shows"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64, votes: bool, answers: bool) -> Member {
        let silent = (!answers).then_some(Duration::from_secs(9));
        Member { id: ServerId(id), votes, known: true, silent, is_behind: false }
    }

    #[test]
    fn what_may_be_lost_is_said_in_words() {
        let of = |members: &[(bool, bool)]| {
            let members = (1..).zip(members).map(|(id, (votes, answers))| member(id, *votes, *answers)).collect();
            safety(&View { own: ServerId(1), members, unfinished: None })
        };
        assert!(of(&[(true, true)]).contains("this server's disk is lost"));
        assert!(of(&[(true, true), (false, true)]).contains("add servers until there are 3"));
        assert!(of(&[(true, true); 3]).ends_with("tolerates the loss of any one server"));
        assert!(
            of(&[(true, true), (true, true), (true, false)])
                .ends_with("if one more fails, the cluster cannot accept changes")
        );
        assert!(of(&[(true, true), (true, false), (true, false)]).ends_with(": the cluster cannot accept changes"));
        assert!(of(&[(true, true); 5]).ends_with("tolerates the loss of any 2 servers"));
    }
}
