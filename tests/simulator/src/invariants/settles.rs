//! Plans do not oscillate: applied again and again without news from agents, they come to rest, and a plan that was
//! applied is not made again.

use orchestrator::engine::model::Service;
use orchestrator::engine::plan::Change;
use orchestrator::engine::{Command, Outcome, Plan, Stamped, State, apply, reconcile};

use super::Promise;
use crate::sim::World;
use crate::sim::event::Fact;

/// Plans in a row after which it is not at rest: gates open one after the other along `depends_on`.
const PLANS_MAX: usize = 12;

#[derive(Debug)]
pub(super) struct Settles;

impl Promise for Settles {
    fn name(&self) -> &'static str {
        "settles"
    }

    fn hold(&mut self, world: &World, fact: &Fact) -> Result<(), String> {
        let Fact::Reconciled { plan, now } = fact else { return Ok(()) };
        if plan.is_empty() {
            return Ok(());
        }
        let mut state = world.state.clone();
        let mut plan = plan.clone();
        for _ in 0..PLANS_MAX {
            let command = Command::ApplyPlan { plan: plan.clone() };
            let stamped = Stamped { at: *now, wall: state.wall(), request: None, by: None, command };
            let outcome = apply(&mut state, &stamped);
            if let Outcome::Plan { rejected, .. } = &outcome
                && let Some((index, why)) = rejected.iter().find(|(at, _)| !is_overtaken(&state, &plan, *at as usize))
            {
                let change = &plan.changes[*index as usize].change;
                return Err(format!("a plan made from this very State is rejected: {change}: {why}"));
            }
            plan = reconcile(&state, world.leader.leases(), *now);
            if plan.is_empty() {
                return Ok(());
            }
        }
        Err(format!("after {PLANS_MAX} plans there is still something to do:\n{plan}"))
    }
}

/// Whether the change places a task with data, after the same plan has changed what is known of that data: a node has
/// come back, or a service that shares the data has gained or lost a task. `apply` looks again and may reject the
/// change, and the next plan places the task.
pub(super) fn is_overtaken(state: &State, plan: &Plan, index: usize) -> bool {
    let placed = |change: &Change| match change {
        Change::CreateTask { service, .. } | Change::PrepareTask { service, .. } => state.service(service).cloned(),
        _ => None,
    };
    let Some(service) = placed(&plan.changes[index].change) else { return false };
    let needs = state.needs(&service);
    let shares = |other: &Service| {
        other.key != service.key && state.needs(other).iter().any(|its| needs.iter().any(|own| own.name == its.name))
    };
    plan.changes[..index].iter().any(|earlier| match &earlier.change {
        Change::MarkUp { .. } => !needs.is_empty(),
        Change::StopTask { task, .. } => {
            state.task(*task).and_then(|t| state.service(&t.service)).is_some_and(|s| shares(s))
        }
        change => placed(change).is_some_and(|other| shares(&other)),
    })
}
