//! Records since when a service has each of its names, so that a newcomer to a shared network takes none over.

use proto_model::endpoint::name_key;
use proto_model::revision::Revision;
use proto_model::spec::ProjectSpec;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::model::Service;
use crate::networking::networks::{has_named_network, names};
use crate::state::{ISOLATION, State};

/// For a project whose services were just put.
pub(super) fn date(before: &State, state: &mut State, spec: &ProjectSpec) {
    if state.version() < ISOLATION || !spec.services.values().any(has_named_network) {
        return;
    }
    for service in Vec::from_iter(state.services_of(&spec.name).cloned()) {
        let old = before.service(&service.key);
        let (had, has) = (old.map(|old| names(before, old)).unwrap_or_default(), names(state, &service));
        if had == has && old.is_some_and(|old| old.spec == service.spec) {
            continue;
        }
        let mut dates = BTreeMap::new();
        for named in &has {
            let key = name_key(&named.0, &named.1);
            let earlier = service.names_since.as_ref().map_or(Some(Revision(0)), |known| known.get(&key).copied());
            dates.insert(key, earlier.filter(|_| had.contains(named)).unwrap_or(state.revision));
        }
        let dated = Service { names_since: Some(dates), ..(*service).clone() };
        state.services.insert(service.key.clone(), Arc::new(dated));
    }
}
