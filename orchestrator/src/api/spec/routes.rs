//! Keeps routes and named middlewares within the memory that every node has for them.
//!
//! The size of a compiled pattern may differ between versions, so this is judged here and not while the log is applied.

use proto::convert::required;
use proto::id::ProjectName;
use proto::limits::LOG_ENTRY_MAX_BYTES;
use proto::route::{CLUSTER_MEMORY_MAX, FEWER_PATTERNS, memory_of};
use proto::spec::ServiceSpec;
use proto::v1;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use tonic::Status;

use crate::engine::model::gateway::GatewayChange;
use crate::engine::networking::routes::users_of;
use crate::engine::{Command, Stamped, State, apply};
use crate::errors;

/// All named middlewares together, as State stores them. The limit on routes counts only those that are used.
const MIDDLEWARES_MAX_BYTES: usize = 8 << 20;

/// A route that is refused for lack of a middleware counts as it is written.
fn memory<'a>(state: &State, services: impl Iterator<Item = &'a ServiceSpec>) -> Result<usize, String> {
    let resolve = |route| Some(state.gateway().with_middlewares(route)).filter(|resolved| resolved.refused.is_none());
    // One at a time, because each may be large once it is resolved.
    memory_of(services.flat_map(|s| &s.routes).map(|route| resolve(route).unwrap_or(Cow::Borrowed(route))))
}

fn of_project(state: &State, name: &ProjectName) -> Result<usize, String> {
    memory(state, state.services_of(name).map(|service| &*service.spec))
}

fn of_others(state: &State, is_other: impl Fn(&ProjectName) -> bool) -> usize {
    state.projects().filter(|project| is_other(&project.name)).map(|p| of_project(state, &p.name).unwrap_or(0)).sum()
}

fn too_much() -> String {
    format!("the cluster's routes would exceed their memory limit of {} MiB on each node", CLUSTER_MEMORY_MAX >> 20)
}

/// A change that needs no more than before always fits the cluster.
pub(super) fn fits_gateway(project: &ProjectName, services: &[&ServiceSpec], state: &State) -> Result<(), String> {
    let wanted = memory(state, services.iter().copied())?;
    let grows = wanted > of_project(state, project).unwrap_or(0);
    if grows && wanted + of_others(state, |name| name != project) > CLUSTER_MEMORY_MAX {
        Err(too_much())
    } else {
        Ok(())
    }
}

/// The command for a request, unless the routes that refer to these middlewares would not fit any more.
pub fn admit_middlewares(
    wire: BTreeMap<String, v1::MiddlewareSteps>,
    replace: bool,
    state: &State,
) -> Result<Command, Status> {
    let mut middlewares = BTreeMap::new();
    for (name, definition) in wire {
        let steps = definition.steps.into_iter().map(|step| required("middlewares", Some(step)));
        let steps = steps.collect::<Result<_, _>>().map_err(|error| Status::invalid_argument(error.to_string()))?;
        middlewares.insert(name, steps);
    }
    let users = users_of(state);
    let concerned = middlewares.keys().filter_map(|name| users.get(name.as_str())).flatten();
    let concerned = BTreeSet::from_iter(concerned.map(|key| &key.project));
    let command = Command::ChangeGateway { change: GatewayChange::PutMiddlewares { middlewares, replace } };
    if crate::raft::codec::size_of_command(&command).map_err(|e| errors::unexpected(&e))? > LOG_ENTRY_MAX_BYTES {
        return Err(errors::too_large("the middlewares are too large for one change; define fewer at a time"));
    }
    let (mut after, at, wall) = (state.clone(), state.clock(), state.wall());
    apply(&mut after, &Stamped { at, wall, request: None, by: None, command: command.clone() });
    let size = |state: &State| {
        let encoded = crate::raft::codec::encode_body(&state.gateway().middlewares);
        encoded.map(|bytes| bytes.len()).map_err(|e| errors::unexpected(&e))
    };
    if size(&after)? > size(state)?.max(MIDDLEWARES_MAX_BYTES) {
        let why = format!("the cluster's named middlewares would be larger than {} MiB", MIDDLEWARES_MAX_BYTES >> 20);
        return Err(errors::invalid(vec![errors::problem("middlewares", &why, "remove unused middlewares")]));
    }
    let refuse = |why: String| errors::invalid(vec![errors::problem("middlewares", &why, FEWER_PATTERNS)]);
    let (mut had, mut wanted) = (0, 0);
    for project in &concerned {
        had += of_project(state, project).unwrap_or(0);
        wanted += of_project(&after, project).map_err(|why| refuse(format!("in project `{project}`, {why}")))?;
    }
    if wanted > had && wanted + of_others(state, |name| !concerned.contains(name)) > CLUSTER_MEMORY_MAX {
        return Err(refuse(too_much()));
    }
    Ok(command)
}
