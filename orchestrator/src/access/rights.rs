//! What the table in `proto::calls` allows a caller, and in which projects. Pure.

use proto::calls::Right::{self, No, Yes};
use proto::calls::{METRICS, Retry, TABLE, row};
use proto::identity::OperatorRole;
use std::collections::BTreeSet;
use tonic::Status;

use super::{Caller, ProjectSet};
use crate::engine::State;

/// The calls of these schemas that have no row, and rows without a call.
pub fn mismatches(descriptors: &[&[u8]]) -> Vec<String> {
    let calls: BTreeSet<String> = descriptors.iter().flat_map(|d| proto::methods(d)).collect();
    let rows: BTreeSet<String> = TABLE.iter().map(|row| row.call.to_owned()).collect();
    calls.symmetric_difference(&rows).cloned().collect()
}

/// The projects in which a caller may make a call that `allow` has let through. A role in a project also holds in the
/// group of its previews, and a role in either holds in each preview. None holds where a deleted project's data waits.
pub fn projects_for(caller: &Caller, call: &str, state: &State) -> ProjectSet {
    let mut names = match projects_of_roles(caller, call) {
        // A source deploys one project.
        ProjectSet::Only(names) if !matches!(caller, Caller::Source { .. }) => names,
        all => return all,
    };
    let who = caller.to_string();
    names.retain(|name| !name.parse().is_ok_and(|name| state.is_withheld_from(&name, &who)));
    // Previews have no backups, and each name would cost a run of restic.
    if call.contains(".Copies/") {
        return ProjectSet::Only(names);
    }
    let groups = state.preview_policies().filter(|(parent, _)| names.contains(parent.as_str()));
    let previews =
        state.previews().filter(|(_, it)| [&it.parent, &it.group].iter().any(|p| names.contains(p.as_str())));
    let more = groups.map(|(_, policy)| &policy.group).chain(previews.map(|(project, _)| project));
    names.extend(Vec::from_iter(more.map(ToString::to_string)));
    ProjectSet::Only(names)
}

/// Those of them that its roles name.
pub fn projects_of_roles(caller: &Caller, call: &str) -> ProjectSet {
    let (roles, row) = (caller.roles(), row(call));
    let suffices = |role: OperatorRole| row.is_some_and(|row| row.of_role(role) != No);
    if roles.0.is_empty() || roles.in_all_projects().is_some_and(suffices) {
        return ProjectSet::All;
    }
    ProjectSet::Only(roles.0.iter().filter(|one| suffices(one.role)).map(|one| one.project_name().to_owned()).collect())
}

/// Looks up the caller's permission for a call, in the project where the caller may do most.
pub fn right(caller: &Caller, call: &str) -> Right {
    let Some(row) = row(call) else { return No };
    match caller {
        // File permissions protect the socket. Local callers need no enrolment, and are never other servers.
        Caller::Local if row.nobody == Yes || row.server == Yes => No,
        Caller::Local => Yes,
        Caller::Server(_) => row.server,
        Caller::Agent(_) => row.agent,
        Caller::Program { roles, .. }
            if call.starts_with(METRICS) && (roles.0.is_empty() || roles.in_all_projects().is_some()) =>
        {
            Yes
        }
        Caller::Operator { .. } | Caller::Program { .. } | Caller::Console { .. } | Caller::Source { .. } => {
            caller.roles().strongest().map_or(No, |role| row.of_role(role))
        }
        Caller::Nobody => row.nobody,
    }
}

/// What a person was refused, after "may not". Only the calls that ctl retries have words of their own.
pub(super) fn deed(call: &str) -> String {
    match row(call).filter(|row| row.retry != Retry::Never) {
        Some(row) => format!("do this ({})", row.what),
        None => format!("call {} in the API", call.rsplit('/').next().unwrap_or(call)),
    }
}

pub fn allow(caller: &Caller, call: &str) -> Result<(), Status> {
    if right(caller, call) != No {
        return Ok(());
    }
    let name = call.rsplit('/').next().unwrap_or(call);
    Err(match caller {
        _ if row(call).is_none() => Status::unimplemented(format!("this server has no method {call}")),
        Caller::Nobody => Status::unauthenticated(format!(
            "{name} needs a certificate or a bearer token, and the request has neither; see `ctl token create --help`"
        )),
        _ if call.starts_with(METRICS) => {
            Status::permission_denied("reading metrics requires a program token that was created without --project")
        }
        Caller::Program { roles, .. } if roles.0.is_empty() => Status::permission_denied(format!(
            "{caller} may only read the metrics; for other requests, create a token with --role"
        )),
        _ if let Some(role) = caller.roles().strongest() => {
            let role = role.as_str();
            Status::permission_denied(format!(
                "{caller} is a {role}, and a {role} may not {}; ask an admin for a role that allows this",
                deed(call)
            ))
        }
        other => Status::permission_denied(format!("{other} may not call {name}")),
    })
}
