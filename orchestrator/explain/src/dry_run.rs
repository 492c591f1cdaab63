//! Dry run: applies a command to a copy of State, then reconciles repeatedly with simulated agents.
//!
//! The first step is exactly what the leader would do next. Later steps assume that every pull, start, health check
//! and canary step succeeds, and that no node goes up or down. Pure. Called by `api`.

use proto_model::assignment::Desired;
use proto_model::id::{NodeId, ProjectName, ServiceKey, TaskId};
use proto_model::inventory::Inventory;
use proto_model::revision::{Time, Wall};
use proto_model::spec::HealthSpec;
use proto_model::states::ServiceState;
use proto_model::task_state::{Health, Phase, TaskStatus};
use std::collections::BTreeMap;

use orchestrator_engine::adoption::{AdoptedService, compare};
use orchestrator_engine::apply::apply;
use orchestrator_engine::command::{Command, Stamped, Steer};
use orchestrator_engine::liveness::lease::Leases;
use orchestrator_engine::model::node::CLOSED_GRACE_MS;
use orchestrator_engine::model::{Asker, RecoveryStep, Service, Task};
use orchestrator_engine::outcome::{Outcome, Rejection};
use orchestrator_engine::placement::location::is_open;
use orchestrator_engine::plan::{Change, Plan, Planned, Unplaced};
use orchestrator_engine::reason::Reason;
use orchestrator_engine::reconcile::{next_deadline, reconcile};
use orchestrator_engine::state::State;

/// Limits on simulated plans, and on consecutive clock advances that change nothing.
pub const PLANS_MAX: usize = 400;
pub const IDLE_WAITS_MAX: u32 = 40;
/// Limit on tasks examined across all rounds; bounds the CPU time of one dry run in a large cluster.
pub const TASKS_LOOKED_AT_MAX: usize = 4_000_000;

/// The predicted effects of a command.
#[derive(Debug, Clone)]
pub struct DryRun {
    pub outcome: Outcome,
    /// State right after the command.
    pub applied: State,
    /// The resulting plans in order. The first is the immediate one and may be empty.
    pub steps: Vec<Step>,
    /// Slots that are still unschedulable at the end.
    pub unplaced: Vec<Unplaced>,
    /// State after the last step.
    pub end: State,
    /// The simulation hit a limit before it finished.
    pub is_cut: bool,
}

/// One plan, and the state it was made from.
#[derive(Debug, Clone)]
pub struct Step {
    /// The State before the plan, for looking up the objects that it names.
    pub from: State,
    pub plan: Plan,
}

/// Simulates a command on one project. `before` are commands to apply first, such as blob uploads.
pub fn simulate(
    state: &State,
    by: Option<Asker>,
    before: Vec<Command>,
    command: Command,
    project: &ProjectName,
    now: Time,
    wall: Wall,
) -> Result<DryRun, Rejection> {
    let mut foresight = StateCopy { copy: state.clone(), born_from: state.next_task(), now, wall, project, by };
    for first in before {
        foresight.command(first);
    }
    let outcome = match foresight.command(command) {
        Outcome::Rejected(rejection) => return Err(rejection),
        outcome => outcome,
    };
    let applied = foresight.copy.clone();
    foresight.by = None;
    let mut steps = Vec::new();
    let mut unplaced = Vec::new();
    let is_cut = !foresight.look_ahead(&mut steps, &mut unplaced);
    Ok(DryRun { outcome, applied, steps, unplaced, end: foresight.copy, is_cut })
}

/// A copy of State and its clock.
struct StateCopy<'a> {
    copy: State,
    /// Tasks with this id or higher were created by the simulation.
    born_from: TaskId,
    now: Time,
    wall: Wall,
    project: &'a ProjectName,
    /// Who gives the commands.
    by: Option<Asker>,
}

// === impl StateCopy ===

