//! Says which other data the services would get from an earlier release, for the question before an undo.

use proto_model::id::ServiceName;
use proto_model::inventory::describe;
use proto_model::spec::ProjectSpec;
use std::collections::BTreeSet;

use orchestrator_engine::model::data::name_of;
use orchestrator_engine::model::project::restore_service;

/// A sentence for each service whose volumes or writable host paths change in an undo of one service, or of all.
pub fn other_data(present: &ProjectSpec, earlier: &ProjectSpec, only: Option<&ServiceName>) -> Vec<String> {
    let mut after = present.clone();
    for (name, service) in &present.services {
        if only.map_or_else(|| earlier.services.get(name) != Some(service), |only| only == name) {
            restore_service(&mut after, earlier, name);
        }
    }
    let sentence = |service: &ServiceName| {
        let (now, then) = (data_of(present, service)?, data_of(&after, service)?);
        let [left, gained] = [now.difference(&then), then.difference(&now)]
            .map(|names| Vec::from_iter(names.map(|name| describe(name))).join(" and "));
        match (&*left, &*gained) {
            ("", "") => None,
            ("", _) => Some(format!("`{service}` gets other data: it mounts {gained} again")),
            (_, "") => Some(format!("`{service}` no longer gets the data in {left}, which is kept")),
            _ => Some(format!(
                "`{service}` gets other data: {gained} instead of {left}. What it has written since stays in {left}"
            )),
        }
    };
    present.services.keys().filter_map(sentence).collect()
}

fn data_of(spec: &ProjectSpec, service: &ServiceName) -> Option<BTreeSet<String>> {
    let mounts = spec.services.get(service)?.container.mounts.iter();
    let of_data = mounts.filter(|mount| mount.volume().is_some() || !mount.read_only);
    Some(of_data.filter_map(|mount| name_of(&spec.name, mount, &spec.volumes)).collect())
}
