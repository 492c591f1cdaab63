//! Queries on a slot's volumes, and on how they constrain its next task.
//!
//! Read-only. State learns of an anonymous volume when an agent first reports a container that has it.

use proto_model::id::{NodeId, ServiceKey, Slot};
use proto_model::spec::ServiceSpec;
use proto_model::task_state::Phase;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::State;
use crate::model::{Service, StopFirst, Task, Volume, VolumeKey};

impl State {
    pub(crate) fn new_volume(&self, key: VolumeKey, docker_name: String) -> Volume {
        Volume {
            key,
            uid: self.uid(),
            docker_name,
            external: false,
            removing: false,
            abandoned: false,
            locked_until: None,
            created_at: self.wall,
            modified: self.revision,
        }
    }

    /// A slot's anonymous volumes on all nodes.
    pub(crate) fn volumes_of_slot<'a>(
        &'a self,
        service: &'a ServiceKey,
        slot: Slot,
    ) -> impl Iterator<Item = &'a Arc<Volume>> {
        let prefix = VolumeKey::prefix(&service.service, slot);
        let first = VolumeKey { project: service.project.clone(), name: prefix.clone(), node: NodeId(0) };
        let is_of = move |v: &&Arc<Volume>| v.key.project == service.project && v.key.name.starts_with(&prefix);
        self.volumes.range(first..).map(|(_, v)| v).take_while(is_of).filter(|v| !v.removing)
    }

    /// A slot's anonymous volume mounted at `path`.
    pub(crate) fn volume_of_slot<'a>(
        &'a self,
        service: &'a ServiceKey,
        slot: Slot,
        path: &str,
    ) -> Option<&'a Arc<Volume>> {
        let path = path.trim_end_matches('/');
        self.volumes_of_slot(service, slot).find(|v| v.key.slot().is_some_and(|(.., at)| at == path))
    }

    /// The anonymous volumes that a task inherits from its slot on this node, from mount path to Docker name.
    pub fn slot_volumes(&self, task: &Task) -> BTreeMap<String, String> {
        let here = self.volumes_of_slot(&task.service, task.slot).filter(|v| v.key.node == task.node);
        here.filter_map(|v| Some((v.key.slot()?.2.to_owned(), v.docker_name.clone()))).collect()
    }

    /// The node that a slot is tied to by its anonymous volumes; `None` if it has none or the service is global.
    pub fn volume_node(&self, service: &Service, slot: Slot) -> Option<NodeId> {
        // Volumes on a removed node are lost.
        let mut volumes = self
            .volumes_of_slot(&service.key, slot)
            .filter(|v| self.nodes.contains_key(&v.key.node))
            .filter(|v| self.pins_tasks(v, &service.spec))
            .peekable();
        volumes.peek()?;
        if service.is_global() {
            return None;
        }
        // The image's volumes are known once a container has run. Until then, assume any path the manifest does not
        // mount.
        let was_made = |t: &&Arc<Task>| matches!(t.status.phase, Phase::Starting | Phase::Running | Phase::Exited);
        let known =
            self.tasks_in(&service.key, slot).filter(|t| t.spec_hash == service.spec_hash).filter(was_made).last();
        let names = service.volumes.iter().map(|(name, v)| v.name_in_docker(&service.key.project, name));
        let names: Vec<String> = names.collect();
        let is_needed = |volume: &&Arc<Volume>| {
            let path = volume.key.slot().map(|(.., path)| path).unwrap_or_default();
            let is_left = match known {
                Some(task) => task.status.volumes.contains_key(path),
                None => !service.spec.container.covers(path),
            };
            // The manifest may have adopted it as a named volume since.
            is_left || names.contains(&volume.docker_name)
        };
        volumes.filter(is_needed).max_by_key(|v| (v.modified, v.key.node)).map(|v| v.key.node)
    }

    /// Whether the task is tied to its node by local volumes.
    pub fn is_bound(&self, service: &Service, task: &Task) -> bool {
        let leaves = service.spec.failover.leaves_volumes() && !self.is_node_up(task.node);
        let has_data = task.has_local_volume() && !leaves && !self.has_abandoned_volumes(task);
        has_data || self.volume_node(service, task.slot).is_some()
    }

    /// Whether the volume keeps the new tasks of a service on its node.
    pub fn pins_tasks(&self, volume: &Volume, spec: &ServiceSpec) -> bool {
        !volume.abandoned && (!spec.failover.leaves_volumes() || self.is_node_up(volume.key.node))
    }

    /// The named and anonymous volumes that a task mounts, except external ones.
    pub fn volumes_of<'a>(&'a self, task: &'a Task) -> impl Iterator<Item = &'a Arc<Volume>> {
        let named = task.volumes.keys().map(|name| VolumeKey {
            project: task.service.project.clone(),
            name: name.clone(),
            node: task.node,
        });
        let anonymous =
            task.status.volumes.keys().map(|path| VolumeKey::of_slot(&task.service, task.slot, path, task.node));
        named.chain(anonymous).filter_map(|key| self.volumes.get(&key)).filter(|volume| !volume.external)
    }

    /// Whether the task has volumes, and its service went on without all of them.
    pub fn has_abandoned_volumes(&self, task: &Task) -> bool {
        self.volumes_of(task).next().is_some() && self.volumes_of(task).all(|volume| volume.abandoned)
    }

    /// Why the service must be updated stop-first, including because of volumes that its image declares.
    pub fn stop_first(&self, service: &Service) -> Option<StopFirst> {
        service.stop_first_of(self.tasks_of(&service.key).map(|t| &**t))
    }

    /// Whether any task on the volume's node mounts it.
    pub fn is_volume_used(&self, volume: &Volume) -> bool {
        let has = |task: &Task| {
            task.volumes.contains_key(&volume.key.name)
                || task.status.volumes.values().any(|v| *v == volume.docker_name)
        };
        self.tasks_on(volume.key.node).any(|t| t.service.project == volume.key.project && has(t))
    }
}
