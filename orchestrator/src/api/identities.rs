//! Handlers that create, list and revoke tokens, and list and revoke enrolled identities.

use proto::compat::versions::ISSUERS;
use proto::id::ProjectName;
use proto::identity::{OperatorName, OperatorRole, Subject};
use proto::join_token::{JoinToken, TokenKind};
use proto::revision::Wall;
use proto::roles::{Roles, ScopedRole};
use proto::states::{ConsoleTokenKind, TokenState};
use proto::v1;
use std::str::FromStr;
use tonic::Status;

use super::refusal::both;
use super::{Api, changes, refusal};
use crate::access::{CallContext, Caller};
use crate::engine::model::issuer::{Issuer, Principal, TokenHistory};
use crate::engine::model::{Grant, Identity, Token};
use crate::engine::{Command, State};
use crate::enrolment::draw;
use crate::{errors, explain};

/// Maximum token lifetime: 30 days. A token is a short-lived bootstrap secret, not a permanent credential.
const VALID_MAX_MS: u64 = 30 * 86_400_000;
/// A program's token is its credential, and may last ten years.
const PROGRAM_VALID_MAX_MS: u64 = 3_650 * 86_400_000;
/// Maximum number of enrolments per token.
const USES_MAX: u32 = 1_000;

// === impl Api ===

impl Api {
    pub(super) async fn make_token(
        &self,
        call: &CallContext,
        request: v1::CreateTokenRequest,
    ) -> Result<v1::CreateTokenResponse, Status> {
        let state = self.present();
        let cluster = state.cluster().ok_or_else(errors::not_initialized)?;
        let (id, secret) = draw()?;
        let ((kind, grant), _) = both(grant(&request, id), both(check_uses(&request), check_lifetime(&request)))?;
        let made = self.clock.wall();
        let expires = Wall(made.0.saturating_add(request.valid_ms));
        let hash = proto::digest::sha256_hex(&secret);
        let token = Token {
            id,
            hash,
            grant,
            uses: request.uses.max(1),
            used: 0,
            made,
            expires,
            history: made_by(call, &state)?,
        };
        self.change(call, None, Command::PutToken { token }).await?;
        let pin = self.authority.now()?.pin();
        let authority = proto::identity::pem(self.authority.now()?.certificate());
        let token = JoinToken { kind, cluster, pin, id, secret }.reveal();
        let [operators, agents] = self.place.reached.clone();
        let address = if matches!(kind, TokenKind::Operator | TokenKind::Program) { operators } else { agents };
        Ok(v1::CreateTokenResponse {
            token,
            id: format!("{id:016x}"),
            expires_at_unix_ms: expires.0,
            address,
            authority,
        })
    }

    pub(super) fn tokens(&self) -> v1::GetTokensResponse {
        let (state, now) = (self.present(), self.clock.wall());
        // Hide the internal tokens issued to agents on server hosts: operators neither use nor revoke them.
        let tokens = state.tokens().filter(|token| !matches!(token.grant, Grant::Node(_)));
        let tokens = tokens.map(|token| token_view(token, now)).collect();
        v1::GetTokensResponse { tokens, at_unix_ms: now.0, revision: state.revision().0 }
    }

    pub(super) async fn forget_token(
        &self,
        call: &CallContext,
        request: v1::RevokeTokenRequest,
    ) -> Result<v1::ChangeResponse, Status> {
        let wrong =
            || refusal::wrong_field("id", "must be 16 hexadecimal digits", "list the token IDs with `ctl token list`");
        let id = u64::from_str_radix(&request.id, 16).map_err(|_| wrong())?;
        changes::changed(&self.change(call, request.request, Command::RevokeToken { id }).await?)
    }

    pub(super) fn identities(&self) -> v1::GetIdentitiesResponse {
        let state = self.present();
        let identities = state.identities().map(|identity| identity_view(identity)).collect();
        v1::GetIdentitiesResponse { identities, at_unix_ms: self.clock.wall().0, revision: state.revision().0 }
    }

    pub(super) async fn forget_identity(
        &self,
        call: &CallContext,
        request: v1::RevokeIdentityRequest,
    ) -> Result<v1::ChangeResponse, Status> {
        let text = format!("{}/{}", request.kind, request.name);
        let subject: Subject = text.parse().map_err(|e: proto::identity::NotAName| {
            refusal::wrong_field(
                "name",
                &e.to_string(),
                "list the identities with `ctl get operators` and `ctl get nodes -o wide`",
            )
        })?;
        changes::changed(&self.change(call, request.request, Command::RevokeIdentity { subject }).await?)
    }
}

