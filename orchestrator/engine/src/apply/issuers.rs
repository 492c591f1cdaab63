//! Keeps the history of tokens: who made each, whether that one was revoked, and the last use.
//!
//! Tokens from before State version 13 have no issuers, so a revocation leaves them as it did then.

use proto_model::compat::versions::ISSUERS;
use proto_model::identity::Subject;
use std::sync::Arc;

use super::done;
use crate::model::issuer::{ISSUERS_MAX, Issuer, Principal, TokenHistory};
use crate::model::{Identity, Token};
use crate::outcome::Outcome;
use crate::state::State;

/// Adds the issuers of the token's maker. It fails if the maker was revoked while the command was on its way: the
/// revocation could not have known this token.
pub(super) fn with_chain(state: &State, token: &Token) -> Result<Token, String> {
    let Some(Issuer { who, .. }) = token.history.issuers.first() else { return Ok(token.clone()) };
    let gone = || format!("{who} was revoked, and cannot create a token");
    let above = match who {
        Principal::Local | Principal::Provider => &[][..],
        Principal::Operator { name, .. } => {
            let present = state.identity(&Subject::Operator(name.clone())).and_then(|identity| identity.principal());
            present.filter(|present| present == who).ok_or_else(gone)?;
            &[]
        }
        Principal::Program { token, .. } | Principal::Session { token, .. } => {
            &state.token(*token).ok_or_else(gone)?.history.issuers
        }
    };
    // The end of a chain is kept, because that is the person.
    let mut history = TokenHistory::made_by(who.clone());
    history.issuers.extend_from_slice(&above[above.len().saturating_sub(ISSUERS_MAX - 1)..]);
    Ok(Token { history, ..token.clone() })
}

/// Ends the console links and sessions that go back to `revoked`. Other tokens may belong to a pipeline, and identities
/// to other people, so they are only marked.
pub(super) fn follow_revocation(state: &mut State, revoked: &Principal) {
    let marked = |issuers: &[Issuer]| {
        let mark = |one: &Issuer| Issuer { is_revoked: one.is_revoked || one.who == *revoked, who: one.who.clone() };
        issuers.iter().any(|one| one.who == *revoked).then(|| Vec::from_iter(issuers.iter().map(mark)))
    };
    for token in state.tokens.clone().values() {
        let Some(issuers) = marked(&token.history.issuers) else { continue };
        if token.grant.console_user().is_some() {
            state.tokens.remove(&token.id);
        } else {
            let history = TokenHistory { issuers, ..token.history.clone() };
            state.tokens.insert(token.id, Arc::new(Token { history, ..(**token).clone() }));
        }
    }
    if let Principal::Operator { name, token: id } = revoked
        && let Some(mut token) = state.token(*id).filter(|_| state.version >= ISSUERS).cloned()
    {
        Arc::make_mut(&mut token).history.revoked_user = Some(name.clone());
        state.tokens.insert(*id, token);
    }
    for identity in state.identities.clone().values() {
        let Some(issuers) = marked(&identity.issuers) else { continue };
        state.identities.insert(identity.subject.clone(), Arc::new(Identity { issuers, ..(**identity).clone() }));
    }
}

pub(super) fn note_use(state: &mut State, id: u64) -> Outcome {
    let Some(mut token) = state.token(id).cloned() else { return done(state, false) };
    Arc::make_mut(&mut token).history.last_used = Some(state.wall);
    state.tokens.insert(id, token);
    done(state, true)
}
