//! The services that hold a Git source back, because a person has stopped them or scaled them to zero.

use proto_model::command;
use proto_model::hint::CommandLine;
use proto_model::id::ServiceKey;

use crate::model::Service;
use crate::state::State;

pub(super) fn holds_source_back(state: &State, service: &Service) -> bool {
    let source = state.source(&service.key.project);
    service.is_stopped()
        || service.replicas() == 0 && source.is_some_and(|source| source.scaled_to_zero.contains(&service.key.service))
}

/// Why the service holds its source back, and the command that ends that.
pub fn in_words(state: &State, key: &ServiceKey) -> (String, CommandLine) {
    let (what, start) = match state.service(key).is_some_and(|service| service.is_stopped()) {
        true => ("stopped", command!("ctl start {}", key)),
        false => ("scaled to zero", command!("ctl scale {}=1", key)),
    };
    (format!("{key} is {what}, and an apply would start it"), start)
}
