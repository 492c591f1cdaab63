//! Finds out whether a move or a backup has happened, after its stream ended without a result.

use std::time::Duration;

use proto::states::VolumeState;
use proto::v1;
use tokio::time::{Instant, sleep};

use crate::client::Client;
use crate::client::copies::CopyCall;
use crate::output::volumes::{host, title};

/// Agents need a moment to find a new leader.
const FIRST_LOOK_AFTER: Duration = Duration::from_secs(if cfg!(test) { 0 } else { 3 });
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// For an election, and for the end of the old leader's lock.
const KNOWN_WITHIN: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) enum Found {
    /// With the result, in a sentence.
    Done(String),
    /// It is safe to ask again.
    NotDone,
    Unknown,
}

/// `before` is the cluster as it was before the call.
pub(super) async fn find(client: &Client, call: &CopyCall, before: &v1::Snapshot) -> Found {
    let end = Instant::now() + KNOWN_WITHIN;
    sleep(FIRST_LOOK_AFTER).await;
    while Instant::now() < end {
        match (client.snapshot("", 0).await, call) {
            (Ok(now), CopyCall::Move(request)) if let Some(found) = of_move(before, &now, request) => return found,
            (Ok(now), CopyCall::Backup(request)) => return of_backup(&now, request, before.at_unix_ms),
            _ => sleep(LOOK_EVERY).await,
        }
    }
    Found::Unknown
}

/// `None` while the move may still be under way.
fn of_move(before: &v1::Snapshot, now: &v1::Snapshot, request: &v1::MoveVolumesRequest) -> Option<Found> {
    let is_meant = |v: &&v1::Volume| {
        v.project == request.project && request.volumes.iter().any(|name| [&v.name, &v.docker_name].contains(&name))
    };
    let live =
        Vec::from_iter(now.volumes.iter().filter(is_meant).filter(|v| v.state() != Some(VolumeState::Abandoned)));
    if live.iter().any(|volume| volume.state() == Some(VolumeState::Locked)) {
        return None;
    } else if live.is_empty() || live.iter().any(|volume| volume.node == request.node) {
        return Some(Found::NotDone);
    }
    // A promotion changes the node too, and has lost the last writes.
    let is_same = |v: &&v1::Volume| before.volumes.iter().filter(is_meant).any(|old| old.content == v.content);
    if !live.iter().all(is_same) {
        return Some(Found::Unknown);
    }
    let sentences = live.iter().map(|v| format!("{} has moved to {}; the old copy is kept", title(v), host(now, v)));
    Some(Found::Done(Vec::from_iter(sentences).join("\n")))
}

fn of_backup(now: &v1::Snapshot, request: &v1::RunBackupRequest, since_unix_ms: u64) -> Found {
    let is_meant = |v: &&v1::Volume| {
        v.project == request.project
            && (request.volume.is_empty() || [&v.name, &v.docker_name].contains(&&request.volume))
    };
    let backups = Vec::from_iter(now.volumes.iter().filter(is_meant).filter_map(|v| Some((v, v.backup.as_ref()?))));
    if backups.is_empty() || backups.iter().any(|(_, backup)| backup.taken_at_unix_ms() < since_unix_ms) {
        return Found::NotDone;
    }
    Found::Done(
        Vec::from_iter(backups.iter().map(|(v, backup)| format!("saved {} to {}", title(v), backup.place))).join("; "),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(copies: &[(&str, &str)]) -> v1::Snapshot {
        let backup = Some(v1::CopyStatus { place: "far".into(), taken_at_unix_ms: Some(50), ..Default::default() });
        let one = v1::Volume { project: "p".into(), name: "a".into(), backup, ..Default::default() };
        let volumes = copies.iter().map(|(node, state)| v1::Volume {
            node: node.to_string(),
            state: state.to_string(),
            ..one.clone()
        });
        v1::Snapshot { volumes: volumes.collect(), ..Default::default() }
    }

    #[test]
    fn only_what_the_cluster_has_recorded_counts_as_done() {
        let request = v1::MoveVolumesRequest {
            project: "p".into(),
            volumes: vec!["a".into()],
            node: "h0".into(),
            ..Default::default()
        };
        let before = &with(&[("h0", "in-use")]);
        let mut promoted = with(&[("h0", "abandoned"), ("h1", "in-use")]);
        promoted.volumes[1].content = "other".into();
        assert!(matches!(of_move(before, &promoted, &request), Some(Found::Unknown)));
        assert!(of_move(before, &with(&[("h0", "locked")]), &request).is_none());
        assert!(matches!(
            of_move(before, &with(&[("h0", "in-use"), ("h1", "abandoned")]), &request),
            Some(Found::NotDone)
        ));
        let moved = of_move(before, &with(&[("h0", "abandoned"), ("h1", "idle")]), &request);
        assert!(matches!(moved, Some(Found::Done(said)) if said.starts_with("p/a has moved to h1")));
        let (request, now) =
            (v1::RunBackupRequest { project: "p".into(), volume: "a".into(), detach: false }, with(&[("h0", "idle")]));
        assert!(matches!(of_backup(&now, &request, 51), Found::NotDone));
        assert!(matches!(of_backup(&now, &request, 49), Found::Done(said) if said == "saved p/a to far"));
    }
}
