//! Errors of API calls, and their conversion to messages, hints and exit codes.

use std::path::PathBuf;

use proto::{command, v1};

use super::transport::ClusterAddress;
use crate::exit::{Exit, Failure};
use crate::paths::exited_server_hint;

#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum CallError {
    #[error("the cluster at {place} is unavailable: {cause}")]
    Unreachable { place: ClusterAddress, cause: String },
    /// The server answers, but knows no leader.
    #[error("the cluster at {place} is unavailable: {cause}")]
    NoLeader { place: ClusterAddress, cause: String },
    #[error("you do not have permission to open the server's socket {socket}")]
    Forbidden { socket: PathBuf },
    /// A write that may or may not have been applied.
    #[error("{what} was not confirmed, so the outcome is unknown ({cause})")]
    OutcomeUnknown { what: &'static str, cause: String },
    /// A read that timed out.
    #[error("{what}: no response within {after_s} s")]
    Deadline { what: &'static str, after_s: u64 },
    /// A read that timed out, and these voters accept no connection.
    #[error("{} of {voters} servers do not answer ({})", silent.len(), silent.join(", "))]
    NoQuorum { silent: Vec<String>, voters: usize },
    /// A read that timed out, because servers have new addresses.
    #[error("{}", .0.message)]
    ServerAddress(v1::ServerProblem),
    /// The server rejected the request; `refusal` has per-field details.
    #[error("{message}")]
    Refused { message: String, refusal: v1::Refusal },
    #[error("{message}")]
    NotFound { message: String },
    #[error(
        "{what} failed: the server is older than this ctl and does not support the request. Upgrade the cluster with \
         `ctl cluster upgrade`"
    )]
    Unsupported { what: &'static str },
    /// Any other server error.
    #[error("{what} failed: {message}")]
    Failed { what: &'static str, message: String },
}

impl CallError {
    /// Whether the call may succeed later, when a server is back or a leader has been elected.
    pub fn may_pass(&self) -> bool {
        matches!(self, CallError::Unreachable { .. } | CallError::NoLeader { .. } | CallError::Deadline { .. })
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Failure {
        let message = error.to_string();
        match error {
            CallError::Unreachable { place: ClusterAddress::Socket(_), .. } if !cfg!(target_os = "linux") => {
                Failure::new(Exit::Unreachable, message).hint(
                    "servers run only on Linux; connect to a remote cluster with `ctl context add NAME \
                         --server HOST --token-file FILE`",
                )
            }
            CallError::Unreachable { place: ClusterAddress::Socket(socket), .. } => {
                Failure::new(Exit::Unreachable, message).hint(exited_server_hint(&socket).unwrap_or_else(|| {
                    "start a local cluster with `ctl dev`, or select another server with --socket PATH".to_owned()
                }))
            }
            CallError::Unreachable { place, .. } => {
                let failure = Failure::new(Exit::Unreachable, message)
                    .hint("if the server did not respond, check that it is running and that this machine can reach it");
                let ClusterAddress::Context { name, .. } = place else { return failure };
                let add = command!("ctl context add {} --server HOST", name);
                failure.hint(format!("if the server has a new address, run `{add}`"))
            }
            CallError::NoLeader { .. } => Failure::new(Exit::Unreachable, message)
                .hint("try again in a moment; if the problem lasts, check the servers with `ctl get servers --stale`"),
            CallError::Forbidden { .. } => Failure::new(Exit::Unreachable, message).hint("use `sudo ctl`"),
            CallError::OutcomeUnknown { .. } => {
                Failure::new(Exit::TimedOut, message).hint("see `ctl ps` for the current state; it is safe to retry")
            }
            CallError::Deadline { .. } => Failure::new(Exit::TimedOut, message)
                .hint("the server is slow, or too few servers are reachable; check with `ctl get servers --stale`"),
            CallError::NoQuorum { .. } => Failure::new(Exit::TimedOut, message).hint(
                "start the unreachable servers, or check their network connections and addresses with `sudo wherry \
                 doctor --local` there. Containers keep running, and `ctl ps --stale` shows their last known state",
            ),
            CallError::ServerAddress(problem) => Failure::new(Exit::TimedOut, message).hint(problem.remedy),
            CallError::Refused { refusal, .. } => refused(message, &refusal),
            CallError::NotFound { .. } | CallError::Unsupported { .. } | CallError::Failed { .. } => {
                Failure::refused(message)
            }
        }
    }
}

fn refused(message: String, refusal: &v1::Refusal) -> Failure {
    let lines = refusal.problems.iter().map(|problem| match problem.field.as_str() {
        "" => problem.message.clone(),
        field => format!("{field}: {}", problem.message),
    });
    let mut failure = Failure::refused(&message).lines(lines.filter(|line| *line != message));
    failure.hints.extend(refusal.problems.iter().map(|p| p.hint.clone()).filter(|hint| !hint.is_empty()));
    failure.hints.dedup();
    failure
}
