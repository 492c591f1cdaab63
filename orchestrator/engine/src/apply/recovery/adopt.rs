//! Makes State agree with the nodes that know more than it does: first tasks, then services, volumes and releases.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;
use proto_model::assignment::Desired;
use proto_model::fingerprint::Fingerprints;
use proto_model::id::{NodeId, ProjectName, ServiceKey, TaskId};
use proto_model::limits::FENCE_LEASE_DEFAULT_MS;
use proto_model::revision::Uid;
use proto_model::spec::ProjectSpec;
use proto_model::task_state::Phase;

use super::super::{doubts, plan, release};
use super::{recreated, references, routes, secrets, service, take_statuses, variables};
use crate::adoption;
use crate::model::{
    EventKind, EventSubject, FoundTask, Origin, Reachability, Recovery, Service, Task, Volume, VolumeKey,
};
use crate::state::State;
use proto_model::compat::versions::{ADOPTED_REFERENCES, LINEAGE, PROJECT_IDENTITY, ROUTE_CLASHES};

/// Task ids that an adoption skips: missing nodes may have them.
const TASK_GAP: u64 = 1_000_000;

pub(super) fn all(state: &mut State, mut recovery: Recovery, force: bool) -> Result<Recovery, String> {
    let missing = adoption::missing(state);
    if recovery.is_paused() && !force && !missing.is_empty() {
        return Err(format!(
            "these nodes have not reported their running containers: {}. Wait for them; if they are gone for good, \
             add --force",
            missing.join(", ")
        ));
    }
    if state.version >= PROJECT_IDENTITY {
        recreated::drop_tasks_of_namesakes(state, &mut recovery);
        recreated::forget_predecessors(state, &recovery);
    }
    let before = state.clone();
    let listed: BTreeSet<NodeId> = recovery.ahead.keys().copied().collect();
    let mut ahead: Vec<_> = std::mem::take(&mut recovery.ahead).into_iter().collect();
    ahead.sort_by_key(|(_, assigned_at)| *assigned_at);
    // For each service, the newest knowledge comes last.
    let mut found: BTreeMap<ServiceKey, Vec<Arc<FoundTask>>> = BTreeMap::new();
    let mut in_order = Vec::new();
    for (node, _) in ahead.into_iter().filter(|(node, _)| before.node(*node).is_some()) {
        for gone in before.tasks_on(node).filter(|task| !recovery.found.contains_key(&(node, task.id))) {
            state.remove_task(gone.id);
            found.entry(gone.service.clone()).or_default();
        }
        for task in recovery.found_on(node) {
            adopt_task(state, node, task);
            found.entry(task.assignment.service.clone()).or_default().push(task.clone());
            in_order.push(task.clone());
        }
        take_statuses(state, &mut recovery, node);
    }
    for (key, tasks) in &found {
        service::follow_tasks(state, &before, key, tasks);
        follow_volumes(state, key);
    }
    if state.version >= LINEAGE {
        forget_stopped_tasks(state);
    }
    adopt_idle_volumes(state, &std::mem::take(&mut recovery.volumes), &listed);
    let mut adopted = BTreeSet::from_iter(found.iter().filter(|(_, tasks)| !tasks.is_empty()).map(|(key, _)| key));
    let gateway = recovery.gateway.clone();
    adopted.extend(gateway.iter().flat_map(|found| &found.routes).map(|(key, _)| key));
    let (mut identities, mut is_preview) = (BTreeMap::new(), BTreeMap::new());
    if state.version >= ADOPTED_REFERENCES {
        identities = reported_identities(&before, &in_order);
        is_preview = crate::apply::preview::adopt(state, &before, &identities);
        references::restore(state, &before, &mut recovery);
        let idle = idle_projects(state, &recovery);
        variables::mark_unconfirmed(state, &before, &in_order, &idle);
        secrets::mark_outdated(state, &before);
    }
    if state.version >= ROUTE_CLASHES {
        routes::drop_superseded(state, &before, &adopted);
    }
    let changed = State::services_changed(&before, state).flatten().flatten().map(|s| s.key.project.clone());
    for name in changed.collect::<BTreeSet<_>>() {
        record_release(state, name);
    }
    for (name, reported) in identities {
        if let Some(project) = state.projects.get_mut(name).filter(|own| own.uid != reported.project) {
            Arc::make_mut(project).uid = reported.project;
        }
    }
    let resumed = recovery.resumed;
    // A service that the backup lacks has lost its file's `backup` and `standby`, if it had any.
    let is_restored = |key: &ServiceKey| match before.service(key) {
        Some(own) => resumed.is_none_or(|at| own.modified <= at),
        None => {
            state.policy(&key.project).protects_data && state.service(key).is_some_and(|new| !new.volumes.is_empty())
        }
    };
    let restored = found.iter().filter(|(key, _)| state.version >= ADOPTED_REFERENCES && is_restored(key));
    for newest in restored.filter_map(|(_, tasks)| tasks.last()) {
        doubts::note_old_settings(state, &mut recovery, newest);
    }
    if state.version >= ADOPTED_REFERENCES && recovery.is_first_adoption() {
        doubts::note_unknown_retention(state, &mut recovery);
    }
    crate::apply::preview::drop_outdated_records(state, &is_preview);
    adoption::waiting(&before).for_each(|node| mark_up(state, node));
    if recovery.is_paused() {
        crate::apply::jobs::resume_after_restore(state);
        crate::apply::volume::sync::doubt(state, "the cluster was restored", |_| true);
        state.next_task += TASK_GAP;
        (recovery.resumed, recovery.first_task) = (Some(state.revision), state.next_task());
    }
    if recovery.has_witnesses() {
        // The adopted tasks may have moved the counter in among the other ids of the lost history.
        state.next_task = super::lineage::skip(state, state.next_task);
        recovery.first_task = state.next_task();
    }
    let mut after = state.clone();
    after.recovery.iter_mut().for_each(|own| Arc::make_mut(own).losses.clone_from(&recovery.losses));
    for finding in adoption::compare(&before, &after).into_iter().filter(|finding| !finding.difference.is_empty()) {
        state.record(&finding.service, EventKind::ServiceAdopted, finding.difference);
    }
    Ok(recovery)
}