/// The history of a token that the caller makes. The engine adds who is behind the caller.
pub(super) fn made_by(call: &CallContext, state: &State) -> Result<TokenHistory, Status> {
    if state.version() < ISSUERS {
        return Ok(TokenHistory::default());
    }
    let who = match call.caller() {
        Caller::Local => Some(Principal::Local),
        Caller::Operator { name, .. } => state.identity(&Subject::Operator(name.clone())).and_then(|it| it.principal()),
        Caller::Program { token, .. } | Caller::Console { token, .. } => {
            state.token(*token).and_then(|it| it.principal())
        }
        _ => None,
    };
    who.map(TokenHistory::made_by).ok_or_else(|| Status::unauthenticated(format!("{} was revoked", call.caller())))
}

fn wrong(field: &str, message: impl ToString) -> Status {
    refusal::wrong_field(field, &message.to_string(), "see `ctl token create --help`")
}

fn check_uses(request: &v1::CreateTokenRequest) -> Result<(), Status> {
    match (request.kind(), request.uses) {
        (Some(TokenKind::Program), 2..) => Err(wrong(
            "uses",
            "cannot be set for a program token, which can be used any number of times; omit this option",
        )),
        (Some(TokenKind::Program), _) | (_, 1..=USES_MAX) => Ok(()),
        _ => Err(refusal::wrong_field(
            "uses",
            &format!("must be between 1 and {USES_MAX}"),
            "if you need more uses, create several tokens",
        )),
    }
}

fn check_lifetime(request: &v1::CreateTokenRequest) -> Result<(), Status> {
    let (max_ms, hint) = match request.kind() {
        Some(TokenKind::Program) => (PROGRAM_VALID_MAX_MS, ""),
        _ => (
            VALID_MAX_MS,
            "the token is needed only to join; nodes and operators keep their access after the token expires",
        ),
    };
    if (1..=max_ms).contains(&request.valid_ms) {
        return Ok(());
    }
    let message = format!("must be in the future, and at most {} days from now", max_ms / 86_400_000);
    Err(errors::invalid(vec![v1::FieldProblem {
        field: "expires".to_owned(),
        ..errors::problem("valid_ms", &message, hint)
    }]))
}

fn optional<T: FromStr<Err: ToString>>(field: &str, text: &str) -> Result<Option<T>, Status> {
    (!text.is_empty()).then(|| text.parse().map_err(|e| wrong(field, e))).transpose()
}

fn grant(request: &v1::CreateTokenRequest, id: u64) -> Result<(TokenKind, Grant), Status> {
    match request.kind() {
        _ if request.role.is_empty() && !request.more_roles.is_empty() => {
            Err(wrong("more_roles", "can be set only together with `role`"))
        }
        Some(TokenKind::Agent | TokenKind::Server)
            if !(request.role.is_empty() && request.project.is_empty() && request.name.is_empty()) =>
        {
            Err(wrong("kind", "agent and server tokens cannot have a role, project or name"))
        }
        Some(TokenKind::Agent) => Ok((TokenKind::Agent, Grant::Agent)),
        Some(TokenKind::Server) => Ok((TokenKind::Server, Grant::Server)),
        Some(TokenKind::Operator | TokenKind::Program) => grant_with_role(request, id),
        None => {
            let other = &request.kind;
            Err(wrong("kind", format!("`{other}` is not a kind of token; use agent, operator, server or program")))
        }
    }
}

fn grant_with_role(request: &v1::CreateTokenRequest, id: u64) -> Result<(TokenKind, Grant), Status> {
    let name = if request.name.is_empty() { &format!("{}-{:06x}", request.kind, id >> 40) } else { &request.name };
    let rights = both(optional("role", &request.role), optional::<ProjectName>("project", &request.project));
    let ((role, project), name) = both(rights, name.parse::<OperatorName>().map_err(|e| wrong("name", e)))?;
    match (request.kind(), role, &project) {
        (_, Some(OperatorRole::Admin), Some(_)) => {
            Err(wrong("project", "the admin role cannot be restricted to a project; use the deployer role instead"))
        }
        (Some(TokenKind::Operator), None, _) | (_, None, Some(_)) => {
            Err(wrong("role", "is missing; specify admin, deployer or viewer"))
        }
        (_, None, None) => Ok((TokenKind::Program, Grant::Program { name, role, project, more_roles: Vec::new() })),
        (kind, Some(role), _) => {
            let more_roles = admit_more_roles(role, project.as_ref(), &request.more_roles)?;
            Ok(match kind {
                Some(TokenKind::Operator) => (TokenKind::Operator, Grant::Operator { role, project, name, more_roles }),
                _ => (TokenKind::Program, Grant::Program { name, role: Some(role), project, more_roles }),
            })
        }
    }
}

