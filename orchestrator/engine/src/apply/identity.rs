//! Commands for the CA, join tokens and identities. Tokens are validated here, so that a race cannot overuse one.

use proto_model::command;
use proto_model::compat::versions::ISSUERS;
use proto_model::digest::same;
use proto_model::identity::{OperatorName, Subject};
use proto_model::revision::Wall;
use proto_model::states::TokenState;
use std::sync::Arc;

use super::{done, issuers};
use crate::command::Enrolling;
use crate::model::{Authority, EventKind, EventSubject, Grant, Identity, Token};
use crate::outcome::{Outcome, Rejection};
use crate::state::PRESENT_WALL;
use crate::state::State;

/// How long an expired token stays listed.
pub const EXPIRED_TOKEN_KEPT_MS: u64 = 24 * 3_600_000;

pub(super) fn create_authority(state: &mut State, authority: &Authority) -> Outcome {
    if state.authority.is_some() {
        return Outcome::Rejected(Rejection::AuthorityFounded);
    }
    state.authority = Some(Arc::new(authority.clone()));
    done(state, true)
}

pub(super) fn put_token(state: &mut State, token: &Token) -> Outcome {
    match issuers::with_chain(state, token) {
        Ok(token) => store_token(state, &token),
        Err(why) => Outcome::Rejected(Rejection::WrongState(why)),
    }
}

pub(super) fn store_token(state: &mut State, token: &Token) -> Outcome {
    let now = state.wall;
    // Re-date the token on the leader's clock, which is the one that checks its expiry.
    let dated = (state.version >= PRESENT_WALL).then(|| {
        let life_ms = token.expires.0.saturating_sub(token.made.0);
        Token { made: now, expires: Wall(now.0.saturating_add(life_ms)), ..token.clone() }
    });
    state.clocks.token_dates.remove(&token.id);
    let token = dated.as_ref().unwrap_or(token);
    let over: Vec<u64> = state
        .tokens
        .values()
        .filter(|t| state.earliest(now).0 >= t.expires.0.saturating_add(EXPIRED_TOKEN_KEPT_MS))
        .map(|t| t.id)
        .collect();
    for id in over {
        state.tokens.remove(&id);
    }
    let changed = state.tokens.insert(token.id, Arc::new(token.clone())).is_none();
    done(state, changed)
}

pub(super) fn revoke_token(state: &mut State, id: u64) -> Outcome {
    match state.tokens.remove(&id) {
        Some(token) => {
            token.principal().iter().for_each(|revoked| issuers::follow_revocation(state, revoked));
            done(state, true)
        }
        None if state.version >= ISSUERS => Outcome::Rejected(Rejection::NoTokenToRevoke(id)),
        None => Outcome::Rejected(Rejection::NoToken(id)),
    }
}

pub(super) fn enrol(state: &mut State, id: u64, hash: &str, who: Enrolling, key: &[u8]) -> Outcome {
    match enrolled(state, id, hash, who, key) {
        Ok(subject) => Outcome::Enrolled { revision: state.revision, subject },
        Err(rejection) => Outcome::Rejected(rejection),
    }
}

fn enrolled(state: &mut State, id: u64, hash: &str, who: Enrolling, key: &[u8]) -> Result<Subject, Rejection> {
    let token = state.tokens.get(&id).ok_or(Rejection::NoToken(id))?.clone();
    if !same(token.hash.as_bytes(), hash.as_bytes()) {
        return Err(Rejection::WrongSecret(id));
    }
    let subject = subject(&token, who)?;
    let known = state.identities.get(&subject);
    // A retry after a lost response (same key, same token) succeeds without counting as another use.
    if known.is_some_and(|k| k.key == key && k.token == id) && state.wall < token.expires {
        return Ok(subject);
    }
    token.check_usable(state.wall).map_err(|why| token_unusable(&token, why))?;
    // A `Node` grant was issued over a server's unix socket, so the agent is trusted to be that node.
    let is_vouched_for = matches!(token.grant, Grant::Node(_));
    match known {
        Some(known) if known.key != key && !is_vouched_for => return Err(taken(subject)),
        None if matches!(who, Enrolling::Server(id) if state.servers.contains_key(&id) || state.was_removed(id)) => {
            return Err(taken(subject));
        }
        None if matches!(who, Enrolling::Agent(node) if state.nodes.contains_key(&node))
            && !was_revoked(state, who)
            && !is_vouched_for =>
        {
            return Err(taken(subject));
        }
        _ => {}
    }
    let identity = Identity {
        subject: subject.clone(),
        key: key.to_vec(),
        grant: match (&token.grant, &subject) {
            (Grant::Operator { role, project, more_roles, .. }, Subject::Operator(name)) => Grant::Operator {
                role: *role,
                project: project.clone(),
                name: name.clone(),
                more_roles: more_roles.clone(),
            },
            (Grant::Node(_), _) => Grant::Agent,
            (grant, _) => grant.clone(),
        },
        token: id,
        enrolled: state.wall,
        modified: state.revision,
        issuers: token.history.issuers.clone(),
        joined_after_revocation: token.history.revoked_user.is_some()
            || token.history.issuers.iter().any(|issuer| issuer.is_revoked),
    };
    let mut used = Token { used: token.used + 1, ..(*token).clone() };
    used.history.last_used = (state.version >= ISSUERS).then_some(state.wall);
    state.tokens.insert(id, Arc::new(used));
    state.identities.insert(subject.clone(), Arc::new(identity));
    if let Enrolling::Agent(node) = who {
        state.revoked_nodes.remove(&node);
        state.removed_nodes.retain(|removed| *removed != node);
    }
    state.record(
        EventSubject::cluster(subject.to_string()),
        EventKind::Enrolled,
        format!("{subject} joined the cluster with join token {id:016x}"),
    );
    Ok(subject)
}

