//! The question before a standby copy takes the place of its volume.

use proto_model::duration::age;

use super::names::title;
use crate::v1;

/// `None` if the volume has no standby copy. `called` is how the text names the volume.
pub fn confirmation(cluster: &v1::Snapshot, volume: &v1::Volume, called: &str) -> Option<v1::Confirmation> {
    let copy = volume.standby.as_ref()?;
    let (place, at) = (&copy.place, copy.taken_at_unix_ms?);
    let lacks = match copy.in_sync {
        Some(true) => "is in sync, so it has every acknowledged commit".to_owned(),
        Some(false) => "is not in sync. If you switch to it, the commits that it lacks will be missing".to_owned(),
        None => format!(
            "is {} old. If you switch to it, the data written since then will be missing",
            age(cluster.at_unix_ms.saturating_sub(at))
        ),
    };
    let loss = format!("the standby copy on {place} {lacks}. The original volume {called} is not deleted");
    let is_outdated = |other: &&v1::Volume| {
        let is_same_copy = |copy: &v1::CopyStatus| copy.place == *place && copy.taken_at_unix_ms == Some(at);
        other.project == volume.project
            && other.standby.as_ref().is_some_and(|copy| copy.outdated && is_same_copy(copy))
    };
    let warnings = cluster.volumes.iter().filter(is_outdated).map(|other| {
        format!(
            "the data of {} was replaced after this copy was taken, for example by a restore. The copy has the data \
             from before that",
            title(other)
        )
    });
    Some(v1::Confirmation {
        notes: vec![loss],
        warnings: warnings.collect(),
        question: "Switch to the standby copy?".to_owned(),
    })
}