/// The roles that a request gives in addition to `role`.
pub(super) fn admit_more_roles(
    role: OperatorRole,
    project: Option<&ProjectName>,
    given: &[String],
) -> Result<Vec<ScopedRole>, Status> {
    let refused = |why: String| refusal::wrong_field("more_roles", &format!("{why:.300}"), "");
    let more: Vec<ScopedRole> = given.iter().map(|text| text.parse()).collect::<Result<_, _>>().map_err(refused)?;
    Roles::of(role, project, &more).check().map_err(refused)?;
    Ok(more)
}

fn more_roles_view(grant: &Grant) -> Vec<String> {
    grant.roles().0.iter().skip(1).map(ToString::to_string).collect()
}

/// Kind, role, project and name as words; empty where there is none.
fn words(grant: &Grant) -> [String; 4] {
    let (kind, role, project, name) = match grant {
        Grant::Agent | Grant::Node(_) => (TokenKind::Agent.as_str(), None, &None, String::new()),
        Grant::Server => (TokenKind::Server.as_str(), None, &None, String::new()),
        Grant::Operator { role, project, name, .. } => {
            (TokenKind::Operator.as_str(), Some(*role), project, name.to_string())
        }
        Grant::Program { role, project, name, .. } => (TokenKind::Program.as_str(), *role, project, name.to_string()),
        Grant::ConsoleLink(user) => {
            (ConsoleTokenKind::Link.as_str(), Some(user.role), &user.project, user.name.clone())
        }
        Grant::ConsoleSession { user, .. } => {
            (ConsoleTokenKind::Session.as_str(), Some(user.role), &user.project, user.name.clone())
        }
    };
    let project = project.as_ref().map(ToString::to_string).unwrap_or_default();
    [kind.to_owned(), role.map_or("", OperatorRole::as_str).to_owned(), project, name]
}

fn token_view(token: &Token, now: Wall) -> v1::Token {
    let [kind, role, project, name] = words(&token.grant);
    v1::Token {
        id: format!("{:016x}", token.id),
        kind,
        role,
        project,
        name,
        more_roles: more_roles_view(&token.grant),
        uses: token.uses,
        used: token.used,
        made_at_unix_ms: token.made.0,
        expires_at_unix_ms: token.expires.0,
        state: token.check_usable(now).err().unwrap_or(TokenState::Valid).to_string(),
        made_by: token.history.issuers.iter().map(issuer_view).collect(),
        origin_unknown: token.history.is_origin_unknown(),
        last_used_at_unix_ms: token.history.last_used.map_or(0, |at| at.0),
        warnings: Vec::from_iter(
            explain::tokens::warnings(token, now).map(|it| v1::TokenWarning { problem: it.problem, remedy: it.remedy }),
        ),
    }
}

fn issuer_view(issuer: &Issuer) -> v1::TokenIssuer {
    let id = match &issuer.who {
        Principal::Operator { name, token } => identity_id(*token, name.as_str()),
        other => other.bearer_token().map(|id| format!("{id:016x}")).unwrap_or_default(),
    };
    v1::TokenIssuer { name: issuer.who.to_string(), id, revoked: issuer.is_revoked }
}

/// Several identities can join with one token, but each under another name.
fn identity_id(token: u64, name: &str) -> String {
    format!("{token:016x}/{name}")
}

fn identity_view(identity: &Identity) -> v1::Identity {
    let [_, role, project, _] = words(&identity.grant);
    v1::Identity {
        kind: identity.subject.kind().to_owned(),
        name: identity.subject.name(),
        role,
        project,
        more_roles: more_roles_view(&identity.grant),
        enrolled_at_unix_ms: identity.enrolled.0,
        token: format!("{:016x}", identity.token),
        id: identity_id(identity.token, &identity.subject.name()),
        invited_by: identity.issuers.iter().map(issuer_view).collect(),
    }
}
