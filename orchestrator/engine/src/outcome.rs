//! The result of applying a command. The engine has no errors: a rejection is an ordinary outcome.

use proto_model::command;
use proto_model::id::{NodeId, ProjectName, ServerId, ServiceKey, ServiceName};
use proto_model::identity::Subject;
use proto_model::join_token::with_article;
use proto_model::revision::Revision;
pub use proto_model::states::ServiceChange;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// Success. `changed` is false if State was already as requested.
    Done {
        revision: Revision,
        changed: bool,
    },
    /// A project was applied.
    Project {
        revision: Revision,
        release: u64,
        changed: bool,
        services: Vec<(ServiceName, ServiceChange)>,
        /// Warnings to show to the operator.
        notices: Vec<String>,
    },
    /// A plan was applied, change by change.
    Plan {
        revision: Revision,
        /// How many changes were accepted.
        accepted: u32,
        /// The rejected changes: index in the plan, and reason.
        rejected: Vec<(u32, String)>,
    },
    /// A node was removed, along with its tasks and volume records.
    NodeRemoved {
        revision: Revision,
        tasks: u32,
        /// The volumes that were on it, as `PROJECT/NAME`.
        volumes: Vec<String>,
    },
    Enrolled {
        revision: Revision,
        subject: Subject,
    },
    /// Nothing changed.
    Rejected(Rejection),
}

/// Why a command was refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum Rejection {
    #[error("{}", .0.first().map_or_else(String::new, ToString::to_string))]
    Inadmissible(Vec<FieldProblem>),
    #[error("project `{0}` does not exist")]
    NoProject(ProjectName),
    #[error("service `{0}` does not exist")]
    NoService(ServiceKey),
    #[error("node {0} is not registered")]
    NoNode(NodeId),
    /// The node cannot be removed because it is up and has tasks.
    #[error(
        "node {node} is still up and has {}: run `{}` first",
if *tasks == 1 { "1 task".to_owned() } else { format!("{tasks} tasks") },
        command!("ctl node drain {}", node)
    )]
    NodeInUse {
        /// The node's hostname.
        node: String,
        tasks: u32,
    },
    #[error("node {0} was removed from this cluster")]
    NodeRemoved(NodeId),
    /// The state of a node or volume forbids the command. The text says why, and what to do.
    #[error("{0}")]
    WrongState(String),
    #[error("project `{0}` is being deleted; apply it again once the deletion has finished")]
    Deleting(ProjectName),
    /// A concurrent apply changed the project.
    #[error(
        "project `{project}` is at release {present}, not {expected} as expected; check what changed and try again"
    )]
    ReleaseMoved {
        project: ProjectName,
        present: u64,
        /// The release that the caller expected.
        expected: u64,
    },
    /// The node's labels were changed concurrently.
    #[error(
        "the labels of node {node} are at revision {present}, not {expected} as expected; check them and try again"
    )]
    LabelsMoved {
        /// The node's hostname.
        node: String,
        present: Revision,
        /// The revision that the caller expected.
        expected: Revision,
    },
    /// The request id is too old to deduplicate. It may already have been applied, so it is not applied now.
    #[error(
        "the outcome of this request is no longer known, so it may already have taken effect; check `ctl events` \
         before you retry"
    )]
    Forgotten,
    #[error("this request id was already used for a different request; increment `sequence` for each change")]
    RequestIdReused,
    #[error("this cluster is already bootstrapped")]
    AlreadyBootstrapped,
    /// The requested pause, resume or undo is not possible.
    #[error("{service}: {problem}")]
    NoRollout {
        service: ServiceKey,
        /// The reason, and what to do instead.
        problem: String,
    },
    #[error(
        "the cluster's IP range for containers has no free subnet for another node; to free one, remove an unused \
         node with `ctl node remove NODE`"
    )]
    RangeExhausted,
    #[error(
        "there is no join token {0:016x}: it was revoked or belongs to another cluster; create a new token with \
         `ctl token create`"
    )]
    NoToken(u64),
    /// Since State version 13.
    #[error(
        "there is no token {0:016x}: it was revoked, has expired, or was a console link that has become a session; \
         list the tokens with `ctl token list`"
    )]
    NoTokenToRevoke(u64),
    #[error(
        "the join token is invalid: its secret does not match token {0:016x}; create a new token with `ctl \
         token create`"
    )]
    WrongSecret(u64),
    /// The join token has expired or is used up.
    #[error("join token {id:016x} {why}; create a new token with `ctl token create`")]
    TokenOver { id: u64, why: String },
    /// The join token is for a different kind of identity.
    #[error(
        "join token {id:016x} is not for {}; create a new token with `{}`",
        with_article(kind),
        command!("ctl token create {}", kind)
    )]
    TokenKind {
        id: u64,
        /// The kind of identity that tried to enrol.
        kind: String,
    },
    /// The name or id is already enrolled with a different key.
    #[error(
        "{subject} is already registered with a different key, and a token alone cannot replace that key; {remedy}"
    )]
    Taken { subject: Subject, remedy: String },
    #[error("{0} cannot be revoked: it is not a node or operator of this cluster, or was already revoked")]
    NoIdentity(Subject),
    #[error(
        "server {0} is not known, or was removed; to rejoin, a removed server needs an empty data directory and \
         a new join token"
    )]
    NoServer(ServerId),
    #[error("this cluster already has its internal certificate authority, so no new one was created")]
    AuthorityFounded,
    /// A key rotation was requested before the cluster's CA exists.
    #[error("the cluster is still being set up, so its sealing key cannot be rotated yet; try again in a moment")]
    NotFounded,
    /// The content was encrypted with a retired sealing key.
    #[error("the cluster's sealing key {0} was replaced while the secret was being stored; try again")]
    KeyRetired(String),
    /// The command does not match the current rotation's key or phase.
    #[error("an outdated step of the rotation to sealing key {0} was ignored; no action is needed")]
    NoKeyRotation(String),
    /// The new sealing key cannot be used yet, because this server could not decrypt with it.
    #[error("server {0} has not confirmed the new sealing key yet; the rotation continues once it has")]
    KeyNotSpread(ServerId),
    /// The old sealing key cannot be retired yet, because data is still encrypted with it.
    #[error(
        "the old sealing key {0} cannot be retired yet: some data is still encrypted with it, and is being \
         re-encrypted automatically"
    )]
    StillSealed(String),
    /// The State is older than the command needs.
    #[error(
        "this operation needs state version {needed}, but the cluster is at version {present}; upgrade every server \
         first"
    )]
    TooNew { needed: u32, present: u32 },
}

/// What is wrong with one field of a spec.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldProblem {
    /// Path in the spec, such as `services.web.ports[0]`.
    pub field: String,
    pub message: String,
    pub hint: String,
}

impl std::fmt::Display for FieldProblem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.field, self.message)
    }
}
