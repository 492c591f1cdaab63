//! A host's Docker Engine, reduced to data: volumes, host paths, and the containers that mount them. Calls take no time.

use agent::engine::observed::Exit;
use agent::engine::{Container, ContainerState};
use proto::assignment::Assignment;
use proto::inventory::{ForeignUser, Found, Inventory, is_path};
use proto::revision::Wall;
use proto::spec::MountSource;
use std::collections::{BTreeMap, BTreeSet};

use super::mounts::{self, Mounted};

/// Such an image declares a volume at this path.
pub const DATABASE_IMAGE: &str = "database";
pub const DATABASE_PATH: &str = "/data";

/// A volume or a host directory.
#[derive(Debug, Clone, Default)]
pub struct DataCopy {
    /// Tells it from an earlier or later one of the same name on its host.
    pub id: u64,
    pub has_data: bool,
    pub labelled: bool,
    /// The project in its labels, if the cluster has created it.
    pub project: String,
}

#[derive(Debug, Clone)]
pub struct TaskContainer {
    pub shown: Container,
    pub mounts: Vec<Mounted>,
}

#[derive(Debug, Clone)]
pub struct ForeignContainer {
    /// The name of the data that it mounts.
    pub data: String,
    pub running: bool,
    pub writes: bool,
}

#[derive(Debug, Default)]
pub struct Docker {
    /// By the volume's name, or by the path.
    pub copies: BTreeMap<String, DataCopy>,
    /// By id.
    pub containers: BTreeMap<String, TaskContainer>,
    /// By name.
    pub foreign: BTreeMap<String, ForeignContainer>,
    /// The volumes that have a holder.
    pub held: BTreeSet<String>,
    last_id: u64,
}

impl Docker {
    /// The copy of this name, which is created like `new` if there is none.
    pub fn ensure(&mut self, name: &str, new: DataCopy) -> &mut DataCopy {
        self.last_id += 1;
        self.copies.entry(name.to_owned()).or_insert(DataCopy { id: self.last_id, ..new })
    }

    /// Creates a task's container and its missing volumes, and returns the container's id.
    pub fn create(&mut self, names: &[String], assignment: &Assignment) -> Result<String, String> {
        let project = &assignment.service.project;
        let mounts = mounts::of(project, &assignment.container, &assignment.volumes);
        if let Some(absent) = mounts.iter().find(|m| m.external && !self.copies.contains_key(&m.name)) {
            return Err(format!("external volume {} does not exist", absent.name));
        }
        let name = names.iter().find(|name| self.containers.values().all(|c| c.shown.name != **name));
        let name = name.ok_or("its name is in use")?.clone();
        let mut volumes: BTreeMap<String, String> =
            mounts.iter().filter(|m| !is_path(&m.name)).map(|m| (m.target.clone(), m.name.clone())).collect();
        let anonymous = assignment.container.mounts.iter().filter(|mount| mount.source == MountSource::Anonymous);
        let of_slot = || format!("{}-{}", assignment.service.service, assignment.slot);
        volumes.extend(anonymous.map(|mount| (mount.target.clone(), of_slot())));
        if assignment.container.image.starts_with(DATABASE_IMAGE) {
            volumes.entry(DATABASE_PATH.to_owned()).or_insert_with(of_slot);
        }
        for volume in volumes.values() {
            self.ensure(volume, DataCopy { labelled: true, project: project.to_string(), ..DataCopy::default() });
        }
        self.last_id += 1;
        let id = format!("c{:05}", self.last_id);
        let shown = Container {
            id: id.clone(),
            name,
            task: assignment.task,
            service: assignment.service.clone(),
            slot: assignment.slot,
            generation: assignment.generation,
            spec_hash: assignment.spec_hash.clone(),
            volumes,
            drift: None,
            has_lost_settings: false,
            state: ContainerState::Created,
        };
        self.containers.insert(id.clone(), TaskContainer { shown, mounts });
        Ok(id)
    }

    /// Starts a container, which writes at once. Like Docker, this creates a missing host directory.
    pub fn start(&mut self, id: &str, wall: Wall) {
        let Some(container) = self.containers.get_mut(id) else { return };
        container.shown.state = ContainerState::Running { started_at: wall, pid: 1 };
        for mounted in container.mounts.clone() {
            self.ensure(&mounted.name, DataCopy::default()).has_data |= mounted.writes;
        }
    }

    pub fn stop(&mut self, id: &str, wall: Wall) {
        self.exit(id, 137, wall);
    }

    pub fn exit(&mut self, id: &str, code: i32, wall: Wall) {
        if let Some(container) = self.containers.get_mut(id).filter(|c| c.is_running()) {
            let started_at = container.shown.state.started_at();
            let exit =
                Exit { started_at, finished_at: Some(wall), code: Some(code), by_itself: code == 0, ..Exit::default() };
            container.shown.state = ContainerState::Exited(exit);
        }
    }

    pub fn stop_all(&mut self, wall: Wall) {
        for id in Vec::from_iter(self.containers.keys().cloned()) {
            self.stop(&id, wall);
        }
        self.foreign.values_mut().for_each(|container| container.running = false);
    }

    /// Gives exactly those of the volumes that exist a holder.
    pub fn hold(&mut self, names: &BTreeSet<String>) {
        self.held = names.iter().filter(|name| self.copies.contains_key(*name)).cloned().collect();
    }

    /// Whether a container other than a holder mounts it, running or not.
    pub fn is_mounted(&self, name: &str) -> bool {
        self.containers.values().flat_map(|c| &c.mounts).any(|mounted| mounted.name == name)
            || self.foreign.values().any(|container| container.data == name)
    }

    /// Deletes a copy as a determined person does: with every container that mounts it.
    pub fn destroy(&mut self, name: &str) -> Option<DataCopy> {
        self.containers.retain(|_, c| c.mounts.iter().all(|mounted| mounted.name != name));
        self.foreign.retain(|_, container| container.data != name);
        self.held.remove(name);
        self.copies.remove(name)
    }

    /// Every volume, and the host paths among `asked`.
    pub fn inventory(&self, asked: &BTreeSet<String>) -> Inventory {
        let listed = self.copies.iter().filter(|(name, _)| !is_path(name) || asked.contains(*name));
        let found = listed.map(|(name, copy)| {
            let users = self.foreign.iter().filter(|(_, container)| container.data == *name);
            let users: Vec<ForeignUser> = users
                .map(|(name, c)| ForeignUser { name: name.clone(), running: c.running, writes: c.writes })
                .collect();
            let is_empty = !copy.has_data && !users.iter().any(|user| user.running && user.writes);
            let (project, labelled) = (copy.project.clone(), copy.labelled);
            (name.clone(), Found { project, labelled, is_empty, users, ..Found::default() })
        });
        Inventory { asked: asked.clone(), found: found.collect(), ..Inventory::default() }
    }
}

impl TaskContainer {
    pub fn is_running(&self) -> bool {
        self.shown.state.needs_stop()
    }

    pub fn writes(&self, name: &str) -> bool {
        self.mounts.iter().any(|mounted| mounted.writes && mounted.name == name)
    }
}
