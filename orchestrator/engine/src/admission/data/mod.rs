//! Validates what a manifest asks of volumes and host paths, against the records and the nodes' inventories.
//!
//! An inventory may be a moment old, so this only gives early and clear answers. Placement and the agents enforce the
//! same rules again.

pub mod compose;
pub(crate) mod held;
mod needs;
mod notices;
pub mod ownership;

use proto_model::command;
use proto_model::inventory::ANY_WRITER;
use proto_model::limits::{DATA_NAME_OVERHEAD_BYTES, DATA_NAMES_MAX_BYTES};
use proto_model::spec::{ProjectSpec, ServiceMode};
use std::collections::BTreeSet;

use super::problem;
use crate::model::Tie;
use crate::model::data::name_of;
use crate::model::volume::title;
use crate::outcome::FieldProblem;
use crate::placement::location::{Location, ambiguity};
use crate::state::State;
use needs::{Wanted, wanted};
pub(crate) use notices::{notices, other_data};

pub(crate) fn admit(state: &State, spec: &ProjectSpec) -> Vec<FieldProblem> {
    let all = wanted(state, spec);
    let mut problems = Vec::from_iter(too_many_names(state, spec, &all));
    if problems.is_empty() {
        problems = ownership::admit(state, spec, &all);
    }
    if problems.is_empty() {
        problems = compose::admit(state, spec, &all);
    }
    if problems.is_empty() {
        let mut named = BTreeSet::new();
        let found = all.iter().filter_map(|one| Some((one, check(state, spec, &all, one)?)));
        problems.extend(found.filter(|(one, _)| named.insert(&one.need.name)).map(|(_, problem)| problem));
    }
    problems
}

/// Why a task that runs would not start again.
pub(crate) fn blocked_restart(state: &State, task: &crate::model::Task) -> Option<String> {
    state.inventory(task.node).filter(|_| task.is_wanted() && state.is_node_up(task.node))?;
    state.needs_of_task(task).iter().filter(|need| need.is_exclusive()).find_map(|need| {
        let (container, title) =
            (state.foreign_writer(task.node, &need.name)?, title(&task.service.project, &need.name));
        Some(format!(
            "{} would not start again, because the container `{container}` can write to {need}; stop that container \
             first. If both are meant to write there, run `{}`",
            task.service,
            command!("ctl volume allow-writer {} {}", title, container)
        ))
    })
}

fn too_many_names(state: &State, spec: &ProjectSpec, all: &[Wanted<'_>]) -> Option<FieldProblem> {
    all.iter().find(|one| one.is_changed)?;
    let others = state.services().filter(|service| service.key.project != spec.name).flat_map(|service| {
        service.spec.container.mounts.iter().filter_map(|mount| name_of(&service.key.project, mount, &service.volumes))
    });
    let size = |names: &BTreeSet<String>| names.iter().map(|name| name.len() + DATA_NAME_OVERHEAD_BYTES).sum::<usize>();
    let mut names: BTreeSet<String> = all.iter().map(|one| one.need.name.clone()).collect();
    // One project must not use up what all share.
    if size(&names) > DATA_NAMES_MAX_BYTES / 3 {
        let message = format!("the project mounts {} volumes and host paths, which is too many", names.len());
        return Some(problem("volumes", &message, "mount fewer volumes and host paths; about 1000 are allowed"));
    }
    names.extend(others);
    let bytes = size(&names);
    let message =
        format!("the cluster's services would mount {} volumes and host paths, which is too many", names.len());
    (bytes > DATA_NAMES_MAX_BYTES)
        .then(|| problem("volumes", &message, "mount fewer volumes and host paths; about 3000 are allowed"))
}

fn check(state: &State, spec: &ProjectSpec, all: &[Wanted<'_>], one: &Wanted<'_>) -> Option<FieldProblem> {
    let Wanted { need, location, .. } = one;
    if state.is_name_of_deleted(&need.name) {
        let message = format!("{need} holds deleted data, which would expire while it is in use");
        return Some(problem(&one.field(), &message, "an admin can bring that data back with `ctl volume recover`"));
    }
    let copies = state.copies(&spec.name, &need.name);
    if copies.iter().any(|copy| copy.removing) && !copies.iter().any(|copy| copy.is_live()) {
        return Some(problem(
            &one.field(),
            &format!("{need} is being removed"),
            "wait until the removal has finished, then apply again",
        ));
    }
    if one.spec.replicas == 0 && one.spec.job.is_none() && one.spec.mode == ServiceMode::Replicated {
        return None;
    }
    match location {
        // A constraint of one service chooses the copy for all.
        Location::Ambiguous(nodes) => {
            let mut users = all.iter().filter(|other| other.need.name == need.name && other.need.tie == Tie::Node);
            let is_open = users.all(|other| matches!(other.location, Location::Ambiguous(_)));
            let (message, hint) = ambiguity(state, &spec.name, need, nodes);
            is_open.then(|| problem(&one.field(), &message, &hint))
        }
        Location::Recorded(nodes) | Location::Found(nodes) if one.is_changed && need.is_exclusive() => {
            let mut up = nodes.iter().filter(|node| state.is_node_up(**node));
            let (node, container) = up.find_map(|node| Some((*node, state.foreign_writer(*node, &need.name)?)))?;
            let message = format!(
                "the container `{container}` on {} can write to {need}, and two writers would corrupt it",
                state.node_name(node)
            );
            let hint = format!(
                "stop that container; or, if it is meant to run alongside `{}`, run `{}` ('{ANY_WRITER}' allows any \
                 container)",
                one.service,
                command!("ctl volume allow-writer {} {}", title(&spec.name, &need.name), container)
            );
            Some(problem(&one.field(), &message, &hint))
        }
        _ => None,
    }
}
