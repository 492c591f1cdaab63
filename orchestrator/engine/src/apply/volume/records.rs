//! Keeps the records in step with tasks and manifests.

use proto_model::id::{NodeId, ProjectName, ServiceKey, Slot};
use proto_model::inventory::{describe, is_generated_name};
use proto_model::spec::ProjectSpec;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::by_key;
use super::edit::{abandon, forget, new_record, reuse, update};
use crate::model::data::{copies_wanted, name_of};
use crate::model::{Need, Service, Task, Tie, Volume, VolumeGrants, VolumeKey};
use crate::placement::location::discovered;
use crate::state::State;

/// A task is created on `node`: the data there is the service's from now on, and the copies that it leaves are
/// abandoned.
pub(in crate::apply) fn follow_task(state: &mut State, service: &Service, slot: Slot, node: NodeId) {
    if state.has_inventories() {
        state.needs(service).iter().for_each(|need| follow_need(state, service, slot, need, node));
    } else {
        by_key::record(state, service, node);
        by_key::follow_task(state, service, node);
    }
    for volume in state.volumes_of_slot(&service.key, slot).cloned().collect::<Vec<_>>() {
        follow_copy(state, service, &volume, node);
    }
}

fn follow_need(state: &mut State, service: &Service, slot: Slot, need: &Need, node: NodeId) {
    let project = &service.key.project;
    let copies: Vec<Arc<Volume>> = state.copies(project, &need.name).into_iter().cloned().collect();
    if need.tie == Tie::Node && !service.is_global() && !copies.iter().any(|copy| copy.is_live()) {
        // The first task settles which of the copies that nodes have reported counts.
        let is_single = copies_wanted(&service.spec) == 1;
        for other in discovered(state, project, &need.name).with_data.into_iter().filter(|other| *other != node) {
            let key = record_need(state, project, need, other);
            key.filter(|_| is_single).iter().for_each(|key| abandon(state, key));
        }
    }
    for copy in copies.iter().filter(|copy| need.tie == Tie::Node && copy.key.project == *project) {
        follow_copy(state, service, copy, node);
    }
    // The directory that a task leaves may become stale. Should the path tie the service again, all copies are compared.
    let ties = |other: &Arc<Service>| state.needs(other).iter().any(|n| n.name == need.name && n.tie == Tie::Node);
    if need.is_path() && need.writes && !copies.is_empty() && !state.services_of(project).any(ties) {
        copies.iter().filter(|copy| copy.key.node != node).for_each(|copy| drop(forget(state, &copy.key)));
    }
    record_need(state, project, need, node);
    note_user(state, service, slot, need, node);
}

/// Remembers that this is the service's only copy, or which slot has it if the service has one on each of several nodes.
pub(super) fn note_user(state: &mut State, service: &Service, slot: Slot, need: &Need, node: NodeId) {
    let record = state.record_on(&service.key.project, &need.name, node);
    let Some(copy) = record.filter(|_| !service.is_global() && !service.is_one_off()).cloned() else { return };
    if service.uses_primary_copy() && need.tie == Tie::Node && copy.is_live() && !copy.is_primary {
        update(state, &copy.key, |volume| volume.is_primary = true);
    }
    if service.spec.placement.max_per_node > 0 && need.writes && copy.key.project == service.key.project {
        update(state, &copy.key, |volume| volume.last_slot = Some(slot));
    }
}

fn follow_copy(state: &mut State, service: &Service, copy: &Volume, node: NodeId) {
    if copy.key.node == node && copy.abandoned {
        reuse(state, &copy.key);
    } else if copy.key.node != node && !copy.abandoned && !state.pins_tasks(copy, &service.spec) {
        abandon(state, &copy.key);
    }
}

/// Returns the key of the new record, if one was needed. A host path has a record only if it holds data.
pub(super) fn record_need(state: &mut State, project: &ProjectName, need: &Need, node: NodeId) -> Option<VolumeKey> {
    claim_for_owner(state, project, &need.name, node);
    let is_recorded = state.record_on(project, &need.name, node).is_some_and(|volume| volume.key.slot().is_none());
    if is_recorded || need.is_path() && need.tie != Tie::Node {
        return None;
    }
    let key = Some(VolumeKey { project: project.clone(), name: need.key.clone(), node });
    let key = key.filter(|key| state.volume(key).is_none());
    let key = key.unwrap_or_else(|| VolumeKey::unnamed(project, &need.name, node));
    // An anonymous volume that the manifest has given a name must exist already.
    let is_known = state.record_on(project, &need.name, node).is_some_and(|volume| !volume.is_new);
    let volume = new_record(state, key.clone(), &need.name);
    // Two keys may have one name in Docker. If either is external, the volume is not the project's to delete.
    let mut declared = state.project(project).into_iter().flat_map(|project| project.volumes());
    let external = need.external || declared.any(|(key, v)| v.external && v.name_in_docker(project, key) == need.name);
    drop(declared);
    state.insert_volume(Volume { external, is_new: volume.is_new && !is_known, ..volume });
    if !external {
        settle_owner(state, project, &need.name);
    }
    Some(key)
}

