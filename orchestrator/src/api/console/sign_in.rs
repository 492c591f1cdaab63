//! Makes one-time links, and opens sessions of the published console.
//!
//! Anybody may try to sign in, so nothing reaches the log before the link's secret or the provider's answer was checked.

use proto::digest::{hex, same, sha256_hex};
use proto::join_token::{JoinToken, SECRET_BYTES, TokenKind};
use proto::revision::Wall;
use proto::v1;
use tonic::Status;

use super::publication::rights;
use crate::access::{CallContext, SINCE_REVISION};
use crate::api::identities::{admit_more_roles, made_by};
use crate::api::refusal::wrong_field;
use crate::api::{Api, became, changes};
use crate::engine::model::console::{ConsoleChange, SignInProof};
use crate::engine::model::{Asker, ConsoleUser, Grant, Token};
use crate::engine::projection::console::{self, LINK_IS_OVER, NOT_PUBLISHED};
use crate::enrolment::draw;
use crate::errors::not_initialized;
use crate::openid::{Login, claims};
use crate::pki::salt::unsalted;

const LINK_DEFAULT_MS: u64 = 600_000;
const LINK_MAX_DAYS: u64 = 7;
/// A working day. The provider is not asked again, so somebody whom it has removed stays for as long.
const SESSION_MS: u64 = 12 * 3_600_000;

impl Api {
    pub(super) async fn make_link(
        &self,
        call: &CallContext,
        request: v1::CreateLinkRequest,
    ) -> Result<v1::CreateLinkResponse, Status> {
        let url = console::url(&self.present()).ok_or_else(|| Status::failed_precondition(NOT_PUBLISHED))?;
        let (role, project) = rights("role", &request.role, &request.project)?;
        let more_roles = admit_more_roles(role, project.as_ref(), &request.more_roles)?;
        if !claims::is_user_name(&request.name) {
            return Err(wrong_field("name", "must be a user name or an email address of at most 100 bytes", ""));
        } else if request.valid_ms > LINK_MAX_DAYS * 86_400_000 {
            return Err(wrong_field(
                "valid_ms",
                &format!("a sign-in link can be valid for at most {LINK_MAX_DAYS} days"),
                "",
            ));
        }
        let grant = Grant::ConsoleLink(ConsoleUser { name: request.name, role, project, more_roles });
        let (mut link, secret) =
            self.new_token(grant, if request.valid_ms == 0 { LINK_DEFAULT_MS } else { request.valid_ms })?;
        let (id, secret, expires_at_unix_ms) = (format!("{:016x}", link.id), hex(&secret), link.expires.0);
        link.hash = sha256_hex(secret.as_bytes());
        link.history = made_by(call, &self.present())?;
        self.change(call, None, ConsoleChange::CreateLink(link).into()).await?;
        Ok(v1::CreateLinkResponse { url: format!("{url}#code={id}{secret}"), id, expires_at_unix_ms })
    }

    pub(super) async fn sign_in_options(&self) -> Result<v1::BeginSignInResponse, Status> {
        let (present, state, verifier) = (self.present(), hex(&draw()?.1), hex(&[draw()?.1, draw()?.1].concat()));
        let Some(login) = Login::of(&present, &verifier) else { return Ok(v1::BeginSignInResponse::default()) };
        let provider_url = self.openid.authorization_url(&login, &state).await.map_err(Status::failed_precondition)?;
        Ok(v1::BeginSignInResponse { provider_url, state, verifier, local: false })
    }

    pub(super) async fn open_session(
        &self,
        call: &CallContext,
        request: v1::SignInRequest,
    ) -> Result<v1::SignInResponse, Status> {
        let from_provider = !request.verifier.is_empty();
        let (user, proof) = match from_provider {
            true => self.user_of_provider(call, &request).await?,
            false => self.user_of_link(&request.code).ok_or_else(|| Status::failed_precondition(LINK_IS_OVER))?,
        };
        let cluster = self.present().cluster().ok_or_else(not_initialized)?;
        let by = Asker { who: format!("console/{}", user.name), ..call.asker() };
        let (session, secret) = self.new_token(Grant::ConsoleSession { user, from_provider }, SESSION_MS)?;
        let (pin, expires_at_unix_ms) = (self.authority.now()?.pin(), session.expires.0);
        let token = JoinToken { kind: TokenKind::Program, cluster, pin, id: session.id, secret }.reveal();
        let outcome =
            became(call, self.raft.propose_by(by, None, ConsoleChange::SignIn { session, proof }.into()).await)?;
        let token = format!("{token}{SINCE_REVISION}{}", changes::changed(&outcome)?.revision);
        Ok(v1::SignInResponse { token, expires_at_unix_ms })
    }

    fn user_of_link(&self, code: &str) -> Option<(ConsoleUser, SignInProof)> {
        let (state, (id, secret)) = (self.present(), code.split_at_checked(16)?);
        let link = state.token(u64::from_str_radix(id, 16).ok()?)?;
        let Grant::ConsoleLink(user) = &link.grant else { return None };
        let holds =
            same(link.hash.as_bytes(), sha256_hex(secret.as_bytes()).as_bytes()) && self.clock.wall() < link.expires;
        holds.then(|| (user.clone(), SignInProof::Link(link.id)))
    }

    async fn user_of_provider(
        &self,
        call: &CallContext,
        request: &v1::SignInRequest,
    ) -> Result<(ConsoleUser, SignInProof), Status> {
        let state = self.present();
        let login = Login::of(&state, &request.verifier).ok_or_else(|| {
            Status::failed_precondition(
                "the console has no OpenID Connect provider; sign in with a link from `ctl console link NAME`",
            )
        })?;
        let sealed = login.provider.client_secret.as_ref().and_then(|digest| state.blob(digest));
        let secret = sealed.map(|blob| self.sealer.unseal(blob).map(|content| unsalted(&content))).transpose();
        let secret = secret.map_err(|error| Status::unavailable(error.to_string()))?;
        let found = self.openid.redeem(&login, &request.code, secret.as_deref(), self.clock.wall()).await;
        let user = claims::user(&found.map_err(Status::failed_precondition)?, login.provider);
        let user = user.map_err(|why| call.refused("", "console".to_owned(), Status::permission_denied(why)))?;
        Ok((user, SignInProof::Provider(login.revision)))
    }

    fn new_token(&self, grant: Grant, valid_ms: u64) -> Result<(Token, [u8; SECRET_BYTES]), Status> {
        let ((id, secret), made) = (draw()?, self.clock.wall());
        Ok((
            Token {
                id,
                hash: sha256_hex(&secret),
                grant,
                uses: 1,
                used: 0,
                made,
                expires: Wall(made.0 + valid_ms),
                history: Default::default(),
            },
            secret,
        ))
    }
}
