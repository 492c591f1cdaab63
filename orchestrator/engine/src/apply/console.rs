//! Publishes the console, and keeps its links and sessions. A link is used up here, so that no race uses it twice.

use proto_model::compat::versions::ISSUERS;
use proto_model::gateway::CONSOLE_SERVICE;
use proto_model::id::ServiceKey;
use proto_model::node::FEATURE_GATEWAY_BUDGET;
use proto_model::route::Route;
use std::sync::Arc;

use super::{done, issuers};
use crate::model::console::{ConsoleChange, OpenIdProvider, PublishedConsole, SignInProof};
use crate::model::issuer::{Principal, TokenHistory};
use crate::model::{Grant, Token};
use crate::networking::routes::{Obstacles, routes};
use crate::outcome::{Outcome, Rejection};
use crate::state::State;

/// Links and sessions together.
pub const TOKENS_MAX: usize = 1_000;
/// One more sign-in ends that person's oldest session.
pub(super) const SESSIONS_PER_USER_MAX: usize = 20;

pub(super) fn change(state: &mut State, change: &ConsoleChange) -> Outcome {
    let changed = match change {
        ConsoleChange::Publish { host, provider } => publish(state, host, provider.clone()),
        ConsoleChange::Unpublish => {
            remove_tokens(state, |_| true);
            Ok(Arc::make_mut(&mut state.gateway).console.take().is_some())
        }
        ConsoleChange::CreateLink(link) => issuers::with_chain(state, link).and_then(|link| add_token(state, &link)),
        ConsoleChange::SignIn { session, proof } => sign_in(state, session, *proof),
        ConsoleChange::SignOut { session } => Ok(state.tokens.remove(session).is_some()),
    };
    changed.map_or_else(|why| Outcome::Rejected(Rejection::WrongState(why)), |changed| done(state, changed))
}

/// The call, the object and the detail for the audit.
pub(super) fn describe(change: &ConsoleChange) -> (&'static str, String, String) {
    let of_token = |call, token: &Token| {
        let user = token.grant.console_user().map(ToString::to_string);
        (call, format!("token/{:016x}", token.id), user.unwrap_or_default())
    };
    match change {
        ConsoleChange::Publish { host, provider } => {
            let sign_in = provider.as_ref().map_or("links", |provider| &provider.issuer);
            let groups = provider.iter().flat_map(|provider| &provider.groups).map(|mapped| {
                let project = mapped.project.as_ref().map(|project| format!(":{project}")).unwrap_or_default();
                format!(", {}={}{project}", mapped.group, mapped.role.as_str())
            });
            (
                "Publish",
                "console".to_owned(),
                format!("at {host}, with sign-in by {sign_in}{}", String::from_iter(groups)),
            )
        }
        ConsoleChange::Unpublish => ("Publish", "console".to_owned(), "off".to_owned()),
        ConsoleChange::CreateLink(link) => of_token("CreateLink", link),
        ConsoleChange::SignIn { session, .. } => of_token("SignIn", session),
        ConsoleChange::SignOut { session } => ("SignOut", format!("token/{session:016x}"), String::new()),
    }
}

fn publish(state: &mut State, host: &str, provider: Option<OpenIdProvider>) -> Result<bool, String> {
    let service: ServiceKey = CONSOLE_SERVICE.parse().expect("the name is valid");
    check_publishable(state, host, &service)?;
    let has_moved = state.gateway.console.as_ref().is_none_or(|before| before.host != host);
    // The groups of these people may now mean other roles.
    remove_tokens(state, |token| has_moved || matches!(token.grant, Grant::ConsoleSession { from_provider: true, .. }));
    let route =
        Route { name: "console".to_owned(), rule: format!("Host(`{host}`)"), priority: i64::MAX, ..Route::default() };
    let console = PublishedConsole { host: host.to_owned(), service, route, provider, modified: state.revision };
    Arc::make_mut(&mut state.gateway).console = Some(Arc::new(console));
    Ok(true)
}

fn check_publishable(state: &State, host: &str, service: &ServiceKey) -> Result<(), String> {
    let mut others = routes(state).filter(|(key, _)| *key != service);
    if state.project(&service.project).is_some() {
        Err(format!(
            "the console needs the project name {}, which one of your projects has; move that project and its data \
             to another name first",
            service.project
        ))
    } else if let Some((owner, _)) = others.find(|(_, route)| route.claims().iter().any(|claim| claim == host)) {
        Err(format!("host {host} belongs to `{owner}`; choose another host"))
    } else if let Some(obstacle) = Obstacles::of(state).https {
        let why = obstacle.describe(None);
        Err(format!(
            "the gateway does not serve HTTPS: {why}; give the gateway a free port with `ctl gateway settings \
             https-port=PORT`"
        ))
    } else if crate::projection::console::servers(state).is_none() {
        Err("this cluster's server has no TCP port open, so the console cannot be published; run `ctl console` \
             without `publish` to open it on this machine"
            .to_owned())
    } else if let Some(node) = state.nodes().find(|node| !node.info.features.contains(FEATURE_GATEWAY_BUDGET)) {
        Err(format!("node {} cannot serve the console; upgrade the node first", node.info.hostname))
    } else {
        Ok(())
    }
}

fn sign_in(state: &mut State, session: &Token, proof: SignInProof) -> Result<bool, String> {
    let issuers = match proof {
        SignInProof::Link(id) => {
            let link = state.token(id).filter(|link| matches!(link.grant, Grant::ConsoleLink(_)));
            let link = link.filter(|link| state.wall < link.expires).ok_or(crate::projection::console::LINK_IS_OVER)?;
            let of_link = link.history.issuers.clone();
            state.tokens.remove(&id);
            of_link
        }
        SignInProof::Provider(revision) => {
            let current = state.gateway.console.as_ref().filter(|console| console.modified == revision);
            current.ok_or("the console's settings have just changed; sign in again")?;
            if state.version >= ISSUERS { TokenHistory::made_by(Principal::Provider).issuers } else { Vec::new() }
        }
    };
    let own = Vec::from_iter(state.tokens().filter(|token| token.grant == session.grant).map(|t| (t.made, t.id)));
    if let Some((_, oldest)) = own.iter().min().filter(|_| own.len() >= SESSIONS_PER_USER_MAX) {
        state.tokens.remove(oldest);
    }
    add_token(state, &Token { history: TokenHistory { issuers, ..Default::default() }, ..session.clone() })
}

fn add_token(state: &mut State, token: &Token) -> Result<bool, String> {
    state.gateway.console.as_ref().ok_or(crate::projection::console::NOT_PUBLISHED)?;
    let now = state.earliest(state.wall);
    remove_tokens(state, |token| token.expires <= now);
    if state.tokens().filter(|token| token.grant.console_user().is_some()).count() >= TOKENS_MAX {
        return Err(format!(
            "the console has reached its limit of {TOKENS_MAX} sign-in links and sessions; ask an admin to revoke \
             some with `ctl token revoke`"
        ));
    }
    super::identity::store_token(state, token);
    Ok(true)
}

/// Only links and sessions are considered.
fn remove_tokens(state: &mut State, goes: impl Fn(&Token) -> bool) {
    for token in state.tokens.clone().values().filter(|token| token.grant.console_user().is_some() && goes(token)) {
        state.tokens.remove(&token.id);
    }
}
