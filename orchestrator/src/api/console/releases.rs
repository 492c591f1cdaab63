//! The API view of releases: who made each, and what it changed.

use proto::id::{ServiceKey, ServiceName};
use proto::states::ReleaseChange;
use proto::v1;
use std::cmp::Reverse;
use std::collections::BTreeSet;

use crate::access::CallContext;
use crate::api::difference::between_releases;
use crate::api::rollout::{origin_words, release_view};
use crate::engine::State;
use crate::engine::model::service::volumes_used;
use crate::engine::model::{Origin, Project, Release};

const RELEASES_DEFAULT: u32 = 20;
const RELEASES_MAX: u32 = 50;
/// For each release.
const FIELDS_MAX: usize = 40;
const TEXT_MAX_BYTES: usize = 200;
/// What a viewer also sees in a snapshot. Any other value may hold a password.
const SHOWN_TO_VIEWERS: [&str; 3] = ["image", "image (content)", "deploy.replicas"];

pub(super) fn newest(state: &State, request: &v1::GetReleasesRequest, call: &CallContext) -> Vec<v1::ProjectRelease> {
    let asked = call.projects(&request.project);
    let projects = state.projects().filter(|p| asked.has(p.name.as_str()));
    let mut all = Vec::from_iter(projects.flat_map(|p| (0..p.releases.len()).map(move |place| (p, place))));
    // The releases of one project are in the order of their numbers, whatever the clock did.
    all.sort_by_key(|(p, place)| Reverse((p.releases[..=*place].iter().map(|release| release.at).max(), *place)));
    all.truncate(if request.limit == 0 { RELEASES_DEFAULT } else { request.limit.min(RELEASES_MAX) } as usize);
    all.into_iter().map(|(project, place)| view(state, project, place, !call.deploys(&project.name))).collect()
}

fn view(state: &State, project: &Project, place: usize, is_viewer: bool) -> v1::ProjectRelease {
    let (release, before) = (&project.releases[place], project.releases[..place].last());
    let changes_unknown = before.is_none() && release.number > 1;
    let compared = before.into_iter().chain([release]).filter(|_| !changes_unknown);
    let (mut services, mut left, mut cut) = (Vec::new(), FIELDS_MAX, false);
    for name in BTreeSet::from_iter(compared.flat_map(|one| one.spec.services.keys())) {
        let Some(change) = change(before, release, name) else { continue };
        let before = before.filter(|_| change == ReleaseChange::Changed && !cut);
        let mut fields = before.map(|before| between_releases([&before.spec, &release.spec], name)).unwrap_or_default();
        cut |= fields.len() > left;
        fields.truncate(left);
        left -= fields.len();
        let service = state.service(&ServiceKey { project: project.name.clone(), service: name.clone() });
        let rollout =
            service.zip(release.spec.services.get(name)).map(|(s, spec)| release_view(project, s, release, spec));
        let v1::Release { outcome, cause, .. } = rollout.unwrap_or_default();
        let fields = fields.into_iter().map(|field| shown(field, is_viewer)).collect();
        services.push(v1::ReleasedService {
            service: name.to_string(),
            change: change.to_string(),
            fields,
            outcome,
            cause,
        });
    }
    v1::ProjectRelease {
        project: project.name.to_string(),
        number: release.number,
        at_unix_ms: release.at.0,
        who: release.author.clone(),
        source: release.source.as_ref().map(Into::into),
        what: origin_words(&release.origin),
        restart: matches!(release.origin, Origin::Restarted { .. }),
        rollback_of: release.rollback_of().unwrap_or(0),
        services,
        changes_unknown,
        cut,
    }
}

fn change(before: Option<&Release>, release: &Release, name: &ServiceName) -> Option<ReleaseChange> {
    let specs = [before, Some(release)].map(|release| {
        let project = &release?.spec;
        project.services.get(name).map(|spec| (spec, volumes_used(spec, &project.volumes)))
    });
    match specs {
        [None, _] => Some(ReleaseChange::Created),
        [_, None] => Some(ReleaseChange::Removed),
        [old, new] if old != new => Some(ReleaseChange::Changed),
        _ => matches!(&release.origin, Origin::Restarted { services } if services.contains(name))
            .then_some(ReleaseChange::Restarted),
    }
}

fn shown(change: v1::FieldChange, is_viewer: bool) -> v1::FieldChange {
    let hidden = change.hidden || is_viewer && !SHOWN_TO_VIEWERS.contains(&change.field.as_str());
    let short = |text: String| match text.floor_char_boundary(TEXT_MAX_BYTES) {
        end if end < text.len() => format!("{}…", &text[..end]),
        _ => text,
    };
    let [before, after] = [change.before, change.after].map(|value| value.filter(|_| !hidden).map(short));
    v1::FieldChange { field: short(change.field), before, after, hidden }
}
