//! `ctl stop --message`: stops services, and gives those with routes a message for their visitors.

use proto_model::id::{ProjectName, ServiceName};
use proto_model::limits::{MAINTENANCE_MAX_BYTES, PROJECT_MAINTENANCE_MAX_BYTES};
use std::collections::BTreeSet;
use std::sync::Arc;

use super::lifecycle;
use crate::model::{LifecycleAction, Service};
use crate::outcome::{FieldProblem, Outcome, Rejection};
use crate::state::State;

/// An empty `message` removes an earlier one. A refused message stops nothing.
pub(super) fn stop(
    state: &mut State,
    project: &ProjectName,
    names: &BTreeSet<ServiceName>,
    action: LifecycleAction,
    message: &str,
) -> Outcome {
    if action != LifecycleAction::Stop {
        return refused("only a stop can have a message".to_owned(), "leave the message out");
    } else if message.len() > MAINTENANCE_MAX_BYTES {
        let why = format!("the message has {} bytes, and the limit is {MAINTENANCE_MAX_BYTES}", message.len());
        return refused(why, "shorten it");
    } else if message.chars().any(|c| c.is_control() && c != '\n') {
        return refused("the message contains a control character".to_owned(), "use only text and line breaks");
    }
    let mut after = state.clone();
    let mut outcome = lifecycle::change(&mut after, project, names, action);
    if matches!(outcome, Outcome::Rejected(_)) {
        return outcome;
    }
    let is_meant = |service: &&Arc<Service>| {
        (names.is_empty() || names.contains(&service.key.service))
            && service.is_stopped()
            && (message.is_empty() || !service.removing && !service.spec.routes.is_empty())
    };
    let meant = Vec::from_iter(after.services_of(project).filter(is_meant).cloned());
    if meant.is_empty() && !message.is_empty() {
        let why = "nobody would see the message, because no service that would stop has an HTTP route";
        return refused(why.to_owned(), "also name the service that visitors reach, or leave the message out");
    }
    for service in meant.iter().filter(|service| service.maintenance != message) {
        let service = Service { maintenance: message.to_owned(), modified: after.revision, ..(**service).clone() };
        lifecycle::note_update(&mut outcome, &service.key.service);
        after.services.insert(service.key.clone(), Arc::new(service));
    }
    let bytes: usize = after.services_of(project).map(|service| service.maintenance.len()).sum();
    if bytes > PROJECT_MAINTENANCE_MAX_BYTES {
        let why = format!(
            "the messages of the project's services would have {bytes} bytes together, and the limit is \
             {PROJECT_MAINTENANCE_MAX_BYTES}"
        );
        return refused(why, "shorten the message, or give it to fewer services");
    }
    *state = after;
    outcome
}

fn refused(message: String, hint: &str) -> Outcome {
    let problem = FieldProblem { field: "message".to_owned(), message, hint: hint.to_owned() };
    Outcome::Rejected(Rejection::Inadmissible(vec![problem]))
}
