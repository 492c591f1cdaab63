//! The commands of autoscaling, canary updates and quotas, known since version 11, under the names of their fixtures.

use orchestrator_engine::model::{CanaryStep, ErrorStep, FailedRequests, LoadStep, Quota, ScaleLimit, SettingsChange};
use orchestrator_engine::{Command, Leases, Stamped, State, Steer, apply, reconcile};
use proto::id::ServiceKey;
use proto::load::Answers;
use proto::revision::{Revision, Time, Wall};
use proto::route::Route;
use proto::spec::{CanarySpec, ContainerSpec, ProjectSpec, ScaleSpec, ServiceSpec};
use proto::task_state::{Phase, TaskStatus};

use super::sample::every_command;

/// The commands, and a State with a quota and a service that is autoscaled and in a canary update.
pub(super) fn history() -> (Vec<(&'static str, Command)>, State) {
    let (commands, mut state, now) = (commands(), State::empty(), Time(1_000));
    let run = |state: &mut State, command| {
        apply(state, &Stamped { at: now, wall: Wall(2_000), request: None, by: None, command });
    };
    let mut known = every_command().into_iter().map(|(_, command)| command);
    let [bootstrap, node] =
        [known.next(), known.find(|c| matches!(c, Command::RegisterNode { .. }))].map(Option::unwrap);
    [bootstrap, Command::RaiseVersion { to: 11 }, node, release("app:1")].into_iter().for_each(|c| run(&mut state, c));
    let plan = reconcile(&state, &Leases::new_term(&state, now), now);
    run(&mut state, Command::ApplyPlan { plan });
    let task = state.tasks().next().expect("it was placed").clone();
    let status = TaskStatus { phase: Phase::Running, incarnation: 1, sequence: 1, ..TaskStatus::default() };
    run(&mut state, Command::ReportStatuses { node: task.node, reports: vec![(task.id, status)] });
    commands.iter().take(3).for_each(|(_, command)| run(&mut state, command.clone()));
    assert!(state.services().all(|service| service.replicas() == 2 && service.open_canary().is_some()));
    (commands, state)
}

fn web() -> ServiceKey {
    "shop/web".parse().unwrap()
}

fn release(image: &str) -> Command {
    let service = ServiceSpec {
        container: ContainerSpec { image: image.to_owned(), ..ContainerSpec::default() }.into(),
        scale: Some(ScaleSpec { min: 1, max: 2, cpu_millis: Some(700), ..ScaleSpec::default() }),
        canary: Some(CanarySpec { steps: vec![0, 100], each_ms: 60_000, manual: true, reject_4xx: false }),
        ..ServiceSpec::default()
    };
    let (services, (volumes, networks, directories, copies)) = ([(web().service, service)].into(), Default::default());
    let spec = Box::new(ProjectSpec { name: web().project, services, volumes, networks, directories, copies });
    Command::PutProject { spec, expected_release: None, prune: false }
}

fn commands() -> Vec<(&'static str, Command)> {
    let baseline = Answers { total: 3, failed: 1, client_errors: 0, by_latency: vec![0, 2] };
    let canary = |step| LoadStep::Canary { round: Revision(1), step };
    let steps = [
        LoadStep::Scale { from: 1, to: 2, cause: "load".to_owned() },
        LoadStep::Limit(Some(ScaleLimit::Capacity("full".to_owned()))),
        LoadStep::Limit(Some(ScaleLimit::Max)),
        canary(CanaryStep::Begin { baseline: baseline.clone() }),
        canary(CanaryStep::Pass { result: "passed".to_owned(), baseline }),
        canary(CanaryStep::Reject { cause: "errors".to_owned() }),
    ];
    let quota = Quota { priority: -1, replicas: Some(2), cpu_millis: Some(3), memory_bytes: Some(4) };
    vec![
        ("put-scaled-project", release("app:2")),
        ("step-load", Command::StepLoad { steps: steps.map(|step| (web(), step)).into() }),
        ("set-quota", Command::ChangeSettings { project: Some(web().project), change: SettingsChange::Quota(quota) }),
        ("promote-canary", Command::SteerRollout { service: web(), how: Steer::Promote { full: true } }),
        ("abort-canary", Command::SteerRollout { service: web(), how: Steer::Abort }),
    ]
}

/// With 4xx responses, a monitor and an unreadable metric, which version 12 brought.
pub(super) fn commands_of_12() -> [(&'static str, Command); 3] {
    let mut put = release("app:3");
    let Command::PutProject { spec, .. } = &mut put else { unreachable!() };
    let service = spec.services.get_mut(&web().service).unwrap();
    service.canary.as_mut().unwrap().reject_4xx = true;
    service.routes.push(Route { monitor: Some("Path(`/up`)".to_owned()), ..Route::default() });
    let step = CanaryStep::Begin { baseline: Answers { total: 2, failed: 0, client_errors: 1, by_latency: vec![2] } };
    let step = Command::StepLoad { steps: vec![(web(), LoadStep::Canary { round: Revision(1), step })] };
    let limit = LoadStep::Limit(Some(ScaleLimit::Metric("refused".to_owned())));
    let unreadable = Command::StepLoad { steps: vec![(web(), limit)] };
    assert_eq!([put.version(), step.version(), unreadable.version()], [12; 3]);
    [("put-monitored-project-12", put), ("step-load-12", step), ("unreadable-metric-12", unreadable)]
}

/// A project whose updates overlap, which version 12 brought.
pub(super) fn overlapping_updates() -> Command {
    let mut put = release("app:3");
    let Command::PutProject { spec, .. } = &mut put else { unreachable!() };
    spec.services.get_mut(&web().service).unwrap().overlap_updates = true;
    assert_eq!(put.version(), 12);
    put
}

/// The kinds of failure that version 13 brought.
pub(super) fn broken_path() -> Command {
    let paths = vec!["/checkout".to_owned()];
    let figures = FailedRequests { paths, is_of_paths: true, has_retry_after: true, ..Default::default() };
    let step = Command::StepLoad { steps: vec![(web(), LoadStep::Errors(ErrorStep::Revise(figures)))] };
    assert_eq!(step.version(), 13);
    step
}

/// The commands about failing requests, which version 12 brought, and a State with an incident.
pub(super) fn incidents() -> (Vec<(&'static str, Command)>, State) {
    let mut put = release("app:3");
    let Command::PutProject { spec, .. } = &mut put else { unreachable!() };
    let service = spec.services.get_mut(&web().service).unwrap();
    service.update.rollback_on_errors = true;
    service.routes.push(Route { error_percent: Some(5), ..Route::default() });
    let (routes, paths) = (vec!["main".to_owned()], vec!["/orders/:id".to_owned()]);
    let figures = FailedRequests { routes, failed: 30, requests: 40, statuses: vec![500], paths, ..Default::default() };
    let steps = [
        ErrorStep::Begin { ago_ms: 2, figures: figures.clone() },
        ErrorStep::Revise(figures.clone()),
        ErrorStep::End { ago_ms: 1 },
        ErrorStep::RollBack { since: Revision(1), figures },
    ];
    let step = Command::StepLoad { steps: steps.map(|step| (web(), LoadStep::Errors(step))).into() };
    assert_eq!([put.version(), step.version()], [12; 2]);
    let (_, mut state) = history();
    for command in [Command::RaiseVersion { to: 12 }, step.clone()] {
        apply(&mut state, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command });
    }
    assert_eq!(state.alerts().incidents.len(), 1);
    (vec![("put-project-error-keys-12", put), ("step-errors-12", step)], state)
}

/// A State with an incident that began with an outage, which version 13 brought.
pub(super) fn with_outages() -> State {
    let (_, mut state) = history();
    let node = state.tasks().next().expect("it was placed").node;
    let conditions = proto::node::NodeConditions { dataplane_failed: true, ..Default::default() };
    let begin = LoadStep::Errors(ErrorStep::Begin { ago_ms: 0, figures: FailedRequests::default() });
    let steps = vec![(web(), begin)];
    for command in
        [Command::RaiseVersion { to: 13 }, Command::ReportConditions { node, conditions }, Command::StepLoad { steps }]
    {
        apply(&mut state, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command });
    }
    assert_eq!(state.alerts().open_incident(&web()).expect("it has begun").outages.len(), 1);
    state
}
