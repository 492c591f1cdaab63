//! The console as it is published through the gateway. Its links and sessions are among the tokens.

use proto_model::compat::versions::{CONSOLE, ISSUERS, SEVERAL_ROLES};
use proto_model::id::{BlobDigest, ProjectName, ServiceKey};
use proto_model::identity::OperatorRole;
use proto_model::revision::Revision;
use proto_model::roles::{Roles, ScopedRole};
use proto_model::route::Route;
use serde::{Deserialize, Serialize};

use super::identity::Token;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PublishedConsole {
    pub host: String,
    /// With these two it owns its host and gets a certificate as a service does.
    pub service: ServiceKey,
    pub route: Route,
    pub provider: Option<OpenIdProvider>,
    pub modified: Revision,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OpenIdProvider {
    pub issuer: String,
    pub client_id: String,
    /// A sealed and salted blob; `None` for a public client.
    pub client_secret: Option<BlobDigest>,
    pub groups_claim: String,
    /// The first group that fits counts, with all its entries.
    pub groups: Vec<GroupRole>,
    /// CA certificates in PEM; `None`: those of the leader's host.
    pub ca: Option<String>,
    /// Empty: the usual ones. Since State version 12.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scopes: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GroupRole {
    pub group: String,
    pub role: OperatorRole,
    /// Only this project; `None`: all.
    pub project: Option<ProjectName>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum ConsoleChange {
    Publish { host: String, provider: Option<OpenIdProvider> },
    Unpublish,
    CreateLink(Token),
    SignIn { session: Token, proof: SignInProof },
    SignOut { session: u64 },
}

/// What the leader has checked before a sign-in. It must still hold when that is applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SignInProof {
    /// The link with this id, which is used up.
    Link(u64),
    /// An answer of the provider, judged by the settings of this revision.
    Provider(Revision),
}

impl OpenIdProvider {
    pub fn roles_of(&self, group: &str) -> Roles {
        let entries = self.groups.iter().filter(|mapped| mapped.group == group);
        Roles(entries.map(|mapped| ScopedRole { role: mapped.role, project: mapped.project.clone() }).collect())
    }
}

impl ConsoleChange {
    /// The minimum State version that supports this change.
    pub fn version(&self) -> u32 {
        let is_new = match self {
            ConsoleChange::Publish { provider: Some(provider), .. } => {
                !provider.scopes.is_empty()
                    || provider.groups.iter().any(|one| provider.roles_of(&one.group).0.len() > 1)
            }
            ConsoleChange::CreateLink(token) | ConsoleChange::SignIn { session: token, .. } => {
                if !super::is_default(&token.history) {
                    return ISSUERS;
                }
                token.grant.has_several_roles()
            }
            _ => false,
        };
        if is_new { SEVERAL_ROLES } else { CONSOLE }
    }
}
