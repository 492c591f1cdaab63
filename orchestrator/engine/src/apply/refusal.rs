//! Rejects commands that make no sense for a stopped or one-off service.

use proto_model::command;
use proto_model::id::ServiceKey;

use crate::model::{Lifecycle, Service};
use crate::outcome::{FieldProblem, Outcome, Rejection};

/// Rejects scaling or undoing a service that is not started, because that would have no effect.
pub(super) fn unless_started(service: &Service) -> Option<Outcome> {
    match service.lifecycle {
        Lifecycle::Started => None,
        Lifecycle::Stopped => Some(refused(
            &service.key,
            "the service is stopped",
            format!("run `{}` first", command!("ctl start {}", service.key)),
        )),
        Lifecycle::OneOff { .. } => Some(one_off(&service.key)),
    }
}

pub(super) fn refused(key: &ServiceKey, message: &str, hint: String) -> Outcome {
    let problem = FieldProblem { field: format!("services.{}", key.service), message: message.to_owned(), hint };
    Outcome::Rejected(Rejection::Inadmissible(vec![problem]))
}

pub(super) fn one_off(key: &ServiceKey) -> Outcome {
    refused(
        key,
        "this is a one-off container created by `ctl run`, so it cannot be managed as a service",
        format!("if you no longer need it, run `{}` to stop and remove it", command!("ctl delete service {}", key)),
    )
}
