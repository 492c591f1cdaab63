//! Deleted volumes: what must be kept of them, and operators who recover or purge one.
//!
//! # Rules
//! - `deleted_kept`: a deleted volume is set aside. Until its time is over, neither the cluster nor a prune
//!   destroys it unless an operator asks, and an operator can recover it.
//! - `deleted_expires`: in the end, nothing of it is left.

use orchestrator::engine::Command;
use orchestrator::engine::command::VolumeAction;
use orchestrator::engine::copies::recover::{self, Source};
use orchestrator::engine::model::VolumeKey;
use orchestrator::engine::model::deleted::SetAsideChange;
use proto::id::NodeId;
use std::collections::BTreeMap;

use super::DataWorld;
use super::docker::DataCopy;
use super::host::Condition;
use super::trouble::Trouble;

/// Short enough for some to expire during the troubles.
pub(super) const KEEP_MS: u64 = 40_000;

/// By its node and name: the time until which each volume that was set aside must stay.
pub(super) type Promises = BTreeMap<(NodeId, String), u64>;

impl DataWorld {
    /// An agent has removed a volume, and has kept its content under `kept_as`.
    pub(super) fn check_removal(
        &mut self,
        node: NodeId,
        name: &str,
        copy: &DataCopy,
        kept_as: Option<String>,
    ) -> Result<(), String> {
        match (self.promises.remove(&(node, name.to_owned())), kept_as) {
            (Some(until), _) if self.now < until => Err(format!("deleted_kept: {name} is purged from {node} early")),
            (Some(_), None) => {
                self.seen.count(Trouble::Purged);
                Ok(())
            }
            (_, None) => Err(format!("deleted_kept: {name} is destroyed on {node} at once")),
            (_, kept_as) => {
                self.seen.count(Trouble::VolumeDeleted);
                self.promises.extend(kept_as.map(|kept_as| ((node, kept_as), self.now + KEEP_MS)));
                self.truth.deleted(&self.state, node, name, copy)
            }
        }
    }

    pub(super) fn check_prune(&self, node: NodeId, name: &str) -> Result<(), String> {
        match self.promises.get(&(node, name.to_owned())).filter(|until| self.now < **until) {
            Some(_) => Err(format!("deleted_kept: a prune deletes {name} from {node}")),
            None => Ok(()),
        }
    }

    pub(super) fn change_deleted(&mut self) {
        let Some(deleted) = self.rng.pick(&Vec::from_iter(self.state.deleted_volumes().cloned())).cloned() else {
            return;
        };
        let (project, name, node) = (deleted.project().clone(), deleted.kept_as.clone(), deleted.node());
        if self.rng.chance(300) {
            let (volume, action) = (VolumeKey::unnamed(&project, &name, node), VolumeAction::Remove);
            if self.ask(Command::ChangeVolume { volume, action }, Some(Trouble::PurgeAsked)) {
                self.promises.insert((node, name), 0);
            }
            return;
        }
        // A recovery that replaces data is a restore, which is not part of this simulation.
        let steps = recover::steps(&self.state, &project, &name, node).unwrap_or_default();
        let sources = Vec::from_iter(steps.iter().flat_map(|step| &step.sources));
        let can_move = |Source { from, to }: &&Source| {
            let host = self.hosts.iter().find(|host| host.id == to.key.node && host.condition == Condition::Connected);
            let is_there =
                host.is_some_and(|host| host.docker.copies.contains_key(from) && !host.docker.is_mounted(from));
            let is_free = self.hosts.iter().all(|host| !host.docker.copies.contains_key(&to.docker_name));
            is_there && is_free && self.state.records_of(&to.docker_name).next().is_none()
        };
        let change = SetAsideChange::Recover { project, docker_name: name, node };
        if !sources.iter().all(can_move) || !self.ask(Command::ChangeSetAside { change }, Some(Trouble::Recovered)) {
            return;
        }
        for Source { from, to } in &sources {
            let (node, name) = (to.key.node, &to.docker_name);
            let host = self.hosts.iter_mut().find(|host| host.id == node).expect("it is connected");
            let copy = host.docker.destroy(from).expect("it is there");
            if !to.abandoned {
                self.truth.decided(&self.state, name, (node, Some(copy.id)), VolumeAction::Use);
            }
            self.truth.recovered(&to.key.project, name);
            host.docker.copies.insert(name.clone(), copy);
            host.scan();
            self.promises.remove(&(node, from.clone()));
        }
        let volumes = Vec::from_iter(sources.iter().map(|source| source.to.clone()));
        // The leader waits until the nodes have reported them.
        for node in volumes.iter().map(|volume| volume.key.node) {
            let host = self.hosts.iter_mut().find(|host| host.id == node).expect("it is connected");
            if let Some(inventory) = host.inventory.take().map(Box::new) {
                self.commit(Command::ReportInventory { node, inventory });
            }
        }
        // Otherwise the leader has died.
        if self.rng.chance(700) {
            self.ask(Command::ChangeSetAside { change: SetAsideChange::Recovered { volumes } }, None);
        }
    }

    pub(super) fn left_of_deleted(&self) -> Option<String> {
        let on_host = |(node, name): &&(NodeId, String)| {
            let is_there = self.hosts.iter().any(|host| host.id == *node && host.docker.copies.contains_key(name));
            // One that Docker has refused to purge is left to an operator.
            is_there
                && self
                    .state
                    .deleted_volume(*node, name)
                    .is_none_or(|one| one.until().is_some() || !one.is_recoverable())
        };
        self.promises.keys().find(on_host).map(|(node, name)| format!("deleted_expires: {node} still has {name}"))
    }
}
