//! Refuses a release after which a forward-auth URL would name services of several projects, and so none.

use proto_model::id::ServiceKey;
use proto_model::spec::ProjectSpec;
use std::collections::BTreeSet;

use super::problem;
use crate::networking::networks;
use crate::networking::routes::routes;
use crate::outcome::FieldProblem;
use crate::projection::gateway::{auth_candidates, is_ambiguous};
use crate::state::{ISOLATION, State};

/// For a project whose services were just put. An ambiguity that was there before is left to `ctl why`.
pub(crate) fn admit(before: &State, after: &State, spec: &ProjectSpec) -> Option<FieldProblem> {
    if after.version() < ISOLATION {
        return None;
    }
    let own = after.services_of(&spec.name).flat_map(|service| networks::names(after, service));
    let own = BTreeSet::from_iter(own.map(|(_, name)| name));
    let all = routes(after).flat_map(|(key, route)| route.forward_auths().map(move |auth| (key, auth)));
    let mut concerned = all
        .filter(|(key, auth)| key.project == spec.name || auth.service_name().is_some_and(|name| own.contains(&name)));
    concerned.find_map(|(key, auth)| {
        let now = Some(auth_candidates(after, key, auth)).filter(|now| is_ambiguous(now))?;
        let had =
            before.service(key).is_some_and(|s| s.spec.routes.iter().any(|r| r.forward_auths().any(|a| a == auth)));
        if had && is_ambiguous(&auth_candidates(before, key, auth)) {
            return None;
        }
        let (name, field) = (auth.service_name()?, |key: &ServiceKey| format!("services.{}", key.service));
        if key.project == spec.name {
            let (first, last) = (now.first()?, now.last()?);
            let message =
                format!("the forward-auth host `{name}` is ambiguous: it matches both `{first}` and `{last}`");
            let hint = format!("add the project name, as in `{}.{}`", first.service, first.project);
            return Some(problem(&field(key), &message, &hint));
        }
        let own = now.iter().find(|candidate| candidate.project == spec.name)?;
        let message = format!(
            "`{key}` already uses another service named `{name}` for forward-auth, on a network that this service \
             would join"
        );
        Some(problem(&field(own), &message, "choose another name, so that login checks cannot reach the wrong service"))
    })
}
