//! Finds the stored variables that were changed, created or removed after the backup.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::fingerprint::{by_name, of_name};
use proto_model::id::{BlobDigest, ProjectName};
use proto_model::variable::{StoredValue, VARIABLES_MAX, is_name};

use crate::model::{FoundTask, ProjectSettings, Service, UnconfirmedVariables};
use crate::state::State;

/// `found` has the newest knowledge last. `before` is State without it. Nodes know nothing of the `idle` projects.
pub(super) fn mark_unconfirmed(
    state: &mut State,
    before: &State,
    found: &[Arc<FoundTask>],
    idle: &BTreeSet<ProjectName>,
) {
    // A release since the cluster resumed is newer than anything that a late node knows.
    let resumed = before.recovery().and_then(|recovery| recovery.resumed);
    let is_settled = |name| before.project(name).zip(resumed).is_some_and(|(project, at)| project.modified > at);
    let mut by_owner: BTreeMap<ProjectName, Vec<&FoundTask>> = idle.iter().map(|it| (it.clone(), Vec::new())).collect();
    for task in found.iter().filter(|task| !is_settled(&task.assignment.service.project)) {
        by_owner.entry(state.settings_owner(&task.assignment.service.project).clone()).or_default().push(task);
    }
    for (owner, tasks) in by_owner {
        let mut settings = state.settings_of(Some(&owner)).cloned().unwrap_or_default();
        let newest = tasks.iter().map(|task| &task.assignment.fingerprints).rfind(|own| own.settings != 0);
        let UnconfirmedVariables { names, unnamed } = match newest {
            Some(fingerprints) => by_fingerprints(&settings, &fingerprints.variables, &tasks),
            None if tasks.is_empty() => {
                UnconfirmedVariables { names: settings.variables.keys().cloned().collect(), unnamed: BTreeSet::new() }
            }
            None => {
                let projects = BTreeSet::from_iter(tasks.iter().map(|task| &task.assignment.service.project));
                let names = projects.into_iter().flat_map(|project| by_specs(&settings, before, state, project));
                UnconfirmedVariables { names: names.collect(), unnamed: BTreeSet::new() }
            }
        };
        // A lost value stops an apply by itself, if that uses it.
        let ProjectSettings { variables, unconfirmed, .. } = &mut settings;
        let names =
            names.into_iter().filter(|name| variables.get(name).is_none_or(|own| own.value != StoredValue::Lost));
        unconfirmed.names = names.chain(unconfirmed.names.clone()).take(2 * VARIABLES_MAX).collect();
        let is_named = BTreeSet::from_iter(unconfirmed.names.iter().map(|name| of_name(name)));
        let unnamed = unnamed.into_iter().chain(unconfirmed.unnamed.clone()).filter(|name| !is_named.contains(name));
        unconfirmed.unnamed = unnamed.take(VARIABLES_MAX).collect();
        state.put_settings(Some(&owner), settings);
    }
}

fn by_fingerprints(settings: &ProjectSettings, reported: &[u64], tasks: &[&FoundTask]) -> UnconfirmedVariables {
    let (mut reported, mut names) = (by_name(reported, VARIABLES_MAX), BTreeSet::new());
    for (name, variable) in &settings.variables {
        if reported.remove(&of_name(name)) != Some(settings.fingerprint_of(name, variable)) {
            names.insert(name.clone());
        }
    }
    // The others are new. A container often has such a name.
    let containers = tasks.iter().map(|task| &task.assignment.container);
    let known = containers.flat_map(|own| own.sealed.iter().map(|value| &value.name).chain(own.environment.keys()));
    names.extend(
        known
            .filter(|name| !reported.is_empty() && is_name(name) && reported.remove(&of_name(name)).is_some())
            .cloned(),
    );
    UnconfirmedVariables { names, unnamed: reported.into_keys().collect() }
}

/// For agents that keep no fingerprints. A spec has the digests of its sealed values, but any part of it may have come
/// from a plain one.
fn by_specs(settings: &ProjectSettings, before: &State, after: &State, project: &ProjectName) -> BTreeSet<String> {
    let [old, new] =
        [before, after].map(|state| Vec::from_iter(state.services_of(project).filter(|s| !s.is_one_off())));
    let is_known =
        |service: &&Arc<Service>| old.iter().any(|own| (&own.spec, &own.volumes) == (&service.spec, &service.volumes));
    if new.iter().all(is_known) {
        return BTreeSet::new();
    }
    let digests = |services: &[&Arc<Service>]| -> BTreeSet<BlobDigest> {
        services.iter().flat_map(|service| service.spec.blobs().map(|(.., digest)| digest)).collect()
    };
    let (used_before, used) = (digests(&old), digests(&new));
    let is_in_doubt =
        |value: &StoredValue| value.digest().is_none_or(|own| used_before.contains(own) && !used.contains(own));
    let stored = settings.variables.iter().filter(|(_, variable)| is_in_doubt(&variable.value)).map(|(name, _)| name);
    let sealed = new.iter().flat_map(|service| &service.spec.container.sealed).filter(|value| {
        let stored = settings.variables.get(&value.name).and_then(|variable| variable.value.digest());
        is_name(&value.name) && !used_before.contains(&value.digest) && stored != Some(&value.digest)
    });
    stored.chain(sealed.map(|value| &value.name)).cloned().collect()
}
