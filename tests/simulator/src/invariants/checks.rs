//! A health check's failures count at the pace of its `interval` and outside the start period: so many in a row as `retries`
//! says make a container unhealthy, fewer do not. An unhealthy one is ended, unless its service is not to be restarted; one that
//! was never healthy not within the time for its start, and not at all if it writes to a volume.

use agent::engine::TaskMemory;
use agent::engine::health::{Effective, effective};
use proto::assignment::Assignment;
use proto::id::TaskId;
use proto::spec::{HealthCheck, RestartPolicy};
use proto::task_state::{Health, Phase};
use std::collections::BTreeMap;

use super::Promise;
use crate::sim::World;
use crate::sim::event::Fact;

#[derive(Debug, Default)]
pub(super) struct Checks {
    /// By agent and task.
    counted: BTreeMap<(usize, TaskId), Counted>,
    /// Since when an unhealthy container that may be ended runs on, by agent, task, process of the agent and incarnation.
    unhealthy: BTreeMap<(usize, TaskId, u64, u32), u64>,
}

/// What was counted of one start, as one process of its agent saw it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Counted {
    process: u64,
    incarnation: u32,
    failures: u32,
    ever_passed: bool,
    /// How old its process was when the last check ended that passed or counted, in milliseconds.
    last_ms: u64,
}

/// Time for an agent to have an unhealthy container ended, in milliseconds: its grace, and an engine that hesitates.
const ENDED_WITHIN_MS: u64 = 60_000;
/// A check that comes so much later than its interval, in milliseconds, is surely due.
const SURELY_DUE_MS: u64 = 20;

impl Promise for Checks {
    fn name(&self) -> &'static str {
        "checks"
    }

    fn hold(&mut self, world: &World, fact: &Fact) -> Result<(), String> {
        if matches!(fact, Fact::Lapsed) {
            return self.lapsed(world);
        }
        let Fact::Sampled { agent, task, incarnation, passed, counts, begun_ms } = fact else { return Ok(()) };
        let body = &world.agents[*agent];
        let assignment = body.accepted.as_ref().and_then(|set| set.tasks.get(task));
        let (Some(assignment), Some(memory)) = (assignment, body.memory.task(*task)) else { return Ok(()) };
        let Effective::Check(check) = effective(&assignment.health, memory.image_check.as_ref()) else { return Ok(()) };
        let runs = memory.status.phase == Phase::Running && !memory.status.has_lost_process();
        if memory.status.incarnation != *incarnation || !runs {
            return Ok(());
        }
        let age_ms = memory.started.map_or(0, |at| body.now(world.now).since_ms(at));
        let key = (*agent, *task);
        let same = self.counted.get(&key).filter(|c| (c.process, c.incarnation) == (body.process, *incarnation));
        let Some(before) = same.copied() else {
            // What an earlier process of the agent counted is in its memory, or lost.
            let first = Counted {
                process: body.process,
                incarnation: *incarnation,
                failures: memory.history.failures,
                ever_passed: memory.history.ever_passed,
                last_ms: *begun_ms,
            };
            self.counted.insert(key, first);
            return Ok(());
        };
        if !passed {
            is_at_its_pace(check, before, *begun_ms, *counts).map_err(|why| format!("{task}: {why}"))?;
        }
        let after = Counted {
            failures: if *passed { 0 } else { before.failures + u32::from(*counts) },
            ever_passed: before.ever_passed || *passed,
            last_ms: if *passed || *counts { age_ms } else { before.last_ms },
            ..before
        };
        self.counted.insert(key, after);
        if memory.unhealthy_stop_reason.is_some() && !after.ever_passed && !may_end(assignment, memory, check, age_ms) {
            return Err(format!("{task} is ended {age_ms} ms after its start, and was never healthy"));
        }
        let is_unhealthy = memory.history.health == Health::Unhealthy;
        let must = after.failures >= check.retries.max(1);
        if is_unhealthy == must {
            return Ok(());
        }
        let Counted { failures, .. } = after;
        Err(format!("after {failures} failures of {} {task} is {}", check.retries, memory.history.health.as_str()))
    }
}

fn is_at_its_pace(check: &HealthCheck, before: Counted, begun_ms: u64, counts: bool) -> Result<(), String> {
    let due_ms = before.last_ms + check.interval_ms;
    let is_forgiven = !before.ever_passed && begun_ms < check.start_period_ms;
    // The first check that was seen began a moment after its pace did.
    let is_early = begun_ms + SURELY_DUE_MS < due_ms;
    if counts && (is_early || is_forgiven) {
        return Err(format!("a failure at {begun_ms} ms counts, and the next that does is due at {due_ms} ms"));
    }
    // One that was thought to have died is checked anew, and its pace with it.
    if !counts && !is_forgiven && begun_ms > due_ms + check.interval_ms + SURELY_DUE_MS {
        return Err(format!("a failure at {begun_ms} ms does not count, and one was due at {due_ms} ms"));
    }
    Ok(())
}

/// May one that was never healthy be ended at this age?
fn may_end(assignment: &Assignment, task: &TaskMemory, check: &HealthCheck, age_ms: u64) -> bool {
    let writes = assignment.container.written().is_some() || !task.status.volumes.is_empty();
    !writes && age_ms >= assignment.ready_within_ms + check.start_period_ms
}

impl Checks {
    fn lapsed(&mut self, world: &World) -> Result<(), String> {
        let mut still = BTreeMap::new();
        for (agent, body) in world.agents.iter().enumerate().filter(|(_, body)| body.alive) {
            let away = world.hosts[agent].away_until > world.now || body.suspended_until > world.now;
            let Some(set) = body.accepted.as_ref().filter(|_| !away) else { continue };
            for (id, task) in &body.memory.tasks {
                let Some(assignment) = set.tasks.get(id).filter(|a| a.restart != RestartPolicy::No) else { continue };
                let age_ms = task.started.map_or(0, |at| body.now(world.now).since_ms(at));
                let runs = task.status.phase == Phase::Running && task.status.health == Health::Unhealthy;
                if runs && task.busy.is_none() && is_to_end(assignment, task, age_ms) {
                    let key = (agent, *id, body.process, task.status.incarnation);
                    let since = self.unhealthy.get(&key).copied().unwrap_or(world.now);
                    still.insert(key, since);
                }
            }
        }
        self.unhealthy = still;
        match self.unhealthy.iter().find(|(_, since)| world.now - **since > ENDED_WITHIN_MS) {
            Some(((agent, task, ..), since)) => {
                Err(format!("agent {agent} lets {task} run unhealthy since {since} ms"))
            }
            None => Ok(()),
        }
    }
}

fn is_to_end(assignment: &Assignment, task: &TaskMemory, age_ms: u64) -> bool {
    let Effective::Check(check) = effective(&assignment.health, task.image_check.as_ref()) else { return false };
    task.history.ever_passed || may_end(assignment, task, check, age_ms)
}