/// A node may have confirmed a stop of the lost history while State still wanted the task. It does not repeat that.
fn forget_stopped_tasks(state: &mut State) {
    let stopped = state.tasks().filter(|task| !task.is_wanted() && task.status.phase == Phase::Stopped);
    for id in Vec::from_iter(stopped.map(|task| task.id)) {
        state.remove_task(id);
    }
}

/// The newest report of what each project is. A late node knows better only of a project that State lacks.
fn reported_identities<'a>(before: &State, found: &'a [Arc<FoundTask>]) -> BTreeMap<&'a ProjectName, &'a Fingerprints> {
    let all = found.iter().map(|task| (&task.assignment.service.project, &task.assignment.fingerprints));
    let known = all.filter(|(_, reported)| reported.project != Uid::default());
    known.filter(|(name, _)| before.is_paused() || before.project(name).is_none()).collect()
}

/// The projects that are stopped, asleep or have only jobs, so that no node can tell whether they have changed. A
/// preview's data is disposable, and its values are those of its group.
fn idle_projects(state: &State, recovery: &Recovery) -> BTreeSet<ProjectName> {
    let has_tasks = |name: &ProjectName| state.services_of(name).any(|own| state.tasks_of(&own.key).next().is_some());
    let names = state.projects().filter(|project| project.deletion.is_none()).map(|project| &project.name);
    let is_first = recovery.is_first_adoption();
    names.filter(|name| is_first && state.preview(name).is_none() && !has_tasks(name)).cloned().collect()
}

/// The leader gives a node that is up time to connect.
fn mark_up(state: &mut State, id: NodeId) {
    if let Some(node) = state.nodes.get_mut(&id).map(Arc::make_mut) {
        (node.reachability, node.leases_renewed, node.modified) = (Reachability::Up, state.clock, state.revision);
    }
    state.record(
        EventSubject::cluster(state.node_name(id)),
        EventKind::NodeAdopted,
        "the cluster manages the node's containers again".to_owned(),
    );
}

fn adopt_task(state: &mut State, node: NodeId, found: &FoundTask) {
    let assigned = &found.assignment;
    if let Some(known) = state.tasks.get_mut(&assigned.task).map(Arc::make_mut) {
        if known.node == node && known.is_wanted() && assigned.desired != Desired::Prepare {
            (known.desired, known.modified) = (assigned.desired, state.revision);
            known.succeeds = known.succeeds.filter(|_| assigned.desired == Desired::Stop);
        }
        return;
    }
    let may_be_run = state.service(&assigned.service).is_none_or(|known| known.is_one_off());
    if state.service(&assigned.service).is_none() {
        state.services.insert(assigned.service.clone(), Arc::new(service::blank(state, assigned)));
    }
    if may_be_run && state.version >= crate::state::SCHEDULES {
        crate::apply::jobs::adopt_run(state, &assigned.service);
    }
    if may_be_run && assigned.container.labels.contains_key(proto_model::label::FOLLOWER_OF) {
        Arc::make_mut(&mut state.services[&assigned.service]).lifecycle =
            crate::model::Lifecycle::OneOff { placed: true, keep_ms: 0 };
    }
    let service = Service { volumes: assigned.volumes.clone(), ..(*state.services[&assigned.service]).clone() };
    let predecessor = state.tasks_in(&service.key, assigned.slot).next().map_or(TaskId(0), |task| task.id);
    let task = Task {
        generation: assigned.generation,
        spec_hash: assigned.spec_hash.clone(),
        container: assigned.container.clone(),
        host_ports: assigned.host_ports.clone(),
        health: assigned.health.clone(),
        desired: assigned.desired,
        succeeds: (assigned.desired == Desired::Prepare).then_some(predecessor),
        lease_ms: assigned.fenced.then(|| service.spec.failover.lease_ms().unwrap_or(FENCE_LEASE_DEFAULT_MS)),
        ..plan::new_task(state, assigned.task, &service, assigned.slot, node, assigned.addresses[0])
    };
    state.address_cooldowns.remove(&task.addresses[0]);
    state.next_task = state.next_task.max(task.id.0 + 1);
    crate::apply::volume::record_adopted(state, &service, &task);
    state.insert_task(task);
}

