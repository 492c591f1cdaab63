//! A node's report with fingerprints, and a State in which an adoption has left doubts, under the names of their fixtures.

use orchestrator_engine::model::gateway::GatewayChange;
use orchestrator_engine::model::{RecoveryStep, SettingsChange, VariablesChange};
use orchestrator_engine::{Command, Leases, Stamped, State, adoption, apply, assignments, endpoints, reconcile};
use proto::id::{ServerId, SessionId};
use proto::revision::{Revision, Time, Wall};
use proto::route::{Middleware, Route};
use proto::spec::{ContainerSpec, ProjectSpec, ServiceSpec};
use proto::variable::StoredValue;

use super::sample::{every_command, node};

fn accept(state: &mut State, command: Command) {
    apply(state, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command });
}

fn settings(change: SettingsChange) -> Command {
    Command::ChangeSettings { project: "shop".parse().ok(), change }
}

fn define(state: &mut State, limit: u64) {
    let middlewares = [("small".to_owned(), vec![Middleware::BodyLimit(limit)])].into();
    accept(state, Command::ChangeGateway { change: GatewayChange::PutMiddlewares { middlewares, replace: true } });
    let set = [(format!("V{limit}"), StoredValue::Plain(String::new()))].into();
    let unset = (limit > 1).then(|| "V1".to_owned()).into_iter().collect();
    accept(state, settings(SettingsChange::Variables(VariablesChange { set, unset, env_file: None })));
}

fn shop() -> Command {
    let (rule, middlewares) = ("Host(`shop.test`)".to_owned(), vec![Middleware::Named("small".to_owned())]);
    let routes = vec![Route { name: "main".to_owned(), rule, port: 80, middlewares, ..Route::default() }];
    let container = ContainerSpec { image: "app:1".to_owned(), ..ContainerSpec::default() }.into();
    let services = [("web".parse().expect("a name"), ServiceSpec { container, routes, ..Default::default() })].into();
    let (name, (volumes, networks, directories, copies)) = ("shop".parse().expect("a name"), Default::default());
    let spec = Box::new(ProjectSpec { name, services, volumes, networks, directories, copies });
    Command::PutProject { spec, expected_release: None, prune: true }
}

pub(super) fn history() -> (Vec<(&'static str, Command)>, State) {
    let mut state = State::empty();
    for command in
        [every_command().remove(0).1, Command::RaiseVersion { to: 13 }, Command::RegisterNode { info: node() }]
    {
        accept(&mut state, command);
    }
    define(&mut state, 1);
    accept(&mut state, shop());
    let mut leases = Leases::default();
    leases.renew(node().id, Time(1_000));
    let plan = reconcile(&state, &leases, Time(1_000));
    accept(&mut state, Command::ApplyPlan { plan });
    let mut lost = state.clone();
    define(&mut lost, 2);

    accept(&mut state, Command::Recover { step: RecoveryStep::Restore { server: ServerId(1), new_key: false } });
    let set = assignments(&lost, node().id, SessionId(1)).expect("it has joined");
    let reports = adoption::report(&state, node(), &set, &endpoints(&lost), &Default::default(), &Default::default());
    reports.iter().for_each(|command| accept(&mut state, command.clone()));
    accept(&mut state, Command::Recover { step: RecoveryStep::Adopt { force: false } });
    assert!(state.all_settings().any(|(_, settings)| !settings.unconfirmed.is_empty()));
    let confirm = ("confirm-variables-13", settings(SettingsChange::ConfirmVariables));
    (["report-task-13", "report-node-13"].into_iter().zip(reports).chain([confirm]).collect(), state)
}

/// The steps of servers that went back, and the State in which they wait for the witness's report.
pub(super) fn gone_back() -> (Vec<(&'static str, Command)>, State) {
    let mut state = State::empty();
    for command in
        [every_command().remove(0).1, Command::RaiseVersion { to: 13 }, Command::RegisterNode { info: node() }]
    {
        accept(&mut state, command);
    }
    let steps = [
        ("begin-leadership-13", RecoveryStep::BeginLeadership { id: 7, is_cold: true }),
        ("end-wait-13", RecoveryStep::EndWait),
        ("skip-ids-13", RecoveryStep::SkipIds),
        ("report-revision-13", RecoveryStep::ReportRevision { node: node().id, revision: Revision(9) }),
    ];
    let commands = Vec::from(steps.map(|(name, step)| (name, Command::Recover { step })));
    commands.iter().for_each(|(_, command)| accept(&mut state, command.clone()));
    assert!(state.has_gone_back());
    (commands, state)
}
