//! The tokens that need an admin's attention, for `ctl token list`, `ctl doctor` and the alerts.

use proto_model::command;
use proto_model::duration::{age, ago};
use proto_model::finding::{Finding, Level};
use proto_model::hint::CommandLine;
use proto_model::revision::Wall;

use orchestrator_engine::apply::EXPIRED_TOKEN_KEPT_MS;
use orchestrator_engine::model::{Grant, Token};
use orchestrator_engine::state::State;

const DAY_MS: u64 = 86_400_000;
/// But not before the last quarter of the token's life.
const WARN_WITHIN_MS: u64 = 14 * DAY_MS;
/// A monthly job counts.
const IN_USE_WITHIN_MS: u64 = 35 * DAY_MS;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenWarning {
    pub problem: String,
    pub remedy: String,
}

pub fn warnings(token: &Token, now: Wall) -> impl Iterator<Item = TokenWarning> {
    [of_revoked_issuer(token, now), of_revoked_user(token, now), of_expiry(token, now)].into_iter().flatten()
}

/// For `ctl doctor`: the operators who may be a revoked person under another name.
pub fn late_operators(state: &State) -> impl Iterator<Item = Finding> {
    let late = state.identities().filter(|identity| identity.joined_after_revocation && identity.principal().is_some());
    late.map(|identity| {
        let name = identity.subject.name();
        let problem = format!("operator {name} joined with a token that a revoked person or program still knew");
        Finding::new("operators", Level::Warning, problem).remedy(format!(
            "run `{}`; if that person should have access, invite them with a new token",
            command!("ctl operator revoke {}", name)
        ))
    })
}

fn of_revoked_user(token: &Token, now: Wall) -> Option<TokenWarning> {
    let name = token.history.revoked_user.as_ref().filter(|_| token.check_usable(now).is_ok())?;
    let problem = format!("{} is still valid, so the revoked operator {name} can join again with it", title(token));
    Some(TokenWarning { problem, remedy: remedy(token) })
}

/// The issuer has seen the secret, so only a new token settles this.
fn of_revoked_issuer(token: &Token, now: Wall) -> Option<TokenWarning> {
    let issuer = token.history.issuers.iter().rfind(|issuer| issuer.is_revoked)?;
    token.check_usable(now).ok()?;
    let problem = format!("{} is still valid, but goes back to {}, whose access was revoked", title(token), issuer.who);
    Some(TokenWarning { problem, remedy: remedy(token) })
}

/// A token that was made for a day or less is meant to expire.
pub(crate) fn of_expiry(token: &Token, now: Wall) -> Option<TokenWarning> {
    let last_used = token.history.last_used.filter(|_| matches!(token.grant, Grant::Program { .. }))?;
    let (life_ms, left_ms) = (token.expires.0.saturating_sub(token.made.0), token.expires.0.saturating_sub(now.0));
    let is_near =
        left_ms <= WARN_WITHIN_MS.min(life_ms / 4) && now.0.saturating_sub(token.expires.0) < EXPIRED_TOKEN_KEPT_MS;
    let is_in_use = now.0.saturating_sub(last_used.0) <= IN_USE_WITHIN_MS;
    (life_ms > DAY_MS && is_near && is_in_use).then(|| {
        let when = if left_ms == 0 { "has expired".to_owned() } else { format!("expires in {}", age(left_ms)) };
        let problem = format!("{} {when}, and was last used {}", title(token), ago(now.0, last_used.0));
        TokenWarning { problem, remedy: remedy(token) }
    })
}

fn title(token: &Token) -> String {
    match &token.grant {
        Grant::Program { name, .. } => format!("the token {:016x} of program {name}", token.id),
        _ => format!("the token {:016x}", token.id),
    }
}

fn remedy(token: &Token) -> String {
    let revoke = command!("ctl token revoke {}", format!("{:016x}", token.id));
    let Grant::Program { name, .. } = &token.grant else { return format!("run `{revoke}`") };
    let roles: CommandLine = token.grant.roles().0.iter().map(|role| command!("--role {}", role)).collect();
    format!(
        "if the program is still needed, give it a new token from `{}`; then run `{revoke}`",
        command!("ctl token create program --name {} {}", name, roles)
    )
}