/// Volumes that no task has, such as a stopped database's: its next task must find it. A second copy of a volume that
/// State knows is abandoned if a task has the first. Otherwise it may be the newer one, and an operator must choose.
/// `found` has the volumes of the nodes in `listed`.
fn adopt_idle_volumes(state: &mut State, found: &OrdMap<VolumeKey, String>, listed: &BTreeSet<NodeId>) {
    let known = state.clone();
    let names: BTreeSet<_> = known.volumes().map(|volume| (volume.key.node, &volume.docker_name)).collect();
    let is_gone = |copy: &Volume| {
        listed.contains(&copy.key.node) && !found.contains_key(&copy.key) && !known.is_volume_used(copy)
    };
    for (key, docker_name) in found {
        if known.node(key.node).is_none() || known.volume(key).is_some() || names.contains(&(key.node, docker_name)) {
            continue;
        }
        let live = known.volumes_named(&key.project, &key.name).filter(|copy| !copy.abandoned);
        let (gone, present): (Vec<_>, Vec<_>) = live.partition(|copy| is_gone(copy));
        for copy in gone {
            state.insert_volume(Volume { abandoned: true, is_primary: false, ..(**copy).clone() });
        }
        let abandoned = present.iter().any(|copy| !known.has_inventories() || known.is_volume_used(copy));
        for copy in present.into_iter().filter(|copy| copy.is_primary && !abandoned) {
            state.insert_volume(Volume { is_primary: false, ..(**copy).clone() });
        }
        state.insert_volume(Volume { abandoned, ..state.new_volume(key.clone(), docker_name.clone()) });
    }
}

/// A volume may have been moved since the backup: no later task must go back to the old copy.
fn follow_volumes(state: &mut State, key: &ServiceKey) {
    let now = state.clone();
    // A lost node may still have the task that a newer one has replaced.
    let is_current = |task: &&Arc<Task>| {
        now.tasks_in(&task.service, task.slot).filter(|t| t.is_wanted()).last().is_some_and(|last| last.id == task.id)
    };
    let has_one_copy = now.has_inventories() && now.service(key).is_some_and(|service| service.uses_primary_copy());
    let used = now.tasks_of(key).filter(is_current).flat_map(|task| now.tying_volumes(task));
    for copy in used.flat_map(|volume| now.volumes_named(&key.project, &volume.key.name)) {
        let mut in_use = now.tasks_on(copy.key.node).filter(is_current).flat_map(|task| now.tying_volumes(task));
        let is_unused = in_use.all(|volume| volume.key != copy.key);
        let is_here = now.tasks_of(key).filter(is_current).any(|task| task.node == copy.key.node);
        if let Some(volume) = state.volumes.get_mut(&copy.key).map(Arc::make_mut) {
            // A node that comes late does not undo what an operator has decided meanwhile.
            volume.abandoned = is_unused || volume.abandoned && !now.is_paused();
            volume.is_primary = !volume.abandoned && if has_one_copy { is_here } else { volume.is_primary };
        }
    }
}

/// Records the project's services as a release, unless the present one says the same.
fn record_release(state: &mut State, name: ProjectName) {
    let present = state.project(&name).cloned();
    let empty = ProjectSpec {
        name,
        services: BTreeMap::new(),
        volumes: BTreeMap::new(),
        networks: BTreeSet::new(),
        directories: BTreeMap::new(),
        copies: BTreeMap::new(),
    };
    let mut spec = present.as_ref().map_or(empty, |project| (**project.spec()).clone());
    for service in state.services_of(&spec.name).filter(|service| !service.removing && !service.is_one_off()) {
        spec.services.insert(service.key.service.clone(), (*service.spec).clone());
        spec.volumes.extend(service.volumes.clone());
        spec.networks.extend(service.spec.networks.iter().cloned());
    }
    release::give_addresses(state, &spec);
    let is_alive = state.services_of(&spec.name).any(|service| !service.removing);
    if is_alive && present.as_ref().is_none_or(|project| **project.spec() != spec || project.deletion.is_some()) {
        release::put_release(state, present.as_deref(), spec, Origin::Adopted);
    }
}
