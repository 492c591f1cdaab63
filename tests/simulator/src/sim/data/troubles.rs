//! What happens on hosts without the cluster's doing: old data, lost nodes, prunes, deletions and foreign containers.

use proto::inventory::is_path;

use super::docker::{DataCopy, ForeignContainer};
use super::edits::one;
use super::host::{Condition, Host};
use super::trouble::Trouble;
use super::{DataWorld, FOREIGN_CONTAINERS};

impl DataWorld {
    /// Puts data on hosts before the cluster exists. Some names are on several hosts, and some copies are empty.
    pub(super) fn plant(&mut self) {
        for _ in 0..self.rng.range(0, 5) {
            let (name, host) = (self.some_name(), self.some_host());
            let (has_data, labelled) = (self.rng.chance(800), !is_path(&name) && self.rng.chance(600));
            let copy =
                self.hosts[host].docker.ensure(&name, DataCopy { has_data, labelled, ..DataCopy::default() }).clone();
            let node = self.hosts[host].id;
            self.say(format_args!("{node} has {name}: {copy:?}"));
            if copy.has_data {
                self.truth.plant(&name, node, copy.id);
            }
        }
    }

    /// Loses a node, or brings one back.
    pub(super) fn change_node(&mut self) {
        let lost = self.hosts.iter().position(|host| host.condition != Condition::Connected);
        let (at, condition) = match lost.filter(|_| self.rng.chance(750)) {
            Some(at) => (at, Condition::Connected),
            None => (self.some_host(), one(&mut self.rng, &[Condition::CutOff, Condition::PoweredOff])),
        };
        let (wall, host) = (self.wall(), &mut self.hosts[at]);
        host.condition = condition;
        if condition == Condition::PoweredOff {
            host.docker.stop_all(wall);
            host.inventory = None;
        }
        let node = host.id;
        self.say(format_args!("{node} is {condition:?}"));
    }

    /// `docker volume prune --all`.
    pub(super) fn prune(&mut self) -> Result<(), String> {
        let at = self.some_host();
        if self.hosts[at].condition == Condition::PoweredOff {
            return Ok(());
        }
        let is_informed = self.hosts[at].condition == Condition::Connected && !self.misses_container(at);
        if is_informed {
            self.send_assignments(at);
        }
        let (node, docker) = (self.hosts[at].id, &self.hosts[at].docker);
        for name in
            Vec::from_iter(docker.copies.keys().filter(|name| !is_path(name) && !docker.is_mounted(name)).cloned())
        {
            if self.hosts[at].docker.held.contains(&name) {
                self.seen.count(Trouble::PruneSpared);
            } else if let Some(copy) = self.hosts[at].docker.destroy(&name) {
                self.say(format_args!("a prune deletes {name} from {node}"));
                self.seen.count(Trouble::Pruned);
                self.check_prune(node, &name)?;
                if is_informed {
                    self.truth.pruned(node, &name, &copy)?;
                }
            }
        }
        Ok(())
    }

    /// Whether somebody has removed a task's container, and the servers still count on it to protect its volumes.
    fn misses_container(&self, at: usize) -> bool {
        let Host { id, docker, .. } = &self.hosts[at];
        self.state.tasks_on(*id).filter(|task| task.is_wanted()).any(|task| {
            let is_created = task.has_container();
            is_created && docker.containers.values().all(|container| container.shown.task != task.id)
        })
    }

    /// Somebody deletes a volume or a directory. Sometimes `docker run -v` then creates the volume again, without labels.
    pub(super) fn lose_data(&mut self) {
        let at = self.some_host();
        let (node, docker) = (self.hosts[at].id, &mut self.hosts[at].docker);
        let Some(name) = self.rng.pick(&Vec::from_iter(docker.copies.keys().cloned())).cloned() else { return };
        // Only the labels tell a volume from a later one of the same name.
        let is_recreated = docker.destroy(&name).is_some_and(|copy| copy.labelled) && self.rng.chance(300);
        if is_recreated {
            docker.ensure(&name, DataCopy::default());
        }
        self.seen.count(Trouble::DataLost);
        self.say(format_args!("somebody deletes {name} from {node}; it is created again: {is_recreated}"));
    }

    /// Starts, stops or removes a foreign container. One that starts on a host without the data creates a twin there.
    pub(super) fn change_foreign_container(&mut self) {
        let (at, container) = (self.some_host(), one(&mut self.rng, &FOREIGN_CONTAINERS));
        let (node, twin) = (self.hosts[at].id, self.some_name());
        let has_record = self.state.records_of(&twin).any(|record| record.key.node == node);
        let docker = &mut self.hosts[at].docker;
        if let Some(mut present) = docker.foreign.remove(container) {
            if std::mem::take(&mut present.running) && self.rng.chance(400) {
                docker.foreign.insert(container.to_owned(), present);
            }
            return self.say(format_args!("{container} on {node} stops"));
        }
        let is_twin = self.truth.is_known(&twin) && !has_record && !docker.copies.contains_key(&twin);
        let existing = self.rng.pick(&Vec::from_iter(docker.copies.keys().cloned())).cloned();
        let Some(data) = is_twin.then_some(twin).or(existing) else { return };
        let writes = self.rng.chance(800);
        docker.ensure(&data, DataCopy { has_data: writes, ..DataCopy::default() });
        docker.foreign.insert(container.to_owned(), ForeignContainer { data: data.clone(), running: true, writes });
        if writes {
            self.seen.count(if is_twin { Trouble::ForeignTwin } else { Trouble::ForeignWriter });
        }
        self.say(format_args!("{container} on {node} starts on {data}; it writes: {writes}"));
    }
}