/// A volume may have been shared before any project had it. It belongs to the project that mounts it without having
/// needed that, or else to the first that uses it.
fn settle_owner(state: &mut State, first_user: &ProjectName, name: &str) {
    let Some(grants) = state.grants(name).filter(|grants| grants.owner.is_none() && !grants.projects.is_empty()) else {
        return;
    };
    let unshared = state.services().find(|s| s.mounts(name) && !grants.projects.contains(&s.key.project));
    let owner = unshared.map_or(first_user, |service| &service.key.project).clone();
    let grants = VolumeGrants { owner: Some(owner), ..grants.clone() };
    state.volume_grants.insert(name.to_owned(), Arc::new(grants));
}

/// A copy of a shared volume that its owner uses is the owner's, whoever made it, so that no guest can give it up.
fn claim_for_owner(state: &mut State, project: &ProjectName, name: &str, node: NodeId) {
    let is_owner = state.grants(name).is_some_and(|grants| grants.owner.as_ref() == Some(project));
    let is_guests = |copy: &&Arc<Volume>| is_owner && copy.key.project != *project && copy.key.slot().is_none();
    if let Some(copy) = state.record_on(project, name, node).filter(is_guests).cloned() {
        state.remove_volume(&copy.key);
        let key = VolumeKey::unnamed(project, name, node);
        state.insert_volume(Volume { key, modified: state.revision, ..(*copy).clone() });
        follow_manifest(state, project);
    }
}

/// Records the data of a task that a restored cluster has found on a node.
pub(in crate::apply) fn record_adopted(state: &mut State, service: &Service, task: &Task) {
    if !state.has_inventories() {
        return by_key::record(state, service, task.node);
    }
    for need in state.needs_of_task(task) {
        record_need(state, &task.service.project, &need, task.node);
    }
}

/// Gives each of the project's named volumes the key and the `external` that the manifest now has for its name in
/// Docker. A volume whose key has come to mean another one is called by its name in Docker.
pub(in crate::apply) fn follow_manifest(state: &mut State, project: &ProjectName) {
    let Some(spec) = state.project(project).filter(|_| state.has_inventories()).map(|p| Arc::clone(p.spec())) else {
        return;
    };
    // What services mount comes before what is only declared.
    let mounted = state.services_of(project).filter(|s| !s.removing && !s.is_one_off()).flat_map(|s| &s.volumes);
    let (mut keys, mut meant) = (BTreeSet::new(), BTreeMap::<String, (String, bool)>::new());
    for (key, volume) in mounted.chain(&spec.volumes).filter(|(key, _)| keys.insert((*key).clone())) {
        meant.entry(volume.name_in_docker(project, key)).or_insert((key.clone(), false)).1 |= volume.external;
    }
    let named = state.volumes_in(project).filter(|volume| volume.key.slot().is_none() && !volume.is_path());
    let changed: Vec<(Arc<Volume>, VolumeKey, bool)> = named
        .filter_map(|volume| {
            let (key, external) = match meant.get(&volume.docker_name) {
                Some((name, external)) => (VolumeKey { name: name.clone(), ..volume.key.clone() }, *external),
                None if keys.contains(&volume.key.name) => {
                    (VolumeKey::unnamed(project, &volume.docker_name, volume.key.node), volume.external)
                }
                None => return None,
            };
            (key != volume.key || external != volume.external).then(|| (Arc::clone(volume), key, external))
        })
        .collect();
    changed.iter().for_each(|(volume, ..)| drop(state.remove_volume(&volume.key)));
    for (volume, key, external) in changed {
        // State 10 could have two records of one volume. The one that is in use counts.
        if state.volume(&key).is_none_or(|twin| volume.is_live() && !twin.is_live()) {
            state.insert_volume(Volume { key, external, modified: state.revision, ..(*volume).clone() });
        }
    }
}

/// Prepares the records for a manifest that is about to be applied. Returns notices.
pub(in crate::apply) fn before_new_services(state: &mut State, spec: &ProjectSpec) -> Vec<String> {
    if !state.has_inventories() {
        return Vec::new();
    }
    let notices = release_leftovers(state, spec);
    let recovered = state.volumes_in(&spec.name).filter(|volume| volume.awaits_project);
    for key in Vec::from_iter(recovered.map(|volume| volume.key.clone())) {
        update(state, &key, |volume| volume.awaits_project = false);
    }
    if state.project(&spec.name).is_none() {
        adopt_anonymous_volumes(state, spec);
    }
    notices
}

