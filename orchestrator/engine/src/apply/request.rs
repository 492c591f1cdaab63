//! Identifies a client's request, so that a retry gets the outcome of the first attempt.

use proto_model::digest::hash_u64;

use crate::command::{Command, Stamped};
use crate::model::{AlertChange, SettingsChange};
use crate::state::hash::hash_encoded;
use crate::state::requests::Request;

/// Returns `None` if the command has no request id.
pub(super) fn of(stamped: &Stamped) -> Option<Request> {
    let caller = stamped.by.as_ref().map_or("", |by| &by.who);
    stamped.request.map(|id| Request::of(caller, id, content(&stamped.command)))
}

/// Hashes what the caller asked for. What a server adds, such as a nonce, differs in a retry and must be left out.
fn content(command: &Command) -> u64 {
    match command {
        Command::PutProject { .. }
        | Command::PutRelease { .. }
        | Command::DeleteProject { .. }
        | Command::DeleteService { .. }
        | Command::ScaleService { .. }
        | Command::ChangeLifecycle { .. }
        | Command::Run { .. }
        | Command::SteerRollout { .. }
        | Command::UndoProject { .. }
        | Command::RevokeToken { .. }
        | Command::RevokeIdentity { .. }
        | Command::PromoteServer { .. }
        | Command::RemoveServer { .. }
        | Command::LabelNode { .. }
        | Command::RemoveNode { .. }
        | Command::DrainNode { .. }
        | Command::ConfirmLost { .. }
        | Command::ConfigureCluster { .. }
        | Command::ChangeGateway { .. }
        | Command::Recover { .. }
        | Command::GrantVolume { .. }
        | Command::ChangeCopies { .. }
        | Command::ChangePreview { .. }
        | Command::ChangeImages { .. }
        | Command::ChangeSetAside { .. }
        | Command::ConfigureNetwork { .. }
        | Command::ChangeVolume { .. } => hash_encoded(command),
        // The digest of a password is salted.
        Command::ChangeSettings { project, change: SettingsChange::PutLogin { registry, login } } => {
            hash_u64(&(project, registry, &login.username))
        }
        Command::ChangeSettings { .. } => hash_encoded(command),
        // The digest of a URL is salted.
        Command::ChangeAlerts { change: AlertChange::PutChannel { name, channel, .. } } => {
            hash_u64(&(name, &channel.host, &channel.project))
        }
        Command::ChangeAlerts { .. } => hash_encoded(command),
        // The digest of a receiver is salted.
        Command::ChangeExport { name, change } => hash_u64(&(name, super::exports::describe(change))),
        // The digests of its credentials are salted.
        Command::ChangeSource { project, change } => hash_u64(&(project, super::source::describe(change))),
        // The digest of a client secret is salted.
        Command::ChangeConsole { change } => hash_u64(&super::console::describe(change)),
        Command::PutBlob { digest, .. } => hash_u64(digest),
        Command::Rebalance { .. } => hash_u64(&"rebalance"),
        Command::BeginKeyRotation { .. } => hash_u64(&"rotate"),
        _ => 0,
    }
}
