//! Which copy really holds the data of each name, and the rules that a start and a deletion must keep.
//!
//! The truth follows what containers write and what operators decide. It never follows the cluster's placement.
//!
//! # Rules
//! - `empty_start`: a task starts only on the copy that holds its data. Data that is gone is not created again, and
//!   one of several copies is not picked, unless an operator says so.
//! - `undeclared_writer`: a writer starts only beside writers that a file declares with it, or that an admin allows.
//!   It starts beside another version of itself only if its file has `update.overlap`.
//! - `named_deleted`: the cluster deletes only what it was asked to, and neither it nor a prune deletes named data.
//!
//! # Assumptions
//! The cluster cannot know everything. A copy without a record may be overlooked if its node is lost and has not
//! reported it. A loss may go unnoticed until the node has reported the copy and received new assignments.

use orchestrator::engine::State;
use orchestrator::engine::command::VolumeAction;
use proto::id::{NodeId, ProjectName, ServiceKey, TaskId};
use proto::inventory::{Inventory, is_path};
use std::collections::{BTreeMap, BTreeSet};

use super::docker::{DataCopy, Docker, TaskContainer};
use super::host::Host;
use super::mounts;

/// What is true of one name.
#[derive(Debug, Default)]
struct Data {
    /// The ids of the copies that hold it, which may be gone. `None` is whatever copy the node has next.
    homes: BTreeMap<NodeId, Option<u64>>,
    /// It was there before the cluster, and no task has used it.
    is_planted: bool,
    /// Its node has reported it since a task used it, and a file has named it ever since.
    is_known: bool,
    /// An operator has given up the copy on this node. Tasks before this id may not have heard of that.
    given_up: BTreeMap<NodeId, TaskId>,
    /// The nodes on which an operator has asked for its removal, and whether with force.
    removals: BTreeMap<NodeId, bool>,
    /// For each project that has declared it: whether it was external the last time.
    declared: BTreeMap<ProjectName, bool>,
    /// The pairs of writers that files have declared, each with the next task id at the last moment that they did.
    writers: BTreeMap<(ServiceKey, ServiceKey), TaskId>,
    /// The same for the writers that have had `update.overlap`.
    overlapping: BTreeMap<ServiceKey, TaskId>,
    /// A service that mounts it has had a placement constraint, which is a way to choose between copies.
    is_constrained: bool,
    is_shared: bool,
    allowed_writers: BTreeSet<String>,
}

#[derive(Debug, Default)]
pub struct Truth {
    names: BTreeMap<String, Data>,
}

// === What changes the truth ===

impl Truth {
    fn of(&mut self, name: &str) -> &mut Data {
        self.names.entry(name.to_owned()).or_default()
    }

    pub fn plant(&mut self, name: &str, node: NodeId, copy: u64) {
        let data = self.of(name);
        data.homes.insert(node, Some(copy));
        data.is_planted = true;
    }

    /// Follows the files after a command.
    pub fn follow_files(&mut self, state: &State) {
        let named = mounts::named(state);
        for (name, data) in &mut self.names {
            data.is_known &= named.iter().any(|(_, mounted)| mounted.name == *name);
        }
        for (service, mounted) in &named {
            let data = self.of(&mounted.name);
            data.is_constrained |= !service.spec.placement.constraints.is_empty();
            if mounted.writes && service.spec.overlap_writers {
                data.overlapping.insert(service.key.clone(), state.next_task());
            }
            for (other, _) in named.iter().filter(|(_, m)| mounted.writes && m.writes && m.name == mounted.name) {
                if other.key != service.key || service.spec.replicas > 1 {
                    data.writers.insert((service.key.clone(), other.key.clone()), state.next_task());
                }
            }
        }
        for project in state.projects() {
            let mut external = BTreeMap::<String, bool>::new();
            for (key, volume) in &project.spec().volumes {
                *external.entry(volume.name_in_docker(&project.name, key)).or_default() |= volume.external;
            }
            for (name, external) in external {
                self.of(&name).declared.insert(project.name.clone(), external);
            }
        }
    }

