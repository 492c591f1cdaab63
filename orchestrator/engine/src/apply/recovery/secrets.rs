//! Finds the stored secrets that were replaced after the backup.

use proto_model::id::{BlobDigest, ProjectName};
use proto_model::spec::BlobKind;

use crate::model::Service;
use crate::state::State;

/// `before` is State without what the nodes have reported. Of a service without tasks, they can tell nothing.
pub(super) fn mark_outdated(state: &mut State, before: &State) {
    let now = state.clone();
    let is_first = before.recovery().is_some_and(|recovery| recovery.is_first_adoption());
    for old in before.services() {
        let project = &old.key.project;
        let contents = match now.service(&old.key) {
            _ if is_first && now.preview(project).is_none() && now.tasks_of(&old.key).next().is_none() => {
                old.spec.blobs().map(|(.., digest)| digest).collect()
            }
            Some(new) => replaced(old, new),
            None => Vec::new(),
        };
        mark(state, project, contents);
    }
    for service in now.services().filter(|new| before.service(&new.key).is_none_or(|old| old.spec != new.spec)) {
        mark(state, &service.key.project, newly_mounted(&now, service));
    }
}

fn stored<'a>(state: &'a State, project: &'a ProjectName) -> impl Iterator<Item = (&'a String, &'a BlobDigest)> {
    let scopes = state.settings_scopes(project).filter_map(|scope| state.settings_of(scope));
    scopes.flat_map(|settings| &settings.secrets).map(|(name, secret)| (name, &secret.digest))
}

/// Marks those of the contents that are stored for the project.
fn mark(state: &mut State, project: &ProjectName, mut contents: Vec<BlobDigest>) {
    contents.retain(|digest| stored(state, project).any(|(_, own)| own == digest));
    let owner = state.settings_owner(project).clone();
    if !contents.is_empty() {
        let mut settings = state.settings_of(Some(&owner)).cloned().unwrap_or_default();
        settings.outdated_secrets.extend(contents);
        state.put_settings(Some(&owner), settings);
    }
}

/// The stored contents in whose place the service may mount one from after the backup. A file can give a stored secret
/// another name, so without one of the same name, each that the project does not mount is in doubt.
fn newly_mounted(state: &State, service: &Service) -> Vec<BlobDigest> {
    let project = &service.key.project;
    let is_mounted = |digest: &BlobDigest| {
        state.services_of(project).any(|own| own.spec.container.files.iter().any(|file| file.digest == *digest))
    };
    let files = service.spec.container.files.iter().filter(|file| file.kind == BlobKind::Secret);
    let mut found = Vec::new();
    for file in files.filter(|file| state.blob(&file.digest).is_none()) {
        let has_namesake = stored(state, project).any(|(name, _)| *name == file.name);
        let is_meant =
            |name: &String, digest: &BlobDigest| if has_namesake { *name == file.name } else { !is_mounted(digest) };
        found.extend(stored(state, project).filter(|(name, digest)| is_meant(name, digest)).map(|(_, it)| it.clone()));
    }
    found
}

/// The contents that the service now has others for, under the same names.
fn replaced(old: &Service, new: &Service) -> Vec<BlobDigest> {
    let is_replaced =
        |name: &str, digest: &BlobDigest| new.spec.blobs().any(|(_, own, its)| own == name && its != *digest);
    old.spec.blobs().filter(|(_, name, digest)| is_replaced(name, digest)).map(|(.., digest)| digest).collect()
}
