//! The commands about calls and egress, known since version 13, under the names of their fixtures.

use orchestrator_engine::model::LoadStep;
use orchestrator_engine::model::calls::{CallProblem, FailingCall, KnownCalls, NetworkChange};
use orchestrator_engine::{Command, Outcome, Stamped, State, apply};
use proto::id::TaskId;
use proto::revision::{Time, Wall};
use proto::service_calls::{CalleeKind, Destination};
use proto::spec::{ContainerSpec, ProjectSpec, Protocol, ServiceSpec};

use super::sample::every_command;

/// The commands, and a State that has what they store.
pub(super) fn history() -> (Vec<(&'static str, Command)>, State) {
    let mut state = State::empty();
    let mut propose =
        |command| apply(&mut state, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command });
    let container = ContainerSpec { image: "app:1".to_owned(), ..ContainerSpec::default() }.into();
    let services = [("web".parse().expect("a name"), ServiceSpec { container, ..ServiceSpec::default() })].into();
    let (name, (volumes, networks, directories, copies)) = ("shop".parse().expect("a name"), Default::default());
    let spec = Box::new(ProjectSpec { name, services, volumes, networks, directories, copies });
    let put = Command::PutProject { spec, expected_release: None, prune: true };
    for command in [every_command().remove(0).1, Command::RaiseVersion { to: 13 }, put] {
        propose(command);
    }

    let db = || "db".parse().expect("a name");
    let problems = [
        CallProblem::Refused,
        CallProblem::ClosedPort(vec!["5432".to_owned()]),
        CallProblem::Unanswered,
        CallProblem::Blocked([10, 0, 0, 5].into()),
        CallProblem::OtherNetwork(db()),
        CallProblem::NoSuchName(Some("db".to_owned())),
    ];
    let kinds = [CalleeKind::Service, CalleeKind::Shared, CalleeKind::Outside, CalleeKind::Unresolved];
    let failing = problems.into_iter().zip(kinds.into_iter().cycle()).map(|(problem, kind)| FailingCall {
        destination: Destination { kind, name: "db".to_owned(), port: 5433, protocol: Protocol::Tcp },
        problem,
        task: TaskId(1),
        spec_hash: "hash".to_owned(),
        since: Time(500),
        has_worked: true,
    });
    let known = KnownCalls { callees: [db()].into(), failing: failing.collect() };
    let step = Command::StepLoad { steps: vec![("shop/web".parse().expect("a key"), LoadStep::Calls(known))] };
    let allow = ["10.0.0.5:3142", "10.1.0.0/16"].map(|text| text.parse().expect("an exception")).into();
    let change = NetworkChange { count_calls: Some(false), restrict_egress: Some(true), allow, ..Default::default() };
    let commands =
        vec![("step-load-calls", step), ("configure-network", Command::ConfigureNetwork { change: Box::new(change) })];
    for (name, command) in &commands {
        assert!(!matches!(propose(command.clone()), Outcome::Rejected(_)), "{name}");
    }
    assert!(!state.alerts().calls.is_empty());
    (commands, state)
}