    /// Forgives what the cluster could not know when it created the tasks that `after` has and `before` has not.
    pub fn follow_plan(&mut self, before: &State, after: &State, hosts: &[Host]) {
        for task in after.tasks().filter(|task| task.id >= before.next_task()) {
            for name in mounts::of(&task.service.project, &task.container, &task.volumes).into_iter().map(|m| m.name) {
                let is_recorded = |state: &State| state.records_of(&name).any(|record| record.is_live());
                if is_recorded(before) || !is_recorded(after) {
                    continue;
                }
                let with_data = |node: NodeId| {
                    let copy = hosts.iter().find(|host| host.id == node)?.docker.copies.get(&name)?;
                    copy.has_data.then_some(copy.id)
                };
                let is_hidden = |node: NodeId| !after.is_node_up(node) && before.found(node, &name).is_none();
                let data = self.of(&name);
                // An earlier choice of an empty copy has ended with its record.
                data.homes.retain(|node, _| with_data(*node).is_some() && !is_hidden(*node));
                if let Some(copy) = with_data(task.node).filter(|_| data.is_constrained) {
                    data.homes = [(task.node, Some(copy))].into();
                }
            }
        }
    }

    /// The servers have an inventory of a node, and the node has their answer.
    pub fn reported(&mut self, state: &State, node: NodeId, inventory: &Inventory, docker: &Docker) {
        for (_, mounted) in mounts::named(state).iter().filter(|(_, m)| inventory.found.contains_key(&m.name)) {
            let is_recorded = state.records_of(&mounted.name).any(|record| record.key.node == node);
            let copy = docker.copies.get(&mounted.name).map(|copy| copy.id);
            let data = self.of(&mounted.name);
            data.is_known |= is_recorded && !data.is_planted && copy.is_some() && data.homes.get(&node) == Some(&copy);
        }
    }

    /// Forgets the copies that are gone, unless the cluster must miss them.
    pub fn forget_unmissed(&mut self, node: NodeId, docker: &Docker) {
        for (name, data) in self.names.iter_mut().filter(|(_, data)| !data.is_known) {
            let present = docker.copies.get(name).map(|copy| copy.id);
            data.homes.retain(|home, copy| *home != node || copy.is_none() || *copy == present);
        }
    }

    /// The cluster has accepted an operator's action on what a node has, which may be no copy.
    pub fn decided(&mut self, state: &State, name: &str, (node, copy): (NodeId, Option<u64>), action: VolumeAction) {
        let data = self.of(name);
        if matches!(action, VolumeAction::Remove | VolumeAction::ForceRemove) {
            *data.removals.entry(node).or_default() |= action == VolumeAction::ForceRemove;
        }
        match action {
            VolumeAction::Use | VolumeAction::UseEmpty => {
                data.given_up = state.nodes().map(|other| (other.info.id, state.next_task())).collect();
                data.given_up.remove(&node);
                (data.homes, data.is_known, data.is_planted) = ([(node, copy)].into(), false, false);
            }
            VolumeAction::Abandon | VolumeAction::ForceRemove => {
                data.given_up.insert(node, state.next_task());
                data.is_known &= data.homes.remove(&node).is_none();
            }
            VolumeAction::Remove if data.homes.get(&node) == Some(&None) => drop(data.homes.remove(&node)),
            _ => {}
        }
    }

    /// An operator deletes a project with its volumes.
    pub fn project_deleted(&mut self, state: &State, project: &ProjectName) {
        for (name, data) in &mut self.names {
            if data.declared.get(project) == Some(&false) {
                state.nodes().for_each(|node| _ = data.removals.entry(node.info.id).or_default());
            }
            // A choice that no task has acted on ends with the record of it.
            if state.records_of(name).any(|record| record.key.project == *project) {
                data.homes.retain(|_, copy| copy.is_some());
            }
        }
    }

    /// A deleted volume is back, and is the project's own again.
    pub fn recovered(&mut self, project: &ProjectName, name: &str) {
        self.of(name).declared.insert(project.clone(), false);
    }

    pub fn share(&mut self, name: &str) {
        self.of(name).is_shared = true;
    }

    pub fn allow_writer(&mut self, name: &str, container: &str) {
        self.of(name).allowed_writers.insert(container.to_owned());
    }

