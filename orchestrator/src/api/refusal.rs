//! Maps engine rejections and failed proposals to gRPC statuses.

use proto::syntax::is_docker_name;
use proto::v1;
use tonic::{Code, Status};

use super::field_paths;
use crate::engine::Rejection;
use crate::errors;
use crate::raft::ProposeError;

/// Of an alert channel, an export or a backup target.
pub(super) const NAME_MAX_BYTES: usize = 63;

/// The status for a command of `call` that the engine rejected.
pub(super) fn rejected(rejection: &Rejection, call: &str) -> Status {
    let code = match rejection {
        Rejection::Inadmissible(problems) => return errors::invalid(field_paths::located(problems, call)),
        Rejection::NoProject(_)
        | Rejection::NoService(_)
        | Rejection::NoNode(_)
        | Rejection::NoToken(_)
        | Rejection::NoTokenToRevoke(_)
        | Rejection::NoServer(_)
        | Rejection::NoIdentity(_) => Code::NotFound,
        Rejection::Deleting(_)
        | Rejection::NoRollout { .. }
        | Rejection::NodeInUse { .. }
        | Rejection::NodeRemoved(_)
        | Rejection::WrongState(_)
        | Rejection::TooNew { .. }
        | Rejection::WrongSecret(_)
        | Rejection::TokenOver { .. }
        | Rejection::TokenKind { .. }
        | Rejection::Taken { .. }
        | Rejection::AuthorityFounded
        | Rejection::NotFounded
        | Rejection::NoKeyRotation(_)
        | Rejection::KeyNotSpread(_)
        | Rejection::StillSealed(_)
        | Rejection::AlreadyBootstrapped => Code::FailedPrecondition,
        Rejection::ReleaseMoved { .. } | Rejection::LabelsMoved { .. } | Rejection::KeyRetired(_) => Code::Aborted,
        Rejection::RequestIdReused => Code::AlreadyExists,
        Rejection::Forgotten => Code::DataLoss,
        Rejection::RangeExhausted => Code::ResourceExhausted,
    };
    let reason = match rejection {
        Rejection::Deleting(_) => "project-deleting",
        Rejection::ReleaseMoved { .. } => "release-moved",
        Rejection::TooNew { .. } => "upgrade-needed",
        Rejection::RequestIdReused => "request-id-reused",
        Rejection::Forgotten => "request-id-forgotten",
        _ => "",
    };
    errors::with_reason(code, reason, &rejection.to_string())
}

/// The status for an invalid request field found by a handler.
pub(super) fn wrong_field(path: &str, message: &str, hint: &str) -> Status {
    errors::invalid(vec![errors::problem(path, message, hint)])
}

pub(super) fn missing(path: &str) -> Status {
    wrong_field(path, "is missing", "")
}

pub(super) fn check_name(name: &str) -> Result<(), Status> {
    let why = "must be at most 63 characters long and contain only letters, digits, `.`, `_` and `-`";
    if name.len() <= NAME_MAX_BYTES && is_docker_name(name) { Ok(()) } else { Err(wrong_field("name", why, "")) }
}

/// Two parts of a request, or the problems of both.
pub(super) fn both<A, B>(a: Result<A, Status>, b: Result<B, Status>) -> Result<(A, B), Status> {
    match (a, b) {
        (Err(a), Err(b)) => {
            let [first, second] = [&a, &b].map(errors::refusal_of);
            let (problems, truncated) =
                ([first.problems, second.problems].concat(), first.truncated || second.truncated);
            Err(errors::typed(a.code(), a.message(), v1::Refusal { problems, truncated, reason: first.reason }))
        }
        (a, b) => Ok((a?, b?)),
    }
}

/// The status for a proposal that failed or whose outcome is unknown.
pub(super) fn not_proposed(error: &ProposeError) -> Status {
    if matches!(error, ProposeError::NotLeader { .. }) {
        return crate::not_leader::not_leading(error);
    }
    let code = match error {
        ProposeError::NotLeader { .. } | ProposeError::Stopped => Code::Unavailable,
        ProposeError::Unknown { .. } => Code::DeadlineExceeded,
        ProposeError::TooLarge { .. } => return errors::too_large(&error.to_string()),
        ProposeError::Forbidden { is_known: true, .. } => Code::PermissionDenied,
        ProposeError::Forbidden { is_known: false, .. } => Code::Unauthenticated,
    };
    Status::new(code, error.to_string())
}

/// Checks the `project` of a list, which may be empty.
pub(super) fn check_project_filter(name: &str) -> Result<(), Status> {
    match name.parse::<proto::id::ProjectName>() {
        Err(error) if !name.is_empty() => Err(wrong_field("project", &error.to_string(), "")),
        _ => Ok(()),
    }
}