/// Whether an operator revoked this node, allowing a new key. Otherwise a token cannot claim the id of an existing
/// node, even one that joined over a unix socket and has no identity.
fn was_revoked(state: &State, who: Enrolling) -> bool {
    matches!(who, Enrolling::Agent(node) if state.revoked_nodes.contains(&node))
}

fn subject(token: &Token, who: Enrolling) -> Result<Subject, Rejection> {
    match (&token.grant, who) {
        (Grant::Agent, Enrolling::Agent(node)) => Ok(Subject::Agent(node)),
        (Grant::Node(own), Enrolling::Agent(node)) if *own == node => Ok(Subject::Agent(node)),
        (Grant::Operator { name, .. }, Enrolling::Operator) => Ok(Subject::Operator(numbered(name, token))),
        (Grant::Server, Enrolling::Server(id)) => Ok(Subject::Server(id)),
        (_, Enrolling::Server(_)) => Err(Rejection::TokenKind { id: token.id, kind: "server".to_owned() }),
        (_, Enrolling::Agent(_)) => Err(Rejection::TokenKind { id: token.id, kind: "agent".to_owned() }),
        (_, Enrolling::Operator) => Err(Rejection::TokenKind { id: token.id, kind: "operator".to_owned() }),
    }
}

/// The operator name for the token's next use; a multi-use token appends a number.
fn numbered(name: &OperatorName, token: &Token) -> OperatorName {
    if token.uses <= 1 {
        return name.clone();
    }
    let text = format!("{name}-{}", token.used + 1);
    text.parse().unwrap_or_else(|_| name.clone())
}

fn token_unusable(token: &Token, why: TokenState) -> Rejection {
    let why = match why {
        TokenState::Expired => "has expired".to_owned(),
        _ => format!("was used {} of {} times", token.used, token.uses),
    };
    Rejection::TokenOver { id: token.id, why }
}

fn taken(subject: Subject) -> Rejection {
    let remedy = match &subject {
        Subject::Operator(name) => {
            format!(
                "if you are {name}, have an admin revoke the old key (`{}`). Otherwise, ask for a token with another \
                 --name",
                command!("ctl operator revoke {}", name)
            )
        }
        Subject::Agent(node) => format!(
            "if this node has lost its key, allow a new key with `{}`. If its data directory was copied from another \
             node, remove that whole directory on this node to join as a new node",
            command!("ctl node revoke {}", node)
        ),
        Subject::Server(_) => "start the server with an empty data directory, so that it gets a new id".to_owned(),
    };
    Rejection::Taken { subject, remedy }
}

pub(super) fn revoke(state: &mut State, subject: &Subject) -> Outcome {
    if matches!(subject, Subject::Server(_)) {
        return Outcome::Rejected(Rejection::NoIdentity(subject.clone()));
    }
    let known = state.identities.remove(subject);
    match subject {
        // A node that joined over a unix socket has no identity, but revoking it still allows it to enrol.
        Subject::Agent(node) if known.is_some() || state.nodes.contains_key(node) => {
            state.revoked_nodes.insert(*node);
            super::claims::release(state, *node);
        }
        _ if known.is_none() => return Outcome::Rejected(Rejection::NoIdentity(subject.clone())),
        _ => {}
    }
    known.and_then(|known| known.principal()).iter().for_each(|revoked| issuers::follow_revocation(state, revoked));
    state.record(
        EventSubject::cluster(subject.to_string()),
        EventKind::Revoked,
        format!("the identity of {subject} was revoked"),
    );
    done(state, true)
}