impl StateCopy<'_> {
    fn command(&mut self, command: Command) -> Outcome {
        let stamped = Stamped { at: self.now, wall: self.wall, request: None, by: self.by.clone(), command };
        apply(&mut self.copy, &stamped)
    }

    /// Leases that keep every node up or down as it is in State.
    fn leases(&self) -> Leases {
        let mut leases = Leases::new_term(&self.copy, self.now);
        for node in self.copy.nodes() {
            leases.connection_closed(node.info.id, self.now);
        }
        leases
    }

    /// Reconciles until nothing changes. Returns false if a limit was reached first.
    fn look_ahead(&mut self, steps: &mut Vec<Step>, unplaced: &mut Vec<Unplaced>) -> bool {
        let mut looked_at = 0;
        let mut idle = 0;
        while steps.len() < PLANS_MAX && looked_at < TASKS_LOOKED_AT_MAX {
            looked_at += self.copy.task_count() + 1;
            let leases = self.leases();
            let plan = reconcile(&self.copy, &leases, self.now);
            *unplaced = plan.unplaced.clone();
            // Always keep the first plan, even if empty, so that later steps do not look immediate.
            let is_followed = steps.is_empty() || plan.changes.iter().any(|c| concerns(&self.copy, c, self.project));
            if is_followed {
                steps.push(Step { from: self.copy.clone(), plan: plan.clone() });
            }
            let acted = !plan.is_empty() && self.accepted(plan) > 0;
            let reported = self.simulate_inventories() | self.simulate_agents();
            if acted || reported || self.promote_canary() {
                idle = 0;
                continue;
            }
            match next_deadline(&self.copy, &leases, self.now).filter(|at| *at > self.now) {
                Some(at) if idle < IDLE_WAITS_MAX && self.is_under_way() => {
                    idle += 1;
                    self.pass(at.since_ms(self.now).min(CLOSED_GRACE_MS));
                }
                _ => return true,
            }
        }
        false
    }

    fn accepted(&mut self, plan: Plan) -> u32 {
        match self.command(Command::ApplyPlan { plan }) {
            Outcome::Plan { accepted, .. } => accepted,
            _ => 0,
        }
    }

    fn pass(&mut self, ms: u64) {
        self.now = self.now.after_ms(ms);
        self.wall = Wall(self.wall.0 + ms);
        let fenced = self.copy.tasks().filter(|task| task.lease_ms.is_some() && self.copy.is_node_up(task.node));
        for node in fenced.map(|task| task.node).collect::<Vec<_>>() {
            self.command(Command::RenewLeases { node });
        }
    }

    /// Returns false if no canary of the project waits for a verdict.
    fn promote_canary(&mut self) -> bool {
        let Some(service) = self.copy.services_of(self.project).find(|service| service.open_canary().is_some()) else {
            return false;
        };
        let command = Command::SteerRollout { service: service.key.clone(), how: Steer::Promote { full: true } };
        matches!(self.command(command), Outcome::Done { changed: true, .. })
    }

    /// Whether any service of the project is still changing, so that advancing the clock may help.
    fn is_under_way(&self) -> bool {
        let is_moving = |s: &Service| self.copy.tasks_of(&s.key).any(|task| task.move_to.is_some());
        let word = |s: &Service| crate::service(&self.copy, s).state;
        self.copy.services_of(self.project).any(|s| {
            is_moving(s)
                || matches!(
                    word(s),
                    ServiceState::Updating
                        | ServiceState::RollingBack
                        | ServiceState::Starting
                        | ServiceState::Deleting
                )
        })
    }

    /// Simulates nodes answering that they have no more of the project's data than they have reported already.
    fn simulate_inventories(&mut self) -> bool {
        let mut answers: BTreeMap<NodeId, Inventory> = BTreeMap::new();
        let needs = self.copy.services_of(self.project).flat_map(|service| self.copy.needs(service));
        for need in needs.filter(|need| self.copy.has_inventories() && is_open(&self.copy, self.project, need)) {
            for node in self.copy.unanswered(&need.name).map(|node| node.info.id) {
                let last = || self.copy.inventory(node).map(|last| (**last).clone()).unwrap_or_default();
                answers.entry(node).or_insert_with(last).asked.insert(need.name.clone());
            }
        }
        let has_answers = !answers.is_empty();
        for (node, inventory) in answers {
            self.command(Command::ReportInventory { node, inventory: Box::new(inventory) });
        }
        has_answers
    }

    /// Simulates agents reporting success for their tasks. Returns false if no status changed.
    fn simulate_agents(&mut self) -> bool {
        let mut reports: BTreeMap<NodeId, Vec<(TaskId, TaskStatus)>> = BTreeMap::new();
        for service in self.copy.services() {
            // The project may be waiting for the capacity of another project's stopping task.
            let matters = |task: &Task| service.key.project == *self.project || task.desired == Desired::Stop;
            for task in self.copy.tasks_of(&service.key).filter(|task| matters(task)) {
                let is_on_live_node = self.copy.node(task.node).is_some_and(|n| n.is_up());
                if let Some(status) = self.simulated_status(service, task).filter(|_| is_on_live_node) {
                    reports.entry(task.node).or_default().push((task.id, status));
                }
            }
        }
        let mut changed = false;
        for (node, reports) in reports {
            let outcome = self.command(Command::ReportStatuses { node, reports });
            changed |= matches!(outcome, Outcome::Done { changed: true, .. });
        }
        changed
    }

    /// The task's next status if all goes well; `None` if it would not change.
    fn simulated_status(&self, service: &Service, task: &Task) -> Option<TaskStatus> {
        let known = &task.status;
        let next = |phase| TaskStatus {
            incarnation: known.incarnation.max(1),
            sequence: known.sequence.saturating_add(1),
            phase,
            started_at: known.started_at,
            ..TaskStatus::default()
        };
        match task.desired {
            Desired::Stop => Some(next(Phase::Stopped)),
            Desired::Prepare if known.phase < Phase::Prepared => Some(next(Phase::Prepared)),
            Desired::Prepare => None,
            Desired::Run => self.ran(service, task, next),
        }
    }

    fn ran(&self, service: &Service, task: &Task, next: impl Fn(Phase) -> TaskStatus) -> Option<TaskStatus> {
        let known = &task.status;
        let is_on_its_way = matches!(
            (known.phase, known.health),
            (Phase::Pending | Phase::Preparing | Phase::Prepared | Phase::Starting, _)
                | (Phase::Running, Health::Starting)
        );
        // Only starting tasks become healthy. A failing task is assumed to keep failing until its spec changes.
        if is_on_its_way {
            let health = if task.health == HealthSpec::Disabled { Health::None } else { Health::Healthy };
            return Some(TaskStatus { health, started_at: Some(self.wall), ..next(Phase::Running) });
        }
        let ends = known.phase == Phase::Running && task.id >= self.born_from && self.is_to_complete(service);
        ends.then(|| TaskStatus { exit_code: Some(0), finished_at: Some(self.wall), ..next(Phase::Exited) })
    }

    /// Whether to simulate a successful exit: another service waits for this one to complete.
    fn is_to_complete(&self, service: &Service) -> bool {
        let waits = |s: &Service| s.awaits_completion_of(&service.key.service);
        !service.spec.restart.never_completes() && self.copy.services_of(self.project).any(|s| waits(s))
    }
}

