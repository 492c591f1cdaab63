//! Keeps track of the commit that each service comes from, through applies, partial applies and rollbacks.
//!
//! A source is no part of a spec, so a new commit alone makes no release and replaces no container.

use proto_model::id::{ProjectName, ServiceName};
use proto_model::release_source::ReleaseSource;
use proto_model::spec::ProjectSpec;
use std::collections::BTreeSet;
use std::sync::Arc;

use crate::model::project::{SOURCES_MAX, ServiceSources};
use crate::model::{Origin, Project, Release};
use crate::state::State;

/// The sources of a release that is about to follow the present one. After an apply, `record` completes them.
pub(super) fn inherited(
    present: &Project,
    spec: &ProjectSpec,
    origin: &Origin,
) -> (Option<ReleaseSource>, ServiceSources) {
    let (to, only) = match origin {
        Origin::RolledBack { to, .. } | Origin::ProjectUndone { to } => (*to, None),
        Origin::Undone { service, to } => (*to, Some(service)),
        Origin::Scaled { service, .. } => (present.release, Some(service)),
        _ => (present.release, None),
    };
    let restored = present.numbered(to);
    let source_of = |name: &ServiceName| {
        let container = &spec.services.get(name)?.container;
        let has_it = |release: &&Release| release.spec.services.get(name).is_some_and(|s| s.container == *container);
        let preferred = restored.filter(|_| only.is_none_or(|only| only == name));
        preferred.into_iter().chain(present.releases.iter().rev()).find(has_it)?.source_of(name)
    };
    let main = only.map_or(restored.and_then(Release::main_source), source_of);
    let sources = grouped(main, spec, source_of);
    (sources.first().filter(|_| *origin != Origin::Applied).map(|(source, _)| source.clone()), sources)
}

/// Notes that the `applied` services come from `source`. `before` is the project's release before the apply.
pub(super) fn record(
    state: &mut State,
    name: &ProjectName,
    applied: &BTreeSet<ServiceName>,
    source: Option<&ReleaseSource>,
    before: u64,
) {
    let Some(release) = state.project(name).and_then(|project| project.releases.last()) else { return };
    let is_new = release.number != before;
    // The same files from outside a checkout are still those of the known commit.
    if source.is_none() && (!is_new || release.service_sources.is_empty()) {
        return;
    }
    let sources =
        grouped(source, &release.spec, |name| if applied.contains(name) { source } else { release.source_of(name) });
    if let Some(release) = state.projects.get_mut(name).and_then(|project| Arc::make_mut(project).releases.last_mut()) {
        release.service_sources = sources;
        if is_new {
            release.source = source.cloned();
        }
    }
}

fn grouped<'a>(
    main: Option<&ReleaseSource>,
    spec: &ProjectSpec,
    source_of: impl Fn(&ServiceName) -> Option<&'a ReleaseSource>,
) -> ServiceSources {
    let mut groups = ServiceSources::from_iter(main.map(|main| (main.clone(), BTreeSet::new())));
    for (name, source) in spec.services.keys().filter_map(|name| Some((name.clone(), source_of(name)?))) {
        match groups.iter_mut().find(|(known, _)| known == source) {
            Some((_, services)) => _ = services.insert(name),
            None => groups.push((source.clone(), [name].into())),
        }
    }
    groups.retain(|(_, services)| !services.is_empty());
    groups.truncate(SOURCES_MAX);
    groups
}
