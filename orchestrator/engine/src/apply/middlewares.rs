//! Defines and removes the cluster's named middlewares.

use proto_model::command;
use proto_model::compat::versions::ADOPTED_REFERENCES;
use proto_model::id::{ProjectName, ServiceKey};
use proto_model::revision::Revision;
use proto_model::route::{Middleware, check_named};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::done;
use crate::model::gateway::{GatewayState, NamedMiddleware};
use crate::networking::routes::{ROUTES_MAX_BYTES, routes, users_of, weight};
use crate::outcome::{FieldProblem, Outcome, Rejection};
use crate::projection::gateway::services_named;
use crate::state::State;

pub const NAMED_MAX: usize = 1_000;

fn problem(name: &str, message: String, hint: &str) -> FieldProblem {
    FieldProblem { field: format!("middlewares.{name:.100}"), message, hint: hint.to_owned() }
}

pub(super) fn put(state: &mut State, wanted: &BTreeMap<String, Vec<Middleware>>, replace: bool) -> Outcome {
    let (mut gateway, mut problems) = ((*state.gateway).clone(), Vec::new());
    for (name, steps) in wanted.iter().take(NAMED_MAX + 1) {
        match define(state, name, steps, replace) {
            Ok(defined) => {
                gateway.middlewares.insert(name.clone(), defined);
                gateway.outdated_middlewares.remove(name);
            }
            Err(problem) => problems.push(problem),
        }
    }
    if problems.is_empty() {
        problems.extend(broken_chain(&gateway).map(|(name, why)| {
            problem(
                name,
                format!("in the chain `{name}`, {why}"),
                "import the chain's middlewares first, or together with the chain",
            )
        }));
    }
    let all = || routes(state).map(|(_, route)| route);
    let limit = weight(&state.gateway, all(), usize::MAX).max(ROUTES_MAX_BYTES);
    let mut refuse = |message: String, hint: &str| {
        problems.push(FieldProblem { field: "middlewares".to_owned(), message, hint: hint.to_owned() });
    };
    if gateway.middlewares.len() > NAMED_MAX {
        refuse(format!("a cluster can have at most {NAMED_MAX} named middlewares"), "remove unused middlewares");
    } else if weight(&gateway, all(), limit) > limit {
        let of = |name: &&ProjectName| weight(&gateway, state.services_of(name).flat_map(|s| &s.spec.routes), limit);
        let largest = state.projects().map(|project| &project.name).max_by_key(of);
        let hint =
            largest.map(|name| format!("shorten the middlewares, or use them in fewer routes of project `{name}`"));
        refuse(
            "with these middlewares, the cluster's routes would be larger than 1 MiB".to_owned(),
            &hint.unwrap_or_default(),
        );
    }
    if !problems.is_empty() {
        return Outcome::Rejected(Rejection::Inadmissible(problems));
    }
    let changed = *state.gateway != gateway;
    state.gateway = Arc::new(gateway);
    done(state, changed)
}

/// A chain that cannot be used, and why.
fn broken_chain(gateway: &GatewayState) -> Option<(&String, String)> {
    gateway.middlewares.keys().find_map(|name| Some((name, gateway.expand(&[Middleware::Named(name.clone())]).fault?)))
}

