//! Identifies a caller from its token, certificate or unix socket, checked against the current State.

use proto::id::ClusterId;
use proto::identity::Subject;
use proto::peer::peer_cert::PeerCert;
use std::sync::Arc;
use tokio::sync::watch;
use tonic::Status;

use super::bearer::Bearer;
use super::{Caller, delegation};
use crate::engine::State;
use crate::engine::model::Asker;
use crate::raft::Clock;

#[derive(Debug, Clone)]
pub(super) struct Authenticator {
    state: watch::Receiver<Arc<State>>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) local: bool,
    /// The cluster this server is joining; used to check peers until the first State arrives.
    joins: Option<ClusterId>,
    /// Fires when identities or permissions change, so open streams need not be rechecked on every State change.
    pub(super) people: watch::Receiver<()>,
}

// === impl Authenticator ===

impl Authenticator {
    /// For unix sockets: every caller is `Caller::Local`.
    pub(super) fn local(state: watch::Receiver<Arc<State>>, clock: Arc<dyn Clock>) -> Authenticator {
        Authenticator { state, clock, local: true, joins: None, people: watch::channel(()).1 }
    }

    /// For TLS listeners: callers are identified by certificate, or are `Caller::Nobody` without one.
    pub(super) fn remote(
        state: watch::Receiver<Arc<State>>,
        clock: Arc<dyn Clock>,
        joins: Option<ClusterId>,
    ) -> Authenticator {
        let people = people(state.clone());
        Authenticator { state, clock, local: false, joins, people }
    }

    /// `on_behalf_of` is the original caller if another server forwarded the call.
    pub(super) fn caller(
        &self,
        bearer: Option<Bearer>,
        certificate: Option<&PeerCert>,
        on_behalf_of: Option<&Asker>,
        call: &str,
    ) -> Result<Caller, Status> {
        if let Some(bearer) = bearer {
            return bearer.caller(&self.state.borrow(), self.clock.wall());
        }
        let Some(shown) = certificate else { return Ok(if self.local { Caller::Local } else { Caller::Nobody }) };
        let (state, now) = (self.state.borrow().clone(), self.clock.wall());
        let caller = match (&shown.name.subject, self.joins) {
            // A joining server has no State yet, so it must accept the leader on its certificate alone.
            (Subject::Server(id), Some(joins)) if state.cluster().is_none() => {
                let holds = shown.name.cluster == joins && now < shown.name.until;
                holds.then_some(Caller::Server(*id)).ok_or_else(|| {
                    Status::unauthenticated(format!(
                        "the certificate of {} belongs to another cluster or has expired",
                        shown.name.subject
                    ))
                })
            }
            _ => Caller::of(shown, &state, now, call),
        }?;
        on_behalf_of.map_or(Ok(caller), |asker| delegation::caller(asker, &state))
    }

    pub(super) fn state(&self) -> Arc<State> {
        self.state.borrow().clone()
    }

    pub(super) fn bearer(&self, headers: &tonic::codegen::http::HeaderMap) -> Result<Option<Bearer>, Status> {
        if self.local { Ok(None) } else { Bearer::of(headers, &self.state.borrow()) }
    }
}

/// Returns a channel that fires when an identity is added or removed, or its permissions change.
fn people(mut states: watch::Receiver<Arc<State>>) -> watch::Receiver<()> {
    let (sender, people) = watch::channel(());
    let mut seen = states.borrow_and_update().clone();
    tokio::spawn(async move {
        loop {
            tokio::select! {
                changed = states.changed() => if changed.is_err() { return },
                () = sender.closed() => return,
            }
            let state = states.borrow_and_update().clone();
            if !seen.authorizes_same_callers(&state) {
                sender.send_replace(());
            }
            seen = state;
        }
    });
    people
}
