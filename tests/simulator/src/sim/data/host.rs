//! A host and its agent. The decisions are the production engine's; this file restates the worker and `data_watch`.

use agent::engine::health::{ImageCheck, Sample};
use agent::engine::{
    Action, Memory, Observed, Outcome, Removal, Step, StepFailure, data, diff, next_deadline, orphans,
};
use proto::assignment::{Assignment, AssignmentSet};
use proto::id::{NodeId, TaskId};
use proto::inventory::Inventory;
use proto::node::NodeConditions;
use proto::revision::{Time, Wall};
use proto::task_state::TaskStatus;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::docker::{DataCopy, Docker};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    Connected,
    /// It keeps running by its last assignments.
    CutOff,
    PoweredOff,
}

/// What an action did that matters for data.
#[derive(Debug)]
pub enum Effect {
    /// The container with this id was started.
    Started(String),
    /// The agent's last check has refused a step, with this message.
    Blocked(String),
    Deleted {
        name: String,
        copy: DataCopy,
        /// The volume that has got its content.
        kept_as: Option<String>,
    },
    DeletionRefused,
}

#[derive(Debug)]
pub struct Host {
    pub id: NodeId,
    pub condition: Condition,
    pub docker: Docker,
    pub set: Option<Arc<AssignmentSet>>,
    /// The statuses that are not sent yet.
    pub statuses: BTreeMap<TaskId, TaskStatus>,
    /// The last scan, if it is not sent yet.
    pub inventory: Option<Inventory>,
    observed: Observed,
    memory: Memory,
}

impl Host {
    pub fn new(id: NodeId) -> Host {
        Host {
            id,
            condition: Condition::Connected,
            docker: Docker::default(),
            set: None,
            statuses: BTreeMap::new(),
            inventory: None,
            observed: Observed::default(),
            memory: Memory::default(),
        }
    }

    /// Holders follow a new set at once, because creating one is faster than stopping and removing a container.
    pub fn accept(&mut self, set: AssignmentSet) {
        self.docker.hold(&set.hold_volumes);
        self.set = Some(Arc::new(set));
    }

    pub fn scan(&mut self) {
        if let Some(set) = &self.set {
            self.docker.hold(&set.hold_volumes);
            self.inventory = Some(self.docker.inventory(&set.asked_data));
        }
    }

    pub fn conditions(&self) -> NodeConditions {
        NodeConditions {
            strangers: self.set.as_ref().map(|set| orphans(set, &self.observed)).unwrap_or_default(),
            removed_volumes: self.memory.removed_volumes(),
            kept_volumes: self.memory.kept_volumes(),
            ..NodeConditions::default()
        }
    }

    /// Looks at Docker and returns what is to be done.
    pub fn decide(&mut self, now: Time, wall: Wall) -> Vec<Action> {
        let Some(set) = &self.set else { return Vec::new() };
        let list = self.docker.containers.values().map(|container| container.shown.clone()).collect();
        self.observed.replace_all(list, &BTreeSet::new());
        self.memory.fold(set, &self.observed, now, wall);
        diff(set, &self.observed, &self.memory, now)
    }

    pub fn next_deadline(&self, now: Time) -> Option<Time> {
        next_deadline(self.set.as_ref()?, &self.observed, &self.memory, now)
    }

    /// The health check of each running task succeeds.
    pub fn pass_checks(&mut self, now: Time) {
        let Some(set) = &self.set else { return };
        for task in set.tasks.keys() {
            let incarnation = self.memory.task(*task).map_or(0, |known| known.status.incarnation);
            self.memory.sample(
                set,
                *task,
                incarnation,
                &Sample { passed: true, counts: true, output: String::new() },
                now,
            );
        }
    }

    pub fn act(&mut self, action: Action, now: Time, wall: Wall) -> Option<Effect> {
        let set = self.set.clone()?;
        self.memory.begin(&set, &action, now);
        match action {
            Action::Report { task, status } => drop(self.statuses.insert(task, status)),
            Action::Cancel { .. } => {}
            Action::CleanUpOrphan { container, step } => {
                self.change_container(&step, wall);
                self.memory.settle_orphan(&container, true, now);
            }
            Action::Task { task, step } => {
                let (outcome, effect) = self.step(&set.tasks[&task], step, wall);
                self.memory.settle(task, outcome, now, wall);
                return effect;
            }
            Action::RemoveVolume { name } => {
                self.docker.hold(&set.hold_volumes);
                if self.docker.is_mounted(&name) || self.docker.held.contains(&name) {
                    self.memory.settle_volume(&name, Removal::Refused, now);
                    return Some(Effect::DeletionRefused);
                }
                self.memory.settle_volume(&name, Removal::Done, now);
                let copy = self.docker.copies.remove(&name)?;
                let kept_as = set.keep_removed_as.get(&name).map(|kept| kept.name.clone());
                self.docker
                    .copies
                    .extend(kept_as.clone().map(|kept_as| (kept_as, DataCopy { labelled: true, ..copy.clone() })));
                self.docker.hold(&set.hold_volumes);
                return Some(Effect::Deleted { name, copy, kept_as });
            }
        }
        None
    }

    fn step(&mut self, assignment: &Assignment, step: Step, wall: Wall) -> (Outcome, Option<Effect>) {
        let refused = |why| Outcome::Failed(StepFailure::Refused(why));
        if matches!(step, Step::Prepare { .. } | Step::Start { .. })
            && let Err(why) = self.check_data(assignment).and_then(|()| self.check_namespace(assignment))
        {
            return (refused(why.clone()), Some(Effect::Blocked(why)));
        }
        let image_check = ImageCheck::Absent;
        let outcome = match step {
            Step::Fetch => Outcome::Fetched(image_check),
            Step::ReadImage => Outcome::ImageRead(image_check),
            Step::PostStart { .. } => Outcome::PostStarted(None),
            Step::Prepare { names, .. } => match self.docker.create(&names, assignment) {
                Ok(container) => Outcome::Prepared { container, image_check, warnings: Vec::new() },
                Err(why) => refused(why),
            },
            Step::Start { container } => {
                self.docker.start(&container, wall);
                return (Outcome::Done, Some(Effect::Started(container)));
            }
            Step::Stop { .. } | Step::Remove { .. } | Step::Rename { .. } => {
                self.change_container(&step, wall);
                Outcome::Done
            }
        };
        (outcome, None)
    }

    fn check_data(&self, assignment: &Assignment) -> Result<(), String> {
        let checks = data::checks(assignment, &BTreeMap::new());
        let names = checks.iter().map(|check| check.name.clone()).collect();
        data::verify(assignment, &checks, &self.docker.inventory(&names))
    }

    fn check_namespace(&self, assignment: &Assignment) -> Result<(), String> {
        let Some(owner) = assignment.network_service() else { return Ok(()) };
        let runs = self.docker.containers.values().any(|c| c.shown.service == owner && c.is_running());
        if runs {
            Ok(())
        } else {
            Err(format!("this service uses the network of `{}`, which is not running on this node", owner.service))
        }
    }

    fn change_container(&mut self, step: &Step, wall: Wall) {
        match step {
            Step::Stop { container, .. } => self.docker.stop(container, wall),
            Step::Remove { container } => drop(self.docker.containers.remove(container)),
            Step::Rename { container, name } => {
                self.docker.containers.entry(container.clone()).and_modify(|c| c.shown.name.clone_from(name));
            }
            _ => {}
        }
    }
}
