//! A volume has one owner. Another project may mount it only if an admin has shared it, whatever key it uses for it.

use proto_model::command;
use proto_model::id::ProjectName;
use proto_model::spec::ProjectSpec;
use std::collections::{BTreeMap, BTreeSet};

use super::needs::{Wanted, wanted};
use crate::admission::problem;
use crate::model::volume::title;
use crate::outcome::FieldProblem;
use crate::state::State;

pub(super) fn admit(state: &State, spec: &ProjectSpec, all: &[Wanted<'_>]) -> Vec<FieldProblem> {
    let claims = new_claims(state, spec, all);
    let mut named: BTreeMap<String, &ProjectName> = BTreeMap::new();
    for service in state.services().filter(|service| !claims.is_empty() && service.key.project != spec.name) {
        let project = &service.key.project;
        named.extend(service.volumes.iter().map(|(key, volume)| (volume.name_in_docker(project, key), project)));
    }
    let refusal = |one: &Wanted<'_>| {
        let name = &one.need.name;
        let known = state.recorded_owner(name).or_else(|| named.get(name).copied()).cloned();
        let owner = known.or_else(|| state.labelled_owner(name))?;
        let hint = format!(
            "give this volume a `name:` of its own; or, if both projects are meant to use it, an admin can run `{}`",
            command!("ctl volume share {} {}", title(&owner, name), spec.name)
        );
        let message = format!("the Docker volume `{name}` belongs to project {owner}");
        (owner != spec.name).then(|| problem(&one.field(), &message, &hint))
    };
    claims.into_iter().filter_map(refusal).collect()
}

/// For callers who are restricted to one project: volumes that Docker Compose has created for another one.
pub fn of_other_compose_projects(state: &State, spec: &ProjectSpec) -> Vec<FieldProblem> {
    let refusal = |one: &Wanted<'_>| {
        let name = &one.need.name;
        // Once a project of the cluster owns it, `admit` refuses it.
        state.recorded_owner(name).is_none().then_some(())?;
        let mut creators = state.found_on(name).map(|(_, found)| &found.compose_project);
        let owner = creators.find(|owner| !owner.is_empty() && **owner != spec.name.as_str())?;
        let message = format!("Docker Compose created the volume `{name}` for project {owner}");
        let hint = format!(
            "this project needs permission to use another project's data; to grant it, an admin can run `{}`",
            command!("ctl volume share {} {}", title(&spec.name, name), spec.name)
        );
        Some(problem(&one.field(), &message, &hint))
    };
    new_claims(state, spec, &wanted(state, spec)).into_iter().filter_map(refusal).collect()
}

/// The volumes that the project does not mount yet, does not own, and has not been allowed to use, each once.
fn new_claims<'a, 'b>(state: &State, spec: &ProjectSpec, all: &'a [Wanted<'b>]) -> Vec<&'a Wanted<'b>> {
    let project = &spec.name;
    let present = state.services_of(project).flat_map(|service| &service.volumes);
    let mut settled: BTreeSet<String> = present.map(|(key, volume)| volume.name_in_docker(project, key)).collect();
    let is_allowed = |name: &str| {
        let has_own_copy = state.records_of(name).any(|volume| volume.key.project == *project && !volume.external);
        has_own_copy || state.takes_part_in_sharing(project, name)
    };
    let volumes = all.iter().filter(|one| !one.need.is_path() && settled.insert(one.need.name.clone()));
    volumes.filter(|one| !is_allowed(&one.need.name)).collect()
}