fn define(
    state: &State,
    name: &str,
    steps: &[Middleware],
    replace: bool,
) -> Result<Arc<NamedMiddleware>, FieldProblem> {
    check_named(name, steps).map_err(|why| problem(name, why, ""))?;
    let present = state.gateway.middlewares.get(name);
    if present.is_some_and(|present| present.steps != steps) && !replace {
        let message = format!("the cluster already has a different middleware named `{name}`");
        return Err(problem(name, message, "add `--replace` to change the middleware for all routes that use it"));
    }
    let mut auth_services = BTreeMap::new();
    for step in steps {
        let Middleware::ForwardAuth(auth) = step else { continue };
        // Importing the same file again must not hand the login to a service that has come since. Only `replace`
        // looks for another, once the first has lost that name.
        let host = auth.service_name().unwrap_or_default();
        let named = Vec::from_iter(services_named(state, &host).map(|service| &service.key));
        let known = present.and_then(|present| present.auth_services.get(&auth.url));
        let service = match known.filter(|key| !replace || named.contains(key)) {
            Some(key) => key.clone(),
            None => auth_service(state, name, &host, &named)?,
        };
        auth_services.insert(auth.url.clone(), service);
    }
    let same = present.filter(|present| present.steps == steps && present.auth_services == auth_services);
    let changed = if state.version >= ADOPTED_REFERENCES { state.revision } else { Revision::default() };
    Ok(same.cloned().unwrap_or_else(|| Arc::new(NamedMiddleware { steps: steps.to_vec(), auth_services, changed })))
}

fn auth_service(state: &State, name: &str, host: &str, named: &[&ServiceKey]) -> Result<ServiceKey, FieldProblem> {
    let qualified = |key: &ServiceKey| format!("`{}.{}`", key.service.in_dns(), key.project);
    // A restricted deployer could have taken the name before the real login was applied.
    let is_doubtful = |key: &ServiceKey| {
        state.project(&key.project).is_some_and(|project| project.restricted_release > 0)
            && host.rsplit_once('.').is_none_or(|(_, project)| project != key.project.as_str())
    };
    match *named {
        [] => {
            let message = format!("the forward-auth host `{host}` is not a service in this cluster");
            Err(problem(
                name,
                message,
                "use the service name instead of its public host name; that service must already be deployed. To \
                 import just the other middlewares, list them with `--only`",
            ))
        }
        [first, .., last] if first.project != last.project => {
            let message =
                format!("the forward-auth host `{host}` is ambiguous: it matches both `{first}` and `{last}`");
            Err(problem(
                name,
                message,
                &format!("add the project name, as in {} or {}", qualified(first), qualified(last)),
            ))
        }
        [only, ..] if is_doubtful(only) => {
            let message = format!(
                "the forward-auth host `{host}` resolves to `{only}`, which could be an impostor: a user with \
                 restricted permissions has deployed that project"
            );
            let hint = format!(
                "if that is your login service, write {} as the host to confirm it; otherwise apply your login \
                 service first",
                qualified(only)
            );
            Err(problem(name, message, &hint))
        }
        [only, ..] => Ok(only.clone()),
    }
}

pub(super) fn remove(state: &mut State, names: &BTreeSet<String>) -> Outcome {
    let (mut gateway, users) = ((*state.gateway).clone(), users_of(state));
    for name in names {
        gateway.outdated_middlewares.remove(name);
        let policy = state.preview_policies().find(|(_, policy)| policy.settings.login.as_ref() == Some(name));
        let fault = match (gateway.middlewares.remove(name), policy, users.get(name.as_str()).and_then(BTreeSet::first))
        {
            (None, ..) => problem(name, "there is no such middleware".to_owned(), "see `ctl gateway middleware list`"),
            (_, Some((parent, _)), _) => {
                let hint =
                    format!("first choose another with `{}`", command!("ctl preview enable {} --login NAME", parent));
                problem(name, format!("it is the login of the previews of project {parent}"), &hint)
            }
            (.., Some(user)) => problem(
                name,
                format!("a route of `{user}` uses this middleware"),
                "first remove the middleware from that route and apply",
            ),
            _ => continue,
        };
        return Outcome::Rejected(Rejection::Inadmissible(vec![fault]));
    }
    if let Some((chain, _)) = broken_chain(&gateway) {
        let fault = problem(
            chain,
            format!("the chain `{chain}` includes this middleware"),
            "first import the chain without this middleware, using --replace; if the chain is unused, remove the \
             chain too",
        );
        return Outcome::Rejected(Rejection::Inadmissible(vec![fault]));
    }
    state.gateway = Arc::new(gateway);
    done(state, !names.is_empty())
}
