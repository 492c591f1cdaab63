//! A task's stop is confirmed only when the containers in which it ran are removed, and no process is started for it later.

use orchestrator::engine::Command;
use proto::assignment::Desired;
use proto::id::TaskId;
use proto::task_state::Phase;
use std::collections::BTreeSet;

use super::Promise;
use crate::sim::World;
use crate::sim::event::Fact;

#[derive(Debug, Default)]
pub(super) struct Stopped {
    confirmed: BTreeSet<TaskId>,
}

impl Promise for Stopped {
    fn name(&self) -> &'static str {
        "stopped"
    }

    fn hold(&mut self, world: &World, fact: &Fact) -> Result<(), String> {
        match fact {
            Fact::Committed { before, stamped, .. } => {
                if let Command::ReportStatuses { node, reports } = &stamped.command {
                    for (id, _) in reports.iter().filter(|(_, s)| s.phase == Phase::Stopped) {
                        let asked = before.task(*id).is_some_and(|t| t.node == *node && t.desired == Desired::Stop);
                        if asked {
                            none_is_left(world, *id)?;
                            self.confirmed.insert(*id);
                        }
                    }
                }
                Ok(())
            }
            // A reverted host cannot know better until a server answers.
            Fact::Started { host, .. } if world.agents[*host].reverts > 0 => Ok(()),
            Fact::Started { task, container, .. } if self.confirmed.contains(task) => {
                Err(format!("{container} of {task} runs although its stop was confirmed"))
            }
            _ => Ok(()),
        }
    }
}

/// A container that has never run may be left: its creation can end after the agent that asked for it.
fn none_is_left(world: &World, task: TaskId) -> Result<(), String> {
    let mut containers = world.hosts.iter().flat_map(|docker| docker.containers.values());
    match containers.find(|container| container.shown.task == task && container.runs > 0) {
        Some(left) => Err(format!("the stop of {task} is confirmed, and its container {} is left", left.shown.id)),
        None => Ok(()),
    }
}
