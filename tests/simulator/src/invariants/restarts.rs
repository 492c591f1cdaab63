//! Restarts are told as they were: never more of a task than processes of it began after the first, and no fewer either,
//! unless its agent lost its memory, or was killed before it wrote down more than one start.

use orchestrator::engine::Command;
use orchestrator::engine::model::Task;
use proto::id::TaskId;
use proto::revision::Wall;
use proto::task_state::Phase;
use std::collections::BTreeMap;

use super::Promise;
use crate::sim::World;
use crate::sim::event::Fact;

#[derive(Debug, Default)]
pub(super) struct Restarts {
    starts: BTreeMap<TaskId, Starts>,
}

/// What really began of a task.
#[derive(Debug)]
struct Starts {
    host: usize,
    count: u32,
    /// The newest process: its container, and when it began by its host's clock.
    newest: (String, Option<Wall>),
    /// Its agent's process when the first began, and from where on that one counted.
    first_seen_by: (u64, u32),
    /// One began before the one before it was on its agent's disk.
    is_hurried: bool,
    /// One was in a container that was taken away, perhaps before anybody had looked.
    is_replaced: bool,
}

impl Promise for Restarts {
    fn name(&self) -> &'static str {
        "restarts"
    }

    fn hold(&mut self, world: &World, fact: &Fact) -> Result<(), String> {
        match fact {
            Fact::Started { host, task, container } => self.began(world, *host, *task, container),
            Fact::Committed { stamped, after, .. } => {
                let Command::ReportStatuses { reports, .. } = &stamped.command else { return Ok(()) };
                return reports.iter().filter_map(|(id, _)| after.task(*id)).try_for_each(|task| self.never_more(task));
            }
            Fact::Lapsed => return self.starts.iter().try_for_each(|(id, starts)| starts.no_fewer(world, *id)),
            _ => {}
        }
        Ok(())
    }
}

impl Restarts {
    fn began(&mut self, world: &World, host: usize, task: TaskId, container: &str) {
        let agent = &world.agents[host];
        let real = world.hosts[host].containers.get(container);
        let newest = (container.to_owned(), real.and_then(|c| c.shown.state.started_at()));
        let Some(known) = self.starts.get_mut(&task) else {
            let first_seen_by = (agent.process, agent.memory.floor);
            let first = Starts { host, count: 1, newest, first_seen_by, is_hurried: false, is_replaced: false };
            self.starts.insert(task, first);
            return;
        };
        let on_disk = agent.disk.memory.as_ref().and_then(|memory| memory.task(task));
        let is_written = on_disk.is_some_and(|t| known.newest.1.is_some_and(|at| t.counted.contains(&at)));
        known.count += 1;
        known.is_hurried |= !is_written;
        known.is_replaced |= known.newest.0 != newest.0;
        known.newest = newest;
    }

    fn never_more(&self, task: &Task) -> Result<(), String> {
        let count = self.starts.get(&task.id).map_or(0, |starts| starts.count);
        match task.status.restarts {
            Some(told) if told > count.saturating_sub(1) => {
                Err(format!("{} was started {count} times, and {told} restarts are told", task.id))
            }
            _ => Ok(()),
        }
    }
}

impl Starts {
    /// Once its agent has seen the newest process.
    fn no_fewer(&self, world: &World, id: TaskId) -> Result<(), String> {
        let agent = &world.agents[self.host];
        let Some(status) = agent.memory.task(id).map(|t| &t.status) else { return Ok(()) };
        let is_seen = status.phase == Phase::Running && status.started_at == self.newest.1;
        let (process, floor) = self.first_seen_by;
        let is_lost = floor != agent.memory.floor || self.is_hurried && process != agent.process || self.is_replaced;
        if !is_seen || is_lost || agent.reverts > 0 {
            return Ok(());
        }
        let known = world.state.task(id).filter(|t| t.status.sequence == status.sequence);
        let told = known.and_then(|t| t.status.restarts);
        if status.restarts == Some(self.count - 1) && told.is_none_or(|told| told == self.count - 1) {
            return Ok(());
        }
        Err(format!("{id} was started {} times; its agent counts {:?}, told are {told:?}", self.count, status.restarts))
    }
}
