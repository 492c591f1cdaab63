//! Garbage collection of unreferenced configs and secrets.

use proto_model::id::BlobDigest;
use proto_model::revision::Time;
use std::collections::BTreeSet;

use super::draft::Draft;
use super::worklist::Worklist;
pub use crate::model::blob::BLOB_KEPT_MS;
use crate::plan::Change;
use crate::reason::Reason;

pub(super) fn pass(draft: &mut Draft<'_>, now: Time) {
    for (digest, _) in expiries(draft.work).filter(|(_, at)| *at <= now) {
        draft.change(Change::ForgetBlob { digest: digest.clone() }, Vec::new(), Reason::Unreferenced);
    }
}

pub(super) fn next_deadline(work: &Worklist, now: Time) -> Option<Time> {
    expiries(work).map(|(_, at)| at).filter(|at| *at > now).min()
}

fn expiries(work: &Worklist) -> impl Iterator<Item = (&BlobDigest, Time)> {
    let stored = work.state.all_settings().flat_map(|(_, settings)| settings.blobs());
    let targets = work.state.backup_targets().map(|(_, target)| &target.repository);
    let receivers = work.state.exports().map(|(_, export)| &export.settings.receiver);
    let credentials = work.state.stored_sources().flat_map(|(_, source)| source.settings.blobs());
    let others = stored.chain(targets).chain(receivers).chain(credentials).chain(work.state.alerts().blobs());
    let passwords = work.state.volumes().filter_map(|volume| Some(&volume.sync.as_ref()?.password));
    let others = others.chain(passwords).map(|digest| digest.0.as_str());
    let outside_specs: BTreeSet<&str> = work.state.gateway().blobs().chain(others).collect();
    let unreferenced = work.state.blobs().filter(move |blob| {
        !outside_specs.contains(blob.digest.0.as_str()) && !work.blob_references.contains(&blob.digest)
    });
    unreferenced.map(|blob| (&blob.digest, blob.put_at.after_ms(BLOB_KEPT_MS)))
}
