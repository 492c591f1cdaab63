//! Finds the stored secrets that were replaced after the backup.

use proto_model::id::BlobDigest;

use crate::model::Service;
use crate::state::State;

/// `before` is State without what the nodes have reported. Of a service without tasks, they can tell nothing.
pub(super) fn mark_outdated(state: &mut State, before: &State) {
    let now = state.clone();
    let is_first = before.recovery().is_some_and(|recovery| recovery.is_paused() && !recovery.reported.is_empty());
    for old in before.services() {
        let project = &old.key.project;
        let contents = match now.service(&old.key) {
            _ if is_first && now.preview(project).is_none() && now.tasks_of(&old.key).next().is_none() => {
                old.spec.blobs().map(|(.., digest)| digest).collect()
            }
            Some(new) => replaced(old, new),
            None => Vec::new(),
        };
        let scopes = || now.settings_scopes(project).filter_map(|scope| now.settings_of(scope));
        let is_stored = |digest: &BlobDigest| scopes().any(|it| it.secrets.values().any(|own| own.digest == *digest));
        for digest in contents.into_iter().filter(is_stored) {
            let owner = Some(now.settings_owner(project));
            let mut settings = state.settings_of(owner).cloned().unwrap_or_default();
            settings.outdated_secrets.insert(digest);
            state.put_settings(owner, settings);
        }
    }
}

/// The contents that the service now has others for, under the same names.
fn replaced(old: &Service, new: &Service) -> Vec<BlobDigest> {
    let is_replaced =
        |name: &str, digest: &BlobDigest| new.spec.blobs().any(|(_, own, its)| own == name && its != *digest);
    old.spec.blobs().filter(|(_, name, digest)| is_replaced(name, digest)).map(|(.., digest)| digest).collect()
}
