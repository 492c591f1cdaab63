//! Keeps track of the commit that each service comes from, through applies, partial applies and rollbacks.
//!
//! A "source" here is such a commit (`ReleaseSource`). It is not part of the spec,
//! so a new commit alone makes no release and replaces no container.

use proto_model::id::{ProjectName, ServiceName};
use proto_model::release_source::ReleaseSource;
use proto_model::spec::ProjectSpec;
use std::collections::BTreeSet;
use std::sync::Arc;

use crate::model::project::{SOURCES_MAX, ServiceSources};
use crate::model::{Origin, Project, Release};
use crate::state::State;

/// The commit of the next release and those of its services, as far as earlier releases tell them. An apply brings a
/// commit of its own, which `record` adds afterwards.
pub(super) fn inherited(
    present: &Project,
    spec: &ProjectSpec,
    origin: &Origin,
) -> (Option<ReleaseSource>, ServiceSources) {
    let (based_on, only_service) = match origin {
        Origin::ImagesUpdated { .. } if let Some(last) = present.releases.last() => {
            return (last.main_source().cloned(), last.service_sources.clone());
        }
        Origin::RolledBack { to, .. } | Origin::ProjectUndone { to } => (*to, None),
        Origin::Undone { service, to } => (*to, Some(service)),
        Origin::Scaled { service, .. } => (present.release, Some(service)),
        _ => (present.release, None),
    };
    let base = present.numbered(based_on);
    // A service takes its commit from a release that has the same container: from the base, or else from the newest.
    let source_of = |name: &ServiceName| {
        let container = &spec.services.get(name)?.container;
        let has_same_container =
            |release: &&Release| release.spec.services.get(name).is_some_and(|s| s.container == *container);
        let is_affected = only_service.is_none_or(|only| only == name);
        let preferred = if is_affected { base } else { None };
        preferred.into_iter().chain(present.releases.iter().rev()).find(has_same_container)?.source_of(name)
    };
    let main = match only_service {
        Some(service) => source_of(service),
        None => base.and_then(Release::main_source),
    };
    let sources = group_by_source(main, spec, source_of);
    let of_release = if *origin == Origin::Applied { None } else { sources.first() };
    (of_release.map(|(source, _)| source.clone()), sources)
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
    // An apply from outside a checkout has no commit. If it changes nothing, the known commits still hold.
    if source.is_none() && (!is_new || release.service_sources.is_empty()) {
        return;
    }
    let sources =
        group_by_source(
            source,
            &release.spec,
            |name| if applied.contains(name) { source } else { release.source_of(name) },
        );
    if let Some(release) = state.projects.get_mut(name).and_then(|project| Arc::make_mut(project).releases.last_mut()) {
        release.service_sources = sources;
        if is_new {
            release.source = source.cloned();
        }
    }
}

/// The services of each commit, with `main` first.
fn group_by_source<'a>(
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
