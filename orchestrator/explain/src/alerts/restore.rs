//! The conditions that a restore of the cluster leaves: outdated middlewares and variables, and detached routes.
//! Also that of servers which went back without a restore.

use proto_model::command;
use proto_model::states::AlertKind::{RestoreIncomplete, StateWentBack};
use proto_model::states::Severity::{Critical, Warning};

use super::{AT_ONCE, Condition, Conditions, PATIENT_MS, Words};
use orchestrator_engine::adoption::{Doubt, detached_routes, outdated_middleware, unconfirmed_values};
use orchestrator_engine::lineage;
use orchestrator_engine::state::State;
use orchestrator_engine::words::first_few;
use proto_model::id::ProjectName;

const WITNESSES_NAMED: usize = 5;

pub(super) fn find(state: &State, found: &mut Conditions) {
    found.extend(went_back(state).map(|condition| ("went-back".to_owned(), condition)));
    let mut add = |subject: String, project: Option<&ProjectName>, what: &str, Doubt { cause, next }| {
        let command = match project {
            Some(project) => command!("ctl why project {}", project),
            None => command!("ctl gateway middleware list"),
        };
        let words = Words { summary: format!("{subject} {what}"), cause, next, command: command.to_string() };
        let key = format!("restore/{}{subject}", if project.is_some() { "" } else { "/" });
        found.insert(key, Condition::new((RestoreIncomplete, Warning, PATIENT_MS), subject, project, words));
    };
    for name in &state.gateway().outdated_middlewares {
        add(name.clone(), None, "is an outdated middleware, which no route can use", outdated_middleware(name));
    }
    for project in state.projects().filter(|project| state.recovery().is_some() && project.deletion.is_none()) {
        let name = &project.name;
        if let Some(doubt) = unconfirmed_values(state, name) {
            add(name.to_string(), Some(name), "cannot be deployed until its stored values are confirmed", doubt);
        }
        for service in state.services_of(name).filter(|service| !service.removing) {
            if let Some(doubt) = detached_routes(state, service) {
                add(service.key.to_string(), Some(name), "does not follow its named middlewares", doubt);
            }
        }
    }
}

fn went_back(state: &State) -> Option<Condition> {
    let witnesses = Some(lineage::witnesses(state)).filter(|names| !names.is_empty())?;
    let names = first_few(&witnesses, WITNESSES_NAMED);
    let effect = match state.is_paused() {
        true => "the cluster starts and stops nothing".to_owned(),
        false => format!("the cluster starts and stops nothing on {names}"),
    };
    let words = Words {
        summary: format!("the servers went back to an earlier state, so {effect}"),
        cause: format!(
            "a later state was seen on {names}. This happens when servers are restored from a snapshot. Containers \
             keep running, but operators, tokens and permissions that were revoked since may work again"
        ),
        next: "run `ctl cluster adopt` to take over what runs, and then revoke that access again".to_owned(),
        command: command!("ctl cluster adopt --dry-run").to_string(),
    };
    Some(Condition::new((StateWentBack, Critical, AT_ONCE), "cluster".to_owned(), None, words))
}