/// Whether the change is in the project, or frees capacity for it.
pub fn concerns(state: &State, planned: &Planned, project: &ProjectName) -> bool {
    matches!(&planned.reason, Reason::Preempted { by } if by.project == *project)
        || project_of(state, &planned.change).is_some_and(|own| own == *project)
}

/// The project a change is about; `None` when it is about a node or about content.
pub fn project_of(state: &State, change: &Change) -> Option<ProjectName> {
    let of = |service: &ServiceKey| Some(service.project.clone());
    match change {
        Change::CreateTask { service, .. }
        | Change::PrepareTask { service, .. }
        | Change::FailSlot { service, .. }
        | Change::HoldSlot { service, .. }
        | Change::RollBack { service }
        | Change::PauseRollout { service }
        | Change::FailRollout { service }
        | Change::FinishRollout { service }
        | Change::LatchGate { service, .. }
        | Change::ForgetService { service } => of(service),
        Change::FenceTask { task }
        | Change::CancelMove { task }
        | Change::StopTask { task, .. }
        | Change::RunTask { task } => of(&state.task(*task)?.service),
        Change::ForgetProject { project } => Some(project.clone()),
        Change::RemoveVolume { volume } | Change::UnlockVolume { volume } | Change::ForgetVolume { volume } => {
            Some(volume.project.clone())
        }
        Change::SetBrake { .. }
        | Change::PurgeVolume { .. }
        | Change::Refill { .. }
        | Change::MarkDown { .. }
        | Change::MarkUp { .. }
        | Change::ForgetBlob { .. }
        | Change::DecideOrphan { .. } => None,
    }
}

/// Describes a change for users, with hostnames and slot names.
pub fn in_words(state: &State, change: &Change) -> String {
    let host = |node: NodeId| state.node(node).map_or_else(|| node.to_string(), |n| n.info.hostname.clone());
    match change {
        Change::StopTask { task, .. } | Change::RunTask { task } => match state.task(*task) {
            Some(t) => {
                let name = format!("{}.{} ({task}) on {}", t.service, t.slot, host(t.node));
                change.to_string().replace(&task.to_string(), &name)
            }
            None => change.to_string(),
        },
        other => state
            .nodes()
            .fold(other.to_string(), |text, node| text.replace(&node.info.id.to_string(), &node.info.hostname)),
    }
}

/// Applies a command to a copy of State, to find out whether it is refused.
pub fn outcome(state: &State, command: Command, now: Time, wall: Wall) -> Result<(), Rejection> {
    let stamped = Stamped { at: now, wall, request: None, by: None, command };
    match apply(&mut state.clone(), &stamped) {
        Outcome::Rejected(rejection) => Err(rejection),
        _ => Ok(()),
    }
}

/// Runs an adoption on a copy of State, and returns the services as it would leave them.
pub fn adoption(state: &State) -> Vec<AdoptedService> {
    let (mut after, command) = (state.clone(), Command::Recover { step: RecoveryStep::Adopt { force: true } });
    apply(&mut after, &Stamped { at: state.clock(), wall: state.wall(), request: None, by: None, command });
    compare(state, &after)
}
