//! Records that a volume was reverted, and what has become of its newer standby copy.

use proto_model::command;
use proto_model::id::{NodeId, ProjectName};
use std::sync::Arc;

use super::edit::update;
use crate::copies::reverted_words::{cause, choices};
use crate::model::copies::{CopyLog, CopyPlace, GoodCopy, Mirror};
use crate::model::{EventKind, EventSubject, Volume, VolumeKey};
use crate::state::State;

pub(super) fn note(state: &mut State, key: &VolumeKey, newer: Option<&Mirror>) {
    let Some(volume) = state.volume(key).filter(|volume| volume.is_live() && !volume.is_reverted).cloned() else {
        return;
    };
    update(state, key, |volume| volume.is_reverted = true);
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
