//! Who made a token, and when it was last used.

use proto_model::identity::{OperatorName, Subject};
use proto_model::revision::Wall;
use serde::{Deserialize, Serialize};

/// A program that replaces its own token would otherwise lengthen the chain each time.
pub const ISSUERS_MAX: usize = 8;
/// A token that is shown with each request costs one write to the log in this time.
pub const USE_RECORDED_EVERY_MS: u64 = 3_600_000;

/// Since State version 13.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TokenHistory {
    /// Its maker. If that is a token, that token's issuers follow, so that the chain outlasts its links. An operator ends
    /// the chain: they answer for their own tokens, whoever invited them. A command names only the maker.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub issuers: Vec<Issuer>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_used: Option<Wall>,
    /// The last operator who joined with it and was then revoked. They still have its secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revoked_user: Option<OperatorName>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Issuer {
    pub who: Principal,
    /// Not set when a token merely expires, or a person signs out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_revoked: bool,
}

/// One who can make tokens. Names can be used again, so each comes with a token's id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Principal {
    /// Somebody who may open a server's socket.
    Local,
    /// The console's OpenID Connect provider.
    Provider,
    /// With the token that they joined with.
    Operator {
        name: OperatorName,
        token: u64,
    },
    Program {
        name: OperatorName,
        token: u64,
    },
    Session {
        name: String,
        token: u64,
    },
}

impl TokenHistory {
    pub fn made_by(who: Principal) -> TokenHistory {
        TokenHistory { issuers: vec![Issuer { who, is_revoked: false }], ..TokenHistory::default() }
    }

    /// The chain is empty, or ends with a token, if a token was made before State version 13.
    pub fn is_origin_unknown(&self) -> bool {
        self.issuers.last().is_none_or(|issuer| issuer.who.bearer_token().is_some())
    }

    pub fn is_use_due(&self, now: Wall) -> bool {
        self.last_used.is_none_or(|last| now.0.abs_diff(last.0) >= USE_RECORDED_EVERY_MS)
    }
}

impl Principal {
    /// The token that it shows with each request.
    pub fn bearer_token(&self) -> Option<u64> {
        match self {
            Principal::Program { token, .. } | Principal::Session { token, .. } => Some(*token),
            _ => None,
        }
    }
}

/// As in the audit log.
impl std::fmt::Display for Principal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Principal::Local => f.write_str("local"),
            Principal::Provider => f.write_str("provider"),
            Principal::Operator { name, .. } => Subject::Operator(name.clone()).fmt(f),
            Principal::Program { name, .. } => write!(f, "program/{name}"),
            Principal::Session { name, .. } => write!(f, "console/{name}"),
        }
    }
}
