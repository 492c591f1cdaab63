//! What needs attention in a project although it runs: the warnings of its commit, and those that follow from State.

use proto_model::command;
use proto_model::duplicate_routes::{Duplicate, duplicates};
use proto_model::id::{ProjectName, ServiceKey};

use super::{Explanation, Next};
use orchestrator_engine::adoption;
use orchestrator_engine::git::sources::{running_attempt, running_commit};
use orchestrator_engine::model::source::Source;
use orchestrator_engine::state::State;
use orchestrator_engine::words::first_few;

const ROUTES_SHOWN: usize = 5;

pub fn of_project(state: &State, name: &ProjectName) -> Vec<String> {
    let Some(project) = state.project(name).filter(|project| project.deletion.is_none()) else { return Vec::new() };
    let mut all = Vec::from_iter(state.services_of(name).filter_map(|service| leftover(state, &service.key)));
    all.extend(duplicates(project.spec()).iter().take(ROUTES_SHOWN).map(Duplicate::warning));
    all.extend(adoption::unconfirmed_values(state, name).map(|doubt| doubt.to_string()));
    for service in state.services_of(name).filter(|service| !service.removing) {
        all.extend(adoption::losses(state, service).iter().map(|doubt| format!("{}: {doubt}", service.key.service)));
    }
    all.extend(undeployed_variables(state, name));
    let running = state.source(name).and_then(|source| running_attempt(state, name, source));
    all.extend(running.into_iter().flat_map(|attempt| attempt.warnings.clone()));
    all
}

pub(super) fn add_to_project(told: &mut Explanation, state: &State, name: &ProjectName) {
    let warnings = of_project(state, name);
    if !warnings.is_empty() && told.next == Next::Nothing {
        told.next = "it runs, but see the warnings below".into();
    }
    told.detail.extend(warnings.iter().map(|text| format!("warning: {text}")));
}

/// Those that concern one service.
pub(super) fn of_service(state: &State, key: &ServiceKey) -> Vec<String> {
    let losses = state.service(key).map(|service| adoption::losses(state, service)).unwrap_or_default();
    let doubts = adoption::unconfirmed_values(state, &key.project).into_iter().chain(losses);
    leftover(state, key).into_iter().chain(doubts.map(|doubt| doubt.to_string())).collect()
}

/// For a service that stays deployed although the source's commit lacks it.
fn leftover(state: &State, key: &ServiceKey) -> Option<String> {
    let source = state.source(&key.project).filter(|source| source.leftovers.contains(&key.service))?;
    state.service(key).filter(|service| !service.removing)?;
    // A rollback, or a person, may have gone to a commit that has it.
    let release = state.project(&key.project)?.releases.last()?;
    let judged = source.attempts.iter().rfind(|attempt| attempt.release.is_some());
    let own = release.source_of(&key.service).filter(|own| release.main_source() == Some(*own));
    if own.zip(judged).is_some_and(|(own, judged)| own.commit != judged.commit) {
        return None;
    }
    let prune = match !source.settings.prune && source.own_services.contains(&key.service) {
        true => format!(", or let the source do that with `{}`", command!("ctl source set {} --prune", key.project)),
        false => String::new(),
    };
    let delete = command!("ctl delete service {}", key);
    Some(format!("`{}` is not in the commit, but is still deployed; remove it with `{delete}`{prune}", key.service))
}

fn undeployed_variables(state: &State, name: &ProjectName) -> Option<String> {
    let names = Some(first_few(state.undeployed_variables(name), 5)).filter(|names| !names.is_empty())?;
    let of_source = |source: &Source| match running_commit(state, name, source) {
        Ok(_) => command!("ctl source sync {} --keep-commit", name),
        Err(_) => command!("ctl source sync {}", name),
    };
    let deploy = state.source(name).map_or_else(|| command!("ctl apply"), |source| of_source(source));
    Some(format!("the stored variables have changes that are not deployed yet ({names}); run `{deploy}`"))
}
