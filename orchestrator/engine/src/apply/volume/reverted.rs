//! Records that a volume was reverted, and what has become of its newer standby copy.

use proto_model::command;
use proto_model::id::{NodeId, ProjectName};
use std::sync::Arc;

use super::edit::update;
use crate::copies::reverted_words::{cause, choices};
use crate::model::copies::{CopyKind, CopyLog, CopyPlace, GoodCopy, Mirror};
use crate::model::{EventKind, EventSubject, Volume, VolumeKey};
use crate::state::State;

pub(super) fn note(state: &mut State, key: &VolumeKey, newer: Option<&Mirror>) {
    hold(state, key, newer, false);
}

/// The volume waits as a reverted one does, and its standby copy is kept as if it were newer.
pub(super) fn doubt(state: &mut State, key: &VolumeKey) {
    let copied = state.volume(key).filter(|volume| !volume.is_outdated(CopyKind::Standby));
    let standby = copied.and_then(|volume| volume.standby.present_mirror().cloned());
    hold(state, key, standby.as_ref(), true);
}

/// For a node that was reverted. Whoever put its files back may have left the marks as they were, and the next copy
/// would then overwrite the only newer data. Backups overwrite nothing.
pub(in crate::apply) fn doubt_all_on(state: &mut State, node: NodeId) {
    super::sync::doubt(state, "the follower's host was reverted", |follower| follower.node == node);
    let is_at_risk = |volume: &&Arc<Volume>| {
        let has_copy = volume.standby.present_mirror().is_some() && !volume.is_outdated(CopyKind::Standby);
        volume.key.node == node && has_copy && !volume.standby.is_used_up && !state.is_missing(volume)
    };
    for key in Vec::from_iter(state.volumes().filter(is_at_risk).map(|volume| volume.key.clone())) {
        doubt(state, &key);
    }
}

fn hold(state: &mut State, key: &VolumeKey, newer: Option<&Mirror>, is_in_doubt: bool) {
    let is_news = |volume: &Volume| !volume.is_reverted || volume.is_in_doubt && !is_in_doubt;
    let Some(volume) = state.volume(key).filter(|volume| volume.is_live() && is_news(volume)).cloned() else {
        return;
    };
    update(state, key, |volume| (volume.is_reverted, volume.is_in_doubt) = (true, is_in_doubt));
    // Its containers have exited with the host, and are about to be stopped.
    crate::apply::alerts::forget_failures_on(state, key.node);
    if let Some(newer) = newer.filter(|mirror| mirror.node != key.node) {
        let shares = |other: &Volume| other.standby.mirror().is_some_and(|own| volume.standby.mirror() == Some(own));
        let here = state.volumes_in(&key.project).filter(|other| other.key.node == key.node);
        for member in Vec::from_iter(here.filter(|other| other.key == *key || shares(other)).cloned()) {
            update(state, &member.key, |member| protect(member, newer));
        }
    }
    let volume = Arc::clone(&state.volumes[key]);
    let message = format!("{}; {}", cause(state, &volume), choices(state, &volume));
    state.record(key, EventKind::VolumeReverted, message);
}

/// Servers that were reverted too do not know when the copy was taken, so it keeps the last time that they know.
fn protect(volume: &mut Volume, newer: &Mirror) {
    let place = CopyPlace::Mirror(newer.clone());
    let copy = match volume.standby.last_good.take() {
        Some(known) => GoodCopy { place, ..known },
        None => GoodCopy { place, taken: Default::default(), taken_at: volume.created_at, bytes: 0, pause_ms: 0 },
    };
    let content = volume.standby.content;
    *volume.standby = CopyLog { last_good: Some(copy), content, is_newer: true, ..CopyLog::default() };
}

pub(super) fn set_aside(state: &mut State, volumes: &[Arc<Volume>], previous: &[String]) {
    let protected = Vec::from_iter(volumes.iter().filter(|volume| volume.standby.is_newer));
    let Some((first, mirror)) = protected.first().and_then(|first| Some((first, first.standby.mirror()?))) else {
        return;
    };
    for name in previous {
        let host = state.node_name(mirror.node);
        let message = format!("the newer standby copy on {host} is kept in Docker volume {name}");
        state.record(&first.key.project, EventKind::VolumeSetAside, message);
    }
    protected.iter().for_each(|volume| update(state, &volume.key, |volume| *volume.standby = CopyLog::default()));
}

pub(super) fn name_forgotten(state: &mut State, node: NodeId, project: Option<&ProjectName>, previous: &[String]) {
    let host = state.node_name(node);
    for name in previous {
        let message = format!(
            "a standby copy on {host} was made after the state to which the servers went back, so it may have newer \
             data than the volume. It is kept in Docker volume {name}. To use it, save it with `{}`, and load that \
             file with `{}`",
            command!("ctl volume backup {} FILE --node {}", name, host),
            command!("ctl volume restore VOLUME FILE")
        );
        let subject = project.map_or_else(|| EventSubject::cluster(host.clone()), Into::into);
        state.record(subject, EventKind::VolumeSetAside, message);
    }
}
