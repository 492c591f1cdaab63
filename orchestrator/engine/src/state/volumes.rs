//! Queries on the volumes and host paths of a task or slot, and on how they constrain the slot's next task.
//!
//! Read-only. State learns of an anonymous volume when an agent first reports a container that has it.

use proto_model::id::{NodeId, ServiceKey, Slot};
use proto_model::spec::ServiceSpec;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::State;
use crate::model::data::copies_wanted;
use crate::model::{Need, Service, StopFirst, Task, Tie, Volume, VolumeKey};

impl State {
    pub(crate) fn new_volume(&self, key: VolumeKey, docker_name: String) -> Volume {
        Volume {
            key,
            uid: self.uid(),
            docker_name,
            external: false,
            removing: false,
            abandoned: false,
            abandoned_at: None,
            locked_until: None,
            is_new: false,
            labelled: false,
            directory_id: 0,
            removal_refused: false,
            has_inherited_data: false,
            is_unconfirmed: false,
            awaits_project: false,
            confirmed_in: Default::default(),
            restored_from: String::new(),
            mark: 0,
            is_reverted: false,
            is_in_doubt: false,
            sync: None,
            last_slot: None,
            is_primary: false,
            content: Default::default(),
            standby: Box::default(),
            backups: Box::default(),
            restore_tests: Box::default(),
            wal: Box::default(),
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

    /// The same for all of a service's slots, with their paths.
    pub(crate) fn anonymous_volumes(&self, service: &ServiceKey) -> Vec<(&str, &Arc<Volume>)> {
        let prefix = format!("{}.", service.service);
        let first = VolumeKey { project: service.project.clone(), name: prefix.clone(), node: NodeId(0) };
        let is_near = |v: &&Arc<Volume>| v.key.project == service.project && v.key.name.starts_with(&prefix);
        let near = self.volumes.range(first..).map(|(_, v)| v).take_while(is_near).filter(|v| !v.removing);
        near.filter_map(|v| v.key.slot().filter(|(own, ..)| own == service).map(|(.., path)| (path, v))).collect()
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
        let known =
            self.tasks_in(&service.key, slot).filter(|t| t.spec_hash == service.spec_hash && t.has_container()).last();
        let names = service.volumes.iter().map(|(name, v)| v.name_in_docker(&service.key.project, name));
        let names: Vec<String> = names.collect();
        let is_needed = |volume: &&Arc<Volume>| {
            let path = volume.key.slot().map(|(.., path)| path).unwrap_or_default();
            let is_left = match known {
                Some(task) => task.status.volumes.contains_key(path),
                None => !service.spec.container.covers(path),
            };
            // The manifest may have adopted it as a named volume since. Then it counts until it has a record as such.
            let is_named = names.contains(&volume.docker_name);
            let has_other_record = || self.records_of(&volume.docker_name).any(|other| other.key.slot().is_none());
            is_left || is_named && !(self.has_inventories() && has_other_record())
        };
        volumes.filter(is_needed).max_by_key(|v| (v.modified, v.key.node)).map(|v| v.key.node)
    }

    /// Whether the task is tied to its node by local volumes.
    pub fn is_bound(&self, service: &Service, task: &Task) -> bool {
        let leaves = service.spec.failover.leaves_volumes() && !self.is_node_expected(task.node);
        let has_data = !leaves && self.tying_volumes(task).iter().any(|volume| !volume.abandoned);
        has_data || self.volume_node(service, task.slot).is_some()
    }

    /// Whether the volume keeps the new tasks of a service on its node.
    pub fn pins_tasks(&self, volume: &Volume, spec: &ServiceSpec) -> bool {
        !volume.abandoned && (!spec.failover.leaves_volumes() || self.is_node_expected(volume.key.node))
    }

    /// The records of all that a task mounts. Before `INVENTORIES`, only those of volumes that are not external.
    pub fn volumes_of<'a>(&'a self, task: &Task) -> Vec<&'a Arc<Volume>> {
        self.records_mounted(task, |_| true)
    }

    /// The same without shared storage: the records that tie a task to its node.
    pub fn tying_volumes<'a>(&'a self, task: &Task) -> Vec<&'a Arc<Volume>> {
        self.records_mounted(task, |need| matches!(need.tie, Tie::Node | Tie::Preferred))
    }

    fn records_mounted<'a>(&'a self, task: &Task, counts: fn(&Need) -> bool) -> Vec<&'a Arc<Volume>> {
        let (project, node) = (&task.service.project, task.node);
        let anonymous = task.status.volumes.keys().map(|path| VolumeKey::of_slot(&task.service, task.slot, path, node));
        if !self.has_inventories() {
            let named =
                task.volumes.keys().map(|name| VolumeKey { project: project.clone(), name: name.clone(), node });
            return named.chain(anonymous).filter_map(|key| self.volumes.get(&key)).filter(|v| !v.external).collect();
        }
        let needs = self.needs_of_task(task).into_iter().filter(counts);
        let named = needs.filter_map(|need| self.record_on(project, &need.name, node));
        named.chain(anonymous.filter_map(|key| self.volumes.get(&key))).collect()
    }

    /// Whether the task has data on its node, and its service went on without all of it.
    pub fn has_abandoned_volumes(&self, task: &Task) -> bool {
        let volumes = self.tying_volumes(task);
        volumes.iter().all(|volume| volume.abandoned) && volumes.iter().any(|volume| self.would_leave(task, volume))
    }

    /// Whether the task's replacement would not be on this abandoned copy, or would take it into use again. Otherwise
    /// replacing the task would never end: a task that runs on every node also runs beside other services' old copies.
    fn would_leave(&self, task: &Task, volume: &Volume) -> bool {
        let Some(service) = self.service(&task.service).filter(|_| self.has_inventories()) else { return true };
        let ties = |needs: Vec<Need>| needs.iter().any(|need| need.name == volume.docker_name && need.tie == Tie::Node);
        let keeps_data = volume.key.slot().is_some() || ties(self.needs_of_task(task));
        let project = &task.service.project;
        if copies_wanted(&service.spec) == 1 {
            let mut partners = self.services_of(project).filter(|s| !s.removing && copies_wanted(&s.spec) == 1);
            return keeps_data || partners.any(|partner| ties(self.needs(partner)));
        }
        let is_meant = || self.copies(project, &volume.docker_name).iter().any(|copy| copy.key == volume.key);
        keeps_data && volume.key.project == *project && (volume.key.slot().is_some() || is_meant())
    }

    /// Why the service must be updated stop-first, including because of volumes that its image declares.
    pub fn stop_first(&self, service: &Service) -> Option<StopFirst> {
        service.stop_first_of(self.tasks_of(&service.key).map(|t| &**t))
    }

    /// The tasks on the volume's node that mount it.
    pub fn tasks_using<'a>(&'a self, volume: &'a Volume) -> impl Iterator<Item = &'a Arc<Task>> {
        self.tasks_on(volume.key.node).filter(move |task| {
            let is_own = task.service.project == volume.key.project;
            if self.has_inventories() {
                return (is_own || !volume.is_path()) && task.mounts(&volume.docker_name);
            }
            let has_anonymous = task.status.volumes.values().any(|name| *name == volume.docker_name);
            is_own && (task.volumes.contains_key(&volume.key.name) || has_anonymous)
        })
    }

    pub fn is_volume_used(&self, volume: &Volume) -> bool {
        self.tasks_using(volume).next().is_some()
    }
}
