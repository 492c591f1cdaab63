//! Projection: what a node is told about data. Which names to look for, which volumes to hold, what to check at a start.

use proto_model::assignment::KeptVolume;
use proto_model::id::NodeId;
use proto_model::inventory::{DELETED, DataCheck, Found, PREVIOUS};
use proto_model::node::FEATURE_SET_ASIDE;
use proto_model::task_state::Phase;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::model::deleted::{DeletedPhase, DeletedVolume};
use crate::model::volume::title;
use crate::model::{Service, Task, Tie, Volume};
use crate::placement::location::is_open;
use crate::state::State;

/// What would otherwise be searched for again for each node.
#[derive(Debug, Clone, Default)]
pub struct DataProjection {
    /// The names that any node may have, and that a placement depends on.
    pub questions: BTreeSet<String>,
    by_node: BTreeMap<NodeId, Vec<Arc<Volume>>>,
    deleted: BTreeMap<NodeId, Vec<Arc<DeletedVolume>>>,
    /// The names in Docker of the volumes that services mount, whichever project has their records.
    mounted: BTreeSet<String>,
}

impl DataProjection {
    pub fn of(state: &State) -> DataProjection {
        let mut projection = DataProjection::default();
        for volume in state.volumes() {
            projection.by_node.entry(volume.key.node).or_default().push(Arc::clone(volume));
        }
        for deleted in state.deleted_volumes() {
            projection.deleted.entry(deleted.node()).or_default().push(Arc::clone(deleted));
        }
        for service in state.services().filter(|s| state.has_inventories() && !s.removing && !s.is_global()) {
            let needs = state.needs(service).into_iter();
            let open = needs.filter(|need| need.external || is_open(state, &service.key.project, need));
            projection.questions.extend(open.map(|need| need.name));
        }
        for service in state.services().filter(|service| !service.removing) {
            let names = service.volumes.iter().map(|(key, volume)| volume.name_in_docker(&service.key.project, key));
            projection.mounted.extend(names);
        }
        projection
    }

    /// Whether `of` may give another result for `after`.
    pub fn may_differ(before: &State, after: &State) -> bool {
        let shape = |service: Option<&Arc<Service>>| {
            let mounting = service.filter(|service| !service.spec.container.mounts.is_empty());
            mounting.map(|service| (Arc::as_ptr(&service.spec), service.removing))
        };
        before.version() != after.version()
            || State::volumes_changed(before, after).next().is_some()
            || !State::deleted_changed(before, after).is_empty()
            || State::services_changed(before, after).any(|[old, new]| shape(old) != shape(new))
    }

    fn on(&self, node: NodeId) -> impl Iterator<Item = &Arc<Volume>> {
        self.by_node.get(&node).into_iter().flatten()
    }

    fn deleted_on(&self, node: NodeId) -> impl Iterator<Item = &Arc<DeletedVolume>> {
        self.deleted.get(&node).into_iter().flatten()
    }

    /// An agent that was replaced by an older one would destroy what it is meant to keep, so that waits.
    pub fn to_remove(&self, state: &State, node: NodeId) -> Vec<String> {
        let can_keep = state.node(node).is_some_and(|node| node.info.features.contains(FEATURE_SET_ASIDE));
        let waiting = if can_keep { BTreeMap::new() } else { self.to_keep(node) };
        let removing = self.on(node).filter(|volume| volume.removing && !waiting.contains_key(&volume.docker_name));
        let purging = self.deleted_on(node).filter(|deleted| deleted.phase == DeletedPhase::Purging);
        removing.map(|volume| &volume.docker_name).chain(purging.map(|deleted| &deleted.kept_as)).cloned().collect()
    }

    pub fn to_keep(&self, node: NodeId) -> BTreeMap<String, KeptVolume> {
        let pending = self.deleted_on(node).filter(|deleted| deleted.is_pending());
        let kept = |one: &DeletedVolume| KeptVolume { name: one.kept_as.clone(), project: one.project().to_string() };
        pending.map(|deleted| (deleted.was.docker_name.clone(), kept(deleted))).collect()
    }

    /// A host path of a deleted project is left out: looking at paths is the only work that no event triggers.
    pub fn asked(&self, state: &State, node: NodeId) -> BTreeSet<String> {
        let recorded = self.on(node).filter(|volume| !volume.is_path() || state.project(&volume.key.project).is_some());
        let recorded = recorded.filter(|_| state.has_inventories()).map(|volume| &volume.docker_name);
        recorded.chain(&self.questions).chain(self.deleted_on(node).map(|deleted| &deleted.kept_as)).cloned().collect()
    }

