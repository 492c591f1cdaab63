//! Handlers that create, list and revoke join tokens, and list and revoke enrolled identities.

use proto::identity::{OperatorRole, Subject};
use proto::join_token::{JoinToken, TokenKind};
use proto::revision::Wall;
use proto::states::TokenState;
use proto::v1;
use tonic::Status;

use super::{Api, changes, refusal};
use crate::access::CallContext;
use crate::engine::Command;
use crate::engine::model::{Grant, Identity, Token};
use crate::enrolment::draw;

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
        let cluster = state.cluster().ok_or_else(|| Status::unavailable("there is no cluster yet"))?;
        let (id, secret) = draw()?;
        let (kind, grant) = grant(&request, id)?;
        if !(1..=USES_MAX).contains(&request.uses) {
            return Err(refusal::wrong_field("uses", &format!("between 1 and {USES_MAX}"), "make several tokens"));
        }
        if kind == TokenKind::Program {
            if !(1..=PROGRAM_VALID_MAX_MS).contains(&request.valid_ms) {
                return Err(refusal::wrong_field("expires", "must be in the future, by at most 3650 days", ""));
            }
        } else if !(1..=VALID_MAX_MS).contains(&request.valid_ms) {
            let hint = "nodes and operators that joined keep their access after the token expires";
            return Err(refusal::wrong_field("expires", "must be in the future, by at most 30 days", hint));
        }
        let made = self.clock.wall();
        let expires = Wall(made.0.saturating_add(request.valid_ms));
        let hash = proto::digest::sha256_hex(&secret);
        let token = Token { id, hash, grant, uses: request.uses, used: 0, made, expires };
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
        let wrong = || refusal::wrong_field("id", "16 hexadecimal digits", "`ctl token list` shows them");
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
            refusal::wrong_field("name", &e.to_string(), "`ctl get operators` and `ctl get nodes -o wide` show them")
        })?;
        changes::changed(&self.change(call, request.request, Command::RevokeIdentity { subject }).await?)
    }
}

fn grant(request: &v1::CreateTokenRequest, id: u64) -> Result<(TokenKind, Grant), Status> {
    let wrong = |field: &str, message: String| refusal::wrong_field(field, &message, "see `ctl token create --help`");
    match request.kind.as_str() {
        "agent" | "server" if !(request.role.is_empty() && request.project.is_empty() && request.name.is_empty()) => {
            Err(wrong("kind", "agents and servers have no role, project or name".to_owned()))
        }
        "agent" => Ok((TokenKind::Agent, Grant::Agent)),
        "server" => Ok((TokenKind::Server, Grant::Server)),
        "program" if !(request.role.is_empty() && request.project.is_empty() && request.uses == 1) => Err(wrong(
            "kind",
            "a program reads all metrics, any number of times: it has no role, project or uses".to_owned(),
        )),
        "program" => {
            let name = if request.name.is_empty() { "program" } else { &request.name };
            Ok((TokenKind::Program, Grant::Program { name: name.parse().map_err(|e| wrong("name", format!("{e}")))? }))
        }
        "operator" => {
            let role: OperatorRole = request.role.parse().map_err(|e| wrong("role", format!("{e}")))?;
            let project = match request.project.as_str() {
                "" => None,
                text => Some(text.parse().map_err(|e| wrong("project", format!("{e}")))?),
            };
            if role == OperatorRole::Admin && project.is_some() {
                return Err(wrong("project", "an admin is not restricted to a project; make a deployer".to_owned()));
            }
            let name = match request.name.as_str() {
                "" => format!("operator-{:06x}", id >> 40),
                text => text.to_owned(),
            };
            let name = name.parse().map_err(|e| wrong("name", format!("{e}")))?;
            Ok((TokenKind::Operator, Grant::Operator { role, project, name }))
        }
        other => Err(wrong("kind", format!("`{other}` is not agent, operator, server or program"))),
    }
}

/// Kind, role, project and name as words; empty where there is none.
fn words(grant: &Grant) -> [String; 4] {
    match grant {
        Grant::Agent | Grant::Node(_) => ["agent".to_owned(), String::new(), String::new(), String::new()],
        Grant::Program { name } => ["program".to_owned(), String::new(), String::new(), name.to_string()],
        Grant::Server => ["server".to_owned(), String::new(), String::new(), String::new()],
        Grant::Operator { role, project, name } => [
            "operator".to_owned(),
            role.as_str().to_owned(),
            project.as_ref().map(ToString::to_string).unwrap_or_default(),
            name.to_string(),
        ],
    }
}

fn token_view(token: &Token, now: Wall) -> v1::Token {
    let [kind, role, project, name] = words(&token.grant);
    v1::Token {
        id: format!("{:016x}", token.id),
        kind,
        role,
        project,
        name,
        uses: token.uses,
        used: token.used,
        made_at_unix_ms: token.made.0,
        expires_at_unix_ms: token.expires.0,
        state: token.standing(now).err().unwrap_or(TokenState::Valid).to_string(),
    }
}

fn identity_view(identity: &Identity) -> v1::Identity {
    let [_, role, project, _] = words(&identity.grant);
    v1::Identity {
        kind: identity.subject.kind().to_owned(),
        name: identity.subject.name(),
        role,
        project,
        enrolled_at_unix_ms: identity.enrolled.0,
        token: format!("{:016x}", identity.token),
    }
}
