//! The authenticated identity of a caller.

use proto::id::{NodeId, ServerId};
use proto::identity::{OperatorName, OperatorRole, Subject};
use proto::peer::EXPIRY_REMEDY;
use proto::peer::peer_cert::PeerCert;
use proto::revision::Wall;
use proto::roles::Roles;
use tonic::Status;
use tonic::metadata::MetadataValue;

use super::hears;
use crate::engine::{Rejection, State};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Caller {
    /// Somebody who may open this host's unix sockets: an admin, or the agent of this host.
    Local,
    Server(ServerId),
    Agent(NodeId),
    Operator {
        name: OperatorName,
        roles: Roles,
    },
    /// Somebody with a bearer token. Without a role it reads only the metrics.
    Program {
        token: u64,
        name: OperatorName,
        roles: Roles,
    },
    /// Somebody who has signed in to the published console.
    Console {
        token: u64,
        name: String,
        roles: Roles,
    },
    /// A running attempt of a project's Git source, which is that project's deployer.
    Source {
        token: u64,
        name: String,
        roles: Roles,
    },
    Nobody,
}

/// The error for an identity that is not in State: it was revoked, its node was removed, or this server is behind.
pub(super) fn unknown(state: &State, subject: &Subject) -> Status {
    match subject {
        Subject::Agent(node) if state.was_node_removed(*node) => removed(state, *node),
        // Its agent tries the next server, and this one again.
        Subject::Agent(node) if !state.is_node_revoked(*node) => Status::unavailable(format!(
            "the server has no record of {subject}, and may still be catching up. Only if this error persists, \
             join again with a new token"
        )),
        _ => Status::unauthenticated(format!("{subject} was revoked; join again with a new token")),
    }
}

/// The error for a removed node's agent. It makes the agent stop its tasks, unless it has seen a later revision.
pub fn removed(state: &State, node: NodeId) -> Status {
    let mut status = Status::unauthenticated(Rejection::NodeRemoved(node).to_string());
    let at = format!("{} {}", state.epoch().0, crate::engine::lineage::removal_revision(state, node));
    if let Ok(value) = MetadataValue::try_from(at) {
        status.metadata_mut().insert(proto::NODE_REMOVED, value);
    }
    status
}

/// The error for a server from before a restore. It makes that server stop for good.
fn replaced(server: &Subject) -> Status {
    let mut status = Status::unauthenticated(format!("{server} is no longer a member: the cluster was restored"));
    status.metadata_mut().insert(proto::SERVER_REPLACED, MetadataValue::from_static("1"));
    status
}

// === impl Caller ===

impl Caller {
    /// Resolves a certificate to a caller. Permissions come from State, not from the certificate.
    pub fn of(shown: &PeerCert, state: &State, now: Wall, call: &str) -> Result<Caller, Status> {
        let PeerCert { name, key } = shown;
        let subject = &name.subject;
        if Some(name.cluster) != state.cluster() || name.epoch > state.epoch() {
            return Err(Status::unauthenticated(format!(
                "the certificate of {subject} belongs to cluster {} (restored {} times), not to this cluster. \
                 Check that you are connecting to the right server",
                name.cluster, name.epoch.0
            )));
        }
        if now >= name.until {
            return Err(Status::unauthenticated(format!("the certificate of {subject} has expired; {EXPIRY_REMEDY}")));
        }
        if let Subject::Server(id) = subject {
            if name.epoch < state.epoch() {
                return Err(replaced(subject));
            }
            return hears(state, *id, call).map(|()| Caller::Server(*id));
        }
        let known = state.identity(subject).ok_or_else(|| unknown(state, subject))?;
        if known.key != *key {
            return Err(Status::unauthenticated(format!(
                "{subject} has a new key, and this certificate is for the old key; join again with a new token"
            )));
        }
        Caller::known(subject, &known.grant)
    }

    /// Checks that the caller may act for `node`. An agent may act only for its own node.
    pub fn speaks_for(&self, node: NodeId) -> Result<(), Status> {
        match self {
            Caller::Local => Ok(()),
            Caller::Agent(own) if *own == node => Ok(()),
            other => Err(Status::permission_denied(format!("{other} may not act for node {node}"))),
        }
    }

    /// The calling agent's node; `None` for a local caller, which may act for any node.
    pub fn node(&self) -> Result<Option<NodeId>, Status> {
        match self {
            Caller::Local => Ok(None),
            Caller::Agent(node) => Ok(Some(*node)),
            other => Err(Status::permission_denied(format!("{other} is not an agent"))),
        }
    }

    /// Empty unless the caller is a person or a program.
    pub fn roles(&self) -> &Roles {
        static NONE: Roles = Roles(Vec::new());
        match self {
            Caller::Operator { roles, .. }
            | Caller::Program { roles, .. }
            | Caller::Console { roles, .. }
            | Caller::Source { roles, .. } => roles,
            _ => &NONE,
        }
    }

    pub fn is_admin(&self) -> bool {
        *self == Caller::Local || self.roles().in_all_projects() == Some(OperatorRole::Admin)
    }

    pub(super) fn deploys(&self, project: &str) -> bool {
        self.is_admin() || self.roles().in_project(project) == Some(OperatorRole::Deployer)
    }
}

impl std::fmt::Display for Caller {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Caller::Local => f.write_str("local"),
            Caller::Server(id) => write!(f, "server/{id}"),
            Caller::Agent(id) => write!(f, "agent/{id}"),
            Caller::Operator { name, .. } => write!(f, "operator/{name}"),
            Caller::Program { name, .. } => write!(f, "program/{name}"),
            Caller::Console { name, .. } => write!(f, "console/{name}"),
            Caller::Source { name, .. } => f.write_str(name),
            Caller::Nobody => f.write_str("a caller without a certificate"),
        }
    }
}
