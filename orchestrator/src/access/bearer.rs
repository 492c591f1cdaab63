//! The tokens of programs, console sessions and the attempts of sources. They are sent as `authorization: Bearer TOKEN`,
//! and compared with State on each call.

use proto::digest::{same, sha256_hex};
use proto::identity::OperatorRole;
use proto::join_token::{JoinToken, TokenKind};
use proto::revision::Wall;
use proto::roles::Roles;
use tonic::Status;
use tonic::codegen::http::{HeaderMap, header};

use super::Caller;
use crate::engine::State;
use crate::engine::model::Grant;
use crate::engine::model::source::caller_name;

/// A session's token ends with this and the revision that stored it. A server that is behind must not call it revoked:
/// the page would forget it, and its link is used up.
pub const SINCE_REVISION: char = '~';

/// A token whose secret was right.
#[derive(Debug, Clone, Copy)]
pub(super) struct Bearer {
    id: u64,
    pub(super) expires: Wall,
}

fn refused(why: &str) -> Status {
    Status::unauthenticated(format!("{why}; create a new token with `ctl token create program`"))
}

fn unknown() -> Status {
    refused("the token is unknown or was revoked")
}

/// Who has this token. Checks neither secret nor expiry: the server that was shown the token does.
pub(super) fn holder(token: u64, state: &State) -> Result<Caller, Status> {
    if let Some((project, attempt)) = state.attempt_with_token(token) {
        let roles = Roles::of(OperatorRole::Deployer, Some(project), &[]);
        return Ok(Caller::Source { token, name: caller_name(project, attempt.number), roles });
    }
    let grant = &state.token(token).ok_or_else(unknown)?.grant;
    match grant {
        Grant::Program { name, .. } => Ok(Caller::Program { token, name: name.clone(), roles: grant.roles() }),
        Grant::ConsoleSession { user, .. } => {
            Ok(Caller::Console { token, name: user.name.clone(), roles: user.roles() })
        }
        _ => Err(unknown()),
    }
}

// === impl Bearer ===

impl Bearer {
    /// `None` if the request has no `authorization` header.
    pub(super) fn of(headers: &HeaderMap, state: &State) -> Result<Option<Bearer>, Status> {
        let Some(value) = headers.get(header::AUTHORIZATION) else { return Ok(None) };
        let words = value.to_str().ok().and_then(|text| text.split_once(' '));
        let words = words.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
        let text = words.unwrap_or_default().1;
        let (text, since) = text.split_once(SINCE_REVISION).unwrap_or((text, ""));
        if since.parse().is_ok_and(|since: u64| state.revision().0 < since) {
            return Err(Status::unavailable(
                "this server has not received your console session from the leader yet; try again",
            ));
        }
        let shown = JoinToken::read(text, TokenKind::Program).ok();
        let shown = shown.ok_or_else(|| {
            refused("the `authorization` header must be `Bearer` followed by a complete program token")
        })?;
        let of_attempt = || Some((&state.attempt_with_token(shown.id)?.1.token.as_ref()?.hash, Wall(u64::MAX)));
        let known = state.token(shown.id).map(|token| (&token.hash, token.expires)).or_else(of_attempt);
        let known = known.filter(|(hash, _)| same(hash.as_bytes(), sha256_hex(&shown.secret).as_bytes()));
        known.map(|(_, expires)| Some(Bearer { id: shown.id, expires })).ok_or_else(unknown)
    }

    pub(super) fn caller(self, state: &State, now: Wall) -> Result<Caller, Status> {
        if now < self.expires { holder(self.id, state) } else { Err(refused("the token has expired")) }
    }
}
