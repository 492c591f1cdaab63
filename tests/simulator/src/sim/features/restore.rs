//! The promise `survives_restore`: after an adoption, each service has the spec that ran, or the difference is reported.
//!
//! It works on copies of State, so the case itself goes on as it would have.

use orchestrator::engine::model::gateway::GatewayChange;
use orchestrator::engine::model::{RecoveryStep, SettingsChange, VariablesChange};
use orchestrator::engine::{Command, Outcome, Stamped, State, adoption, apply, endpoints};
use proto::id::{ProjectName, ServerId};
use proto::route::{Middleware, Route};
use proto::spec::ProjectSpec;
use proto::variable::StoredValue;

use crate::sim::commands::what_runs;

/// What happens between the backup and the loss of the servers, besides the steps of the case.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LateChange {
    Nothing,
    AllowList,
    Threshold,
    Priority,
    Variable,
}

pub const LATE_CHANGES: [LateChange; 5] = {
    use LateChange::*;
    [Nothing, AllowList, Threshold, Priority, Variable]
};
const NAMED: &str = "office";

fn commit(state: &mut State, command: Command) -> Outcome {
    apply(state, &Stamped { at: state.clock(), wall: state.wall(), request: None, by: None, command })
}

fn allow(state: &mut State, range: &str) {
    let middlewares = [(NAMED.to_owned(), vec![Middleware::Allow(vec![range.to_owned()])])].into();
    commit(state, Command::ChangeGateway { change: GatewayChange::PutMiddlewares { middlewares, replace: true } });
}

fn store(state: &mut State, project: &ProjectName, text: &str) {
    let set = [("TAG".to_owned(), StoredValue::Plain(text.to_owned()))].into();
    let change = SettingsChange::Variables(VariablesChange { set, ..VariablesChange::default() });
    commit(state, Command::ChangeSettings { project: Some(project.clone()), change });
}

/// Applies the present spec with other routes, which replaces no container.
fn edit_routes(state: &mut State, project: &ProjectName, edit: impl Fn(&mut Route)) {
    let Some(mut spec) = state.project(project).map(|own| ProjectSpec::clone(own.spec())) else { return };
    spec.services.values_mut().flat_map(|service| &mut service.routes).for_each(edit);
    commit(state, Command::PutProject { spec: Box::new(spec), expected_release: None, prune: true });
}

/// Stores the variable and the named middleware that every backup of the case has.
pub fn prepare(state: &mut State, project: &ProjectName) {
    allow(state, "10.0.0.0/8");
    store(state, project, "1");
}

/// The State with that middleware and a threshold on each route.
fn with_references(state: &State, project: &ProjectName) -> State {
    let mut state = state.clone();
    edit_routes(&mut state, project, |route| {
        (route.middlewares, route.error_percent) = (vec![Middleware::Named(NAMED.to_owned())], Some(5));
    });
    state
}

/// Restores `backup` after the loss of `last`, in which everything is ready.
pub fn check(backup: &State, last: &State, project: &ProjectName, change: LateChange) -> Result<(), String> {
    let [mut state, mut lost] = [backup, last].map(|state| with_references(state, project));
    match change {
        LateChange::Nothing => {}
        LateChange::AllowList => allow(&mut lost, "10.1.0.0/16"),
        LateChange::Threshold => edit_routes(&mut lost, project, |route| route.error_percent = Some(9)),
        LateChange::Priority => edit_routes(&mut lost, project, |route| route.priority += 1),
        LateChange::Variable => store(&mut lost, project, "2"),
    }
    commit(&mut state, Command::Recover { step: RecoveryStep::Restore { server: ServerId(9), new_key: false } });
    let reports = Vec::from_iter(lost.nodes().flat_map(|node| what_runs(&state, &lost, node)));
    for command in reports.into_iter().chain([Command::Recover { step: RecoveryStep::Adopt { force: false } }]) {
        if let Outcome::Rejected(why) = commit(&mut state, command) {
            return Err(format!("the adoption was refused: {why}"));
        }
    }
    let runs = |key| lost.tasks_of(key).any(|task| task.is_wanted());
    let running = Vec::from_iter(lost.services_of(project).filter(|own| !own.is_one_off() && runs(&own.key)));
    for ran in &running {
        let adopted = state.service(&ran.key).ok_or_else(|| format!("{} was not adopted", ran.key))?;
        let is_reported = !adoption::losses(&state, adopted).is_empty();
        let is_same = (&adopted.spec, &adopted.volumes) == (&ran.spec, &ran.volumes);
        if is_same == is_reported {
            let [was, is] = [ran, adopted].map(|service| &service.spec);
            return Err(format!("after {change:?}, {} (reported: {is_reported}) was {was:?}, and is {is:?}", ran.key));
        }
    }
    let is_stopped = adoption::unconfirmed_values(&state, project).is_some();
    let is_idle = !lost.tasks().any(|task| task.service.project == *project);
    if is_stopped != (is_idle || change == LateChange::Variable) {
        return Err(format!("after {change:?}, its variables stop an apply: {is_stopped}"));
    }
    let [served, serves] = [&lost, &state]
        .map(|state| Vec::from_iter(endpoints(state).gateway.routes.iter().map(|one| one.route.middlewares.clone())));
    if served == serves { Ok(()) } else { Err(format!("after {change:?}, the steps {served:?} became {serves:?}")) }
}
