//! Records which nodes have an artifact. The bytes never enter the log.

use proto_model::artifact::{ArtifactOrigin, Manifest};
use proto_model::id::{NodeId, ProjectName};
use std::sync::Arc;

use super::done;
use crate::model::{Artifact, ArtifactChange, ArtifactKey};
use crate::outcome::{Outcome, Rejection};
use crate::shipping::artifacts;
use crate::state::State;

pub(super) fn change(state: &mut State, project: &ProjectName, change: &ArtifactChange) -> Outcome {
    match change {
        ArtifactChange::AddHolder { manifest, node, sizes } => add_holder(state, project, manifest, *node, sizes),
        ArtifactChange::RemoveHolder { id, node } => {
            let artifact = state.artifacts.get_mut(&ArtifactKey::of(project, id));
            let changed = artifact.is_some_and(|artifact| Arc::make_mut(artifact).holders.remove(node));
            done(state, changed)
        }
        ArtifactChange::Forget { id, modified } => {
            let key = ArtifactKey::of(project, id);
            let is_same = state.artifact(&key).is_some_and(|artifact| artifact.modified == *modified);
            let changed = is_same && !artifacts::used_by(state, project).contains_key(id.as_str());
            if changed {
                state.artifacts.remove(&key);
            }
            done(state, changed)
        }
    }
}

fn add_holder(state: &mut State, project: &ProjectName, manifest: &Manifest, node: NodeId, sizes: &[u64]) -> Outcome {
    let sizes = if sizes.len() == manifest.layers().len() { sizes } else { &[] };
    if let Err(why) = artifacts::admit(state, project, manifest, sizes) {
        return Outcome::Rejected(Rejection::WrongState(why));
    }
    let key = ArtifactKey::of(project, &manifest.id);
    let known = state.artifact(&key).filter(|known| known.manifest.layers() == manifest.layers());
    let earlier = known.iter().flat_map(|known| &known.holders).filter(|holder| state.node(**holder).is_some());
    // What a node finds in its engine tells less than what ctl has said about the same image.
    let kept = known.filter(|_| manifest.origin == ArtifactOrigin::Imported).map(|known| &known.manifest);
    let artifact = Artifact {
        manifest: kept.unwrap_or(manifest).clone(),
        holders: earlier.copied().chain([node]).collect(),
        modified: state.revision,
        sizes: known.filter(|_| sizes.is_empty()).map_or(sizes, |known| &known.sizes[..]).to_vec(),
    };
    state.artifacts.insert(key, Arc::new(artifact));
    done(state, true)
}