    /// Whether a task has written the data, and the cluster knows where.
    pub fn is_known(&self, name: &str) -> bool {
        self.names.get(name).is_some_and(|data| data.is_known)
    }
}

// === The rules ===

impl Truth {
    /// A container has started. Returns whether it is the first on data that was there before the cluster.
    pub fn started(&mut self, node: NodeId, docker: &Docker, container: &TaskContainer) -> Result<bool, String> {
        let (task, service) = (container.shown.task, &container.shown.service);
        let mut was_planted = false;
        // A host path that is only read is configuration, which every node may have.
        for mounted in container.mounts.iter().filter(|mounted| mounted.writes || !is_path(&mounted.name)) {
            let (name, copy) = (&mounted.name, docker.copies[&mounted.name].id);
            let data = self.of(name);
            if let Some(other) = data.undeclared_writer(name, docker, container).filter(|_| mounted.writes) {
                return Err(format!(
                    "undeclared_writer: {task} of {service} writes to {name} on {node} beside {other}"
                ));
            }
            if data.given_up.get(&node).is_some_and(|next| task < *next) {
                continue;
            }
            let is_home = data.homes.get(&node).is_some_and(|home| home.is_none_or(|id| id == copy));
            if !data.homes.is_empty() && (!is_home || data.homes.len() > 1) {
                let homes = &data.homes;
                return Err(format!(
                    "empty_start: {task} of {service} starts on copy {copy} of {name} on {node}; the data is {homes:?}"
                ));
            }
            if docker.copies[name].has_data {
                was_planted |= std::mem::take(&mut data.is_planted) && is_home;
                data.homes = [(node, Some(copy))].into();
            }
        }
        Ok(was_planted)
    }

    /// An agent has deleted a volume.
    pub fn deleted(&mut self, state: &State, node: NodeId, name: &str, copy: &DataCopy) -> Result<(), String> {
        let data = self.of(name);
        let Some(is_forced) = data.removals.remove(&node) else {
            return Err(format!("named_deleted: {name} is deleted from {node}, and nobody has asked for that"));
        };
        if data.homes.get(&node).is_none_or(|home| home.is_some_and(|id| id != copy.id)) {
            return Ok(());
        }
        data.homes.remove(&node);
        match mounts::named(state).iter().find(|(_, mounted)| mounted.name == name && !is_forced) {
            Some((service, _)) => {
                Err(format!("named_deleted: {name} is deleted from {node}; {} names it", service.key))
            }
            None => Ok(()),
        }
    }

    /// A prune has deleted a volume of a node that has the newest assignments.
    pub fn pruned(&mut self, node: NodeId, name: &str, copy: &DataCopy) -> Result<(), String> {
        let data = self.of(name);
        match data.is_known && data.homes.get(&node) == Some(&Some(copy.id)) {
            true => Err(format!("named_deleted: a prune deletes {name} from {node}, and a file names it")),
            false => Ok(()),
        }
    }
}

impl Data {
    fn undeclared_writer(&self, name: &str, docker: &Docker, new: &TaskContainer) -> Option<String> {
        let mut foreign = docker.foreign.iter().filter(|(_, c)| c.running && c.writes && c.data == name);
        if let Some((container, _)) = foreign.find(|(container, _)| !self.allowed_writers.contains(*container)) {
            return Some(format!("the foreign container {container}"));
        }
        let new = &new.shown;
        let others = docker.containers.values().filter(|c| c.is_running() && c.writes(name) && c.shown.id != new.id);
        let undeclared = others.map(|other| &other.shown).find(|other| {
            let overlaps_until = self.overlapping.get(&new.service).filter(|_| new.service == other.service);
            if overlaps_until.is_some_and(|next| new.task.max(other.task) < *next) {
                return false;
            }
            let until = self.writers.get(&(new.service.clone(), other.service.clone()));
            let is_declared = until.is_some_and(|next| new.task.min(other.task) < *next);
            // Replicas that share a host path may overlap during an update, as the file has several writers anyway.
            let is_same_slot = !is_path(name) && new.service == other.service && new.slot == other.slot;
            if new.service.project == other.service.project { is_same_slot || !is_declared } else { !self.is_shared }
        });
        undeclared.map(|other| format!("{} of {}", other.task, other.service))
    }
}