/// A service that goes from several copies to one keeps the copy that it uses. A mark from before it had several, or
/// from a service that is gone, must not decide.
pub(in crate::apply) fn forget_stale_primaries(state: &mut State, spec: &ProjectSpec) {
    let services = || state.services_of(&spec.name).filter(|s| !s.removing && !s.is_one_off());
    let has_several = |service: &Arc<Service>| copies_wanted(&service.spec) > 1;
    let gets_one = |s: &Arc<Service>| spec.services.get(&s.key.service).is_some_and(|new| copies_wanted(new) == 1);
    let shrinking = Vec::from_iter(services().filter(|service| has_several(service) && gets_one(service)));
    let is_stale = |volume: &&Arc<Volume>| {
        let name = &volume.docker_name;
        shrinking.iter().any(|s| s.mounts(name)) && services().filter(|s| s.mounts(name)).all(has_several)
    };
    let stale = state.volumes_in(&spec.name).filter(|volume| volume.is_primary).filter(is_stale);
    for key in Vec::from_iter(stale.map(|volume| volume.key.clone())) {
        update(state, &key, |volume| volume.is_primary = false);
    }
}

/// Data that no service names any more was the operator's to delete, as after `docker compose down`. If it is named
/// again and is gone, it is created again, with a notice. A host path that had files is waited for instead, because its
/// disk may only be unmounted, and so is a volume with a standby copy.
fn release_leftovers(state: &mut State, spec: &ProjectSpec) -> Vec<String> {
    let mounts = spec.services.values().flat_map(|service| &service.container.mounts);
    let names: BTreeSet<String> = mounts.filter_map(|mount| name_of(&spec.name, mount, &spec.volumes)).collect();
    let is_named_again = |volume: &Volume| match volume.key.slot() {
        Some((key, ..)) => spec.services.contains_key(&key.service),
        None => names.contains(&volume.docker_name),
    };
    let leftovers = state.volumes_in(&spec.name).filter(|v| is_named_again(v) && (v.is_path() || state.is_missing(v)));
    let leftovers = leftovers.filter(|v| !v.removing && v.directory_id == 0 && v.standby.mirror().is_none());
    let leftovers = leftovers.filter(|v| !state.is_volume_used(v) && state.service_naming(v).is_none());
    let mut notices = Vec::new();
    for volume in leftovers.cloned().collect::<Vec<_>>() {
        if !state.is_missing(&volume) {
            // The node may not have been asked about a path since its project was deleted.
            if state.found(volume.key.node, &volume.docker_name).is_none() {
                update(state, &volume.key, |volume| volume.is_new = true);
            }
            continue;
        }
        forget(state, &volume.key);
        let (what, host) = (describe(&volume.docker_name), state.node_name(volume.key.node));
        notices.extend(volume.is_live().then(|| format!("{what} was on {host} and has been deleted since")));
    }
    notices
}

/// Gives each slot the anonymous volumes of the Compose container that it takes over from.
fn adopt_anonymous_volumes(state: &mut State, spec: &ProjectSpec) {
    let before = state.clone();
    for (node, inventory) in before.inventories() {
        // Compose's numbers have gaps after a container was replaced by scaling up and down.
        let mut retired =
            Vec::from_iter(inventory.compose_of(spec.name.as_str()).filter(|container| container.retired));
        retired.sort_by_key(|container| (container.was_stopped(), container.number));
        let mut slots = BTreeMap::<&str, u32>::new();
        for container in retired {
            let slot = Slot(*slots.entry(&container.service).and_modify(|slot| *slot += 1).or_insert(1));
            let Some(service) = spec.services.keys().find(|name| name.as_str() == container.service) else { continue };
            let service = ServiceKey { project: spec.name.clone(), service: service.clone() };
            let covers = |path: &str| spec.services[&service.service].container.covers(path);
            for (path, name) in container.mounts.iter().filter(|(path, name)| is_generated_name(name) && !covers(path))
            {
                let key = VolumeKey::of_slot(&service, slot, path, node);
                for earlier in before.volumes_named(&spec.name, &key.name).filter(|v| v.docker_name != *name) {
                    // It is kept under its name in Docker.
                    state.remove_volume(&earlier.key);
                    let key = VolumeKey::unnamed(&spec.name, &earlier.docker_name, earlier.key.node);
                    state.insert_volume(Volume { key, abandoned: true, ..(**earlier).clone() });
                }
                state.insert_volume(state.new_volume(key, name.clone()));
            }
        }
    }
}

/// An operator deletes a project's volumes, so those that Docker refused before are tried again.
pub(in crate::apply) fn retry_removals(state: &mut State, project: &ProjectName) {
    let refused = state.volumes_in(project).filter(|volume| volume.removal_refused);
    for key in refused.map(|volume| volume.key.clone()).collect::<Vec<_>>() {
        update(state, &key, |volume| volume.removal_refused = false);
    }
}

/// Drops the records of a project's host paths, and returns whether it had any. The files stay.
pub(in crate::apply) fn forget_paths(state: &mut State, project: &ProjectName) -> bool {
    let paths: Vec<VolumeKey> = state.volumes_in(project).filter(|v| v.is_path()).map(|v| v.key.clone()).collect();
    paths.iter().for_each(|key| drop(forget(state, key)));
    !paths.is_empty()
}
