//! The cluster's CA, tokens, and enrolled identities.

use proto_model::id::{NodeId, ProjectName};
use proto_model::identity::{OperatorName, OperatorRole, Subject};
use proto_model::revision::{Revision, Wall};
use proto_model::roles::{Roles, ScopedRole};
use proto_model::states::TokenState;
use serde::{Deserialize, Serialize};

use super::issuer::{Issuer, Principal, TokenHistory};
use super::{Content, as_bytes, is_default};

/// The cluster's certificate authority (CA).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Authority {
    /// Its own certificate, X.509 in DER.
    #[serde(with = "as_bytes")]
    pub certificate: Vec<u8>,
    /// Its private key, PKCS#8, sealed.
    pub key: Content,
}

/// A stored token of any kind. Only the hash of its secret is kept.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Token {
    /// Random; chosen by the server that created the token.
    pub id: u64,
    /// SHA-256 of its secret, which has 128 random bits.
    pub hash: String,
    /// The permissions of identities that enrol with this token.
    pub grant: Grant,
    /// The maximum number of enrolments.
    pub uses: u32,
    pub used: u32,
    pub made: Wall,
    pub expires: Wall,
    #[serde(default, skip_serializing_if = "is_default")]
    pub history: TokenHistory,
}

/// What an identity may do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Grant {
    /// Act as an agent, with a node id of its own choice.
    Agent,
    /// Act as the agent of this one node. Issued to an agent that connected over a server's unix socket.
    Node(NodeId),
    /// No identity has it: the token itself is shown with each request.
    Program {
        name: OperatorName,
        /// `None`: it only reads the metrics.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        role: Option<OperatorRole>,
        /// Only this project; `None`: all.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        project: Option<ProjectName>,
        /// Since State version 12.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        more_roles: Vec<ScopedRole>,
    },
    /// Be a member of the control plane.
    Server,
    Operator {
        role: OperatorRole,
        /// Only this project; `None`: all.
        project: Option<ProjectName>,
        /// The operator's name; with several uses, a number follows.
        name: OperatorName,
        /// Since State version 12.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        more_roles: Vec<ScopedRole>,
    },
    /// Nothing but to open one session of the published console. Since State version 11.
    ConsoleLink(ConsoleUser),
    /// Shown with each request, like a program's token. Since State version 11.
    ConsoleSession { user: ConsoleUser, from_provider: bool },
}

/// A person at the published console.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConsoleUser {
    /// For the audit. It gives no rights, and need not be unique.
    pub name: String,
    pub role: OperatorRole,
    /// Only this project; `None`: all.
    pub project: Option<ProjectName>,
    /// Since State version 12.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub more_roles: Vec<ScopedRole>,
}

/// An enrolled agent, operator or server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Identity {
    pub subject: Subject,
    /// The public key. A certificate with this subject but another key is rejected.
    #[serde(with = "as_bytes")]
    pub key: Vec<u8>,
    pub grant: Grant,
    /// The id of the join token used to enrol.
    pub token: u64,
    pub enrolled: Wall,
    /// The revision of the last change.
    pub modified: Revision,
    /// Those of its join token. Since State version 13.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub issuers: Vec<Issuer>,
    /// Somebody who knew that token was revoked before it joined, so the revocation did not list it.
    /// Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub joined_after_revocation: bool,
}

impl Identity {
    pub fn principal(&self) -> Option<Principal> {
        let Subject::Operator(name) = &self.subject else { return None };
        Some(Principal::Operator { name: name.clone(), token: self.token })
    }
}

impl Grant {
    pub fn roles(&self) -> Roles {
        match self {
            Grant::Operator { role, project, more_roles, .. }
            | Grant::Program { role: Some(role), project, more_roles, .. } => {
                Roles::of(*role, project.as_ref(), more_roles)
            }
            _ => self.console_user().map(ConsoleUser::roles).unwrap_or_default(),
        }
    }

    pub fn has_several_roles(&self) -> bool {
        self.roles().0.len() > 1
    }

    pub fn console_user(&self) -> Option<&ConsoleUser> {
        match self {
            Grant::ConsoleLink(user) | Grant::ConsoleSession { user, .. } => Some(user),
            _ => None,
        }
    }
}

impl ConsoleUser {
    pub fn roles(&self) -> Roles {
        Roles::of(self.role, self.project.as_ref(), &self.more_roles)
    }
}

impl std::fmt::Display for ConsoleUser {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}, {}", self.name, self.roles())
    }
}

// === impl Token ===

impl Token {
    /// `None` unless the token is shown with each request.
    pub fn principal(&self) -> Option<Principal> {
        match &self.grant {
            Grant::Program { name, .. } => Some(Principal::Program { name: name.clone(), token: self.id }),
            Grant::ConsoleSession { user, .. } => Some(Principal::Session { name: user.name.clone(), token: self.id }),
            _ => None,
        }
    }

    /// Checks that the token is still usable. The error says why it is not.
    pub fn check_usable(&self, now: Wall) -> Result<(), TokenState> {
        if now >= self.expires {
            Err(TokenState::Expired)
        } else if self.used >= self.uses {
            Err(TokenState::UsedUp)
        } else {
            Ok(())
        }
    }
}
