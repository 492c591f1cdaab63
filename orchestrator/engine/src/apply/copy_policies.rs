//! Brings the settings of standby copies and backups back when a rollback returns a service to an earlier volume.

use proto_model::compat::versions::CONTENTS;
use proto_model::id::ServiceName;
use proto_model::spec::{CopyPolicy, ProjectSpec};
use std::collections::BTreeSet;

use crate::model::Project;
use crate::model::project::mounted_volumes;
use crate::state::State;

/// `spec` is about to follow the project's present release, and does not come from a file.
pub(super) fn restore(state: &State, present: &Project, spec: &mut ProjectSpec) {
    for key in spec.volumes.keys().filter(|key| !present.volumes().contains_key(*key)) {
        let last = present.releases.iter().rfind(|release| release.spec.volumes.contains_key(key));
        spec.copies.extend(last.and_then(|release| Some((key.clone(), release.spec.copies.get(key)?.clone()))));
    }
    if state.version() >= CONTENTS && present.releases.iter().any(|release| !release.spec.copies.is_empty()) {
        for service in Vec::from_iter(spec.services.keys().cloned()) {
            follow_service(present, spec, &service);
        }
    }
}

fn follow_service(present: &Project, spec: &mut ProjectSpec, service: &ServiceName) {
    let had = mounted_volumes(present.spec(), service);
    for (key, name) in
        mounted_volumes(spec, service).into_iter().filter(|(_, name)| had.values().all(|old| old != name))
    {
        let Some((earlier, earlier_key)) = present.last_mounting(service, &name) else { continue };
        if let Some(then) = earlier.copies.get(&earlier_key).cloned() {
            // What the present file asks for this volume is the later wish.
            let now = spec.copies.remove(&key).unwrap_or_default();
            let (standby, backup) = (now.standby.or(then.standby), now.backup.or(then.backup));
            spec.copies
                .insert(key, CopyPolicy { standby, backup, max_pause_ms: now.max_pause_ms.or(then.max_pause_ms) });
        }
        let mounted =
            BTreeSet::from_iter(spec.services.keys().flat_map(|other| mounted_volumes(spec, other).into_keys()));
        for left in had.keys().filter(|left| !mounted.contains(*left) && !earlier.copies.contains_key(*left)) {
            spec.copies.remove(left);
        }
    }
}
