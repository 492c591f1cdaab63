//! The record types of the audit log.

use proto_model::id::ProjectName;
use proto_model::revision::{Revision, Wall};
use serde::{Deserialize, Serialize};

/// The authenticated caller and its address, stored with a command in the Raft log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Asker {
    /// `operator/alice`, `agent/ID`, `token/ID`, or `local`: somebody who may open the server's socket.
    pub who: String,
    /// `IP:PORT`, or the user and process behind a unix socket.
    pub from: String,
    /// The one project that the caller is restricted to. Since State version 11.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<ProjectName>,
}

/// An audited event that changes nothing else: a secret access or a denied call.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AuditNote {
    pub call: String,
    /// Empty if there is no project, or the call was denied before it was known.
    pub project: String,
    /// The target object, as in `AuditRecord`.
    pub object: String,
    pub detail: String,
    pub refused: bool,
}

/// The result of an audited action.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AuditOutcome {
    /// The action changed State.
    Done,
    /// State was already as requested.
    Unchanged,
    /// A secret was sent to a node.
    Given,
    /// The action was denied or rejected.
    Refused,
}

/// One audited action or attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AuditRecord {
    /// Counts from 1 without gaps, over all kinds.
    pub number: u64,
    /// The revision at which the record was written.
    pub revision: Revision,
    /// Wall time of the server that led.
    pub at: Wall,
    pub by: Asker,
    /// The call's name, such as `ScaleService`.
    pub call: String,
    /// Empty if the action concerns no project.
    pub project: String,
    /// A kind and a name, such as `service/web`, `secret/password`, `token/ID`; empty: the cluster.
    pub object: String,
    /// Free-text details, including the reason for a refusal.
    pub detail: String,
    pub outcome: AuditOutcome,
}

// === impl AuditOutcome ===

impl AuditOutcome {
    /// The name used in the API and in output.
    pub fn as_str(self) -> &'static str {
        match self {
            AuditOutcome::Done => "done",
            AuditOutcome::Unchanged => "unchanged",
            AuditOutcome::Given => "given",
            AuditOutcome::Refused => "refused",
        }
    }
}