    /// The volumes that a project owns or mounts, unless a task's container protects them from `docker volume prune`.
    pub fn held(&self, state: &State, node: NodeId) -> BTreeSet<String> {
        let is_kept = |volume: &&Arc<Volume>| {
            let deletion = state.project(&volume.key.project).map(|project| project.deletion);
            let is_wanted = deletion.is_some_and(|it| it.is_none_or(|it| it.volumes && state.keeps_deleted_on(node)))
                || volume.awaits_project
                || self.mounted.contains(&volume.docker_name);
            state.has_inventories() && is_wanted && !volume.removing && !volume.is_new && !volume.is_path()
        };
        let mut held: BTreeSet<String> = self.on(node).filter(is_kept).map(|v| v.docker_name.clone()).collect();
        held.extend(self.previous(state, node));
        let deleted = self.deleted_on(node).filter(|deleted| deleted.phase != DeletedPhase::Purging);
        held.extend(deleted.map(|deleted| deleted.kept_as.clone()));
        // Until a task has its container, which may take a long pull, only the holder protects its volumes.
        for task in state.tasks_on(node).filter(|task| task.is_wanted() && task.has_container()) {
            if held.is_empty() {
                break;
            }
            let named = task.volumes.iter().map(|(key, volume)| volume.name_in_docker(&task.service.project, key));
            let anonymous = match task.status.phase {
                Phase::Running | Phase::Exited => task.status.volumes.clone(),
                _ => state.slot_volumes(task),
            };
            named.chain(anonymous.into_values()).for_each(|name| _ = held.remove(&name));
        }
        held
    }

    /// The volumes that keep what a restore, move or promotion has replaced, or what a deletion has set aside that a
    /// restored State does not know. They have no records.
    fn previous(&self, state: &State, node: NodeId) -> Vec<String> {
        let is_kept = |(name, found): &(&String, &Found)| {
            let project = || state.project(&found.project.parse().ok()?);
            let is_replaced = name.contains(PREVIOUS) && project().is_some_and(|project| project.deletion.is_none());
            (is_replaced || name.contains(DELETED) && !found.project.is_empty())
                && state.deleted_volume(node, name).is_none()
                && !self.on(node).any(|volume| volume.removing && volume.docker_name == **name)
        };
        let found = state.inventory(node).into_iter().flat_map(|inventory| &inventory.found);
        found.filter(is_kept).map(|(name, _)| name.clone()).collect()
    }
}

/// What the task's node must verify before it creates or starts a container.
pub fn checks(state: &State, task: &Task) -> Vec<DataCheck> {
    if !state.has_inventories() {
        return Vec::new();
    }
    let project = &task.service.project;
    let check = |name: &str, record: Option<&Arc<Volume>>, exclusive: bool| DataCheck {
        name: name.to_owned(),
        title: record.map_or_else(|| title(project, name), |volume| volume.key.title()),
        must_exist: record.is_some_and(|volume| !volume.is_new),
        labelled: record.is_some_and(|volume| volume.labelled),
        directory_id: record.map_or(0, |volume| volume.directory_id),
        exclusive,
        has_standby: record
            .is_some_and(|volume| volume.standby.present_mirror().is_some_and(|copy| state.node(copy.node).is_some())),
        is_reverted: record.is_some_and(|volume| volume.is_reverted),
        allowed_writers: state.grants(name).map(|grants| grants.writers.clone()).unwrap_or_default(),
        anonymous: record.is_some_and(|volume| volume.key.slot().is_some()),
    };
    let named = state.needs_of_task(task).into_iter().map(|need| {
        let record = state.record_on(project, &need.name, task.node).filter(|_| need.tie != Tie::Shared);
        DataCheck { anonymous: false, ..check(&need.name, record, need.is_exclusive()) }
    });
    let of_slot = state.volumes_of_slot(&task.service, task.slot).filter(|volume| volume.key.node == task.node);
    let anonymous = of_slot.map(|volume| check(&volume.docker_name, Some(volume), true));
    named.chain(anonymous).filter(|check| check.must_exist || check.exclusive).collect()
}
