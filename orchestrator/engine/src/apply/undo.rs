//! `ctl rollout undo`: makes a new release from an earlier one, for one service or for a whole project.

use proto_model::id::{ProjectName, ServiceKey, ServiceName};
use proto_model::spec::{BlobKind, ServiceSpec};
use proto_model::states::ReleaseOutcome;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::{copy_policies, image_records, release};
use crate::model::project::restore_service;
use crate::model::{Origin, Project, Release, Service};
use crate::notice::{NoticeKind, Notices};
use crate::outcome::{Outcome, Rejection};
use crate::state::State;
use crate::words::first_few;
use proto_model::compat::versions::UNDO_TO_SERVED;

pub(super) fn service(state: &mut State, project: &Project, service: &Service, to: Option<u64>) -> Outcome {
    let (name, skips) = (&service.key.service, state.version >= UNDO_TO_SERVED);
    let is_earlier = |release: &Release| {
        release.spec.services.get(name).is_some_and(|spec| *spec != *service.spec)
            && (!skips || has_served(project, release, name))
    };
    let none = match skips {
        true => {
            "the history has no successful release with a different configuration of this service; see `ctl \
             rollout history SERVICE`"
        }
        false => {
            "the history has no release with a different configuration of this service; see `ctl rollout \
             history SERVICE`"
        }
    };
    let found = choose(project, to, is_earlier, none).and_then(|release| match release.spec.services.get(name) {
        Some(before) => Ok((release, before)),
        None => Err(format!("release {} has no service `{name}`", release.number)),
    });
    let (release, before) = match found {
        Ok(found) => found,
        Err(problem) => return Outcome::Rejected(Rejection::NoRollout { service: service.key.clone(), problem }),
    };
    let mut spec = (**project.spec()).clone();
    restore_service(&mut spec, &release.spec, name);
    let origin = Origin::Undone { service: name.clone(), to: release.number };
    let mut notices = Notices::default();
    notices.add(NoticeKind::Information, skips.then(|| describe(name, release, before)));
    notices.add(NoticeKind::Information, earlier_secrets(name, &service.spec, before));
    notices.add(NoticeKind::AboutData, copy_policies::notices(state, project, &spec, &origin));
    notices.add(NoticeKind::AboutData, image_records::undo_notice(state, project, release.number, &spec));
    release::admit_and_put(state, Some(project), spec, origin, &mut notices)
}

/// Services that the earlier release lacks stay, and deleted ones stay deleted: an undo changes versions, not the set.
pub(super) fn project(state: &mut State, name: &ProjectName, to: Option<u64>) -> Outcome {
    let Some(project) = state.project(name).filter(|project| project.deletion.is_none()).cloned() else {
        return Outcome::Rejected(Rejection::NoProject(name.clone()));
    };
    let present = Arc::clone(project.spec());
    let changes = |release: &Release| -> Vec<ServiceName> {
        let differs =
            |name: &&ServiceName| release.spec.services.get(*name).is_some_and(|s| *s != present.services[*name]);
        present.services.keys().filter(differs).cloned().collect()
    };
    let revives =
        |release: &Release| project.before_pruning(project.release).is_some_and(|it| it.number == release.number);
    let is_earlier = |release: &Release| {
        let names = changes(release);
        (!names.is_empty() || revives(release)) && names.iter().all(|name| has_served(&project, release, name))
    };
    let none = "the history has no successful release that differs from the current one; see `ctl rollout history \
                SERVICE`";
    let release = match choose(&project, to, is_earlier, none) {
        Ok(release) => release,
        Err(problem) => return Outcome::Rejected(Rejection::WrongState(format!("project `{name}`: {problem}"))),
    };
    let (mut spec, mut notices) = ((*present).clone(), Vec::new());
    for service in changes(release) {
        let (before, key) = (&release.spec.services[&service], ServiceKey { project: name.clone(), service });
        restore_service(&mut spec, &release.spec, &key.service);
        notices.push(describe(&key.service, release, before));
        notices.extend(earlier_secrets(&key.service, &present.services[&key.service], before));
        notices
            .extend(state.service(&key).filter(|s| s.is_stopped()).map(|_| format!("`{}` stays stopped", key.service)));
    }
    if revives(release) && super::rollout::undo_renames(&project, project.release, &mut spec) {
        notices.push(format!("the services that release {} has removed return, and its new ones go", project.release));
    }
    let added = spec.services.keys().filter(|name| !release.spec.services.contains_key(*name));
    notices.extend(added.map(|name| format!("`{name}` is not in release {}, and stays as it is", release.number)));
    let origin = Origin::ProjectUndone { to: release.number };
    let mut all = Notices::default();
    all.add(NoticeKind::Information, notices);
    all.add(NoticeKind::AboutData, copy_policies::notices(state, &project, &spec, &origin));
    all.add(NoticeKind::AboutData, image_records::undo_notice(state, &project, release.number, &spec));
    release::admit_and_put(state, Some(&project), spec, origin, &mut all)
}

fn choose<'a>(
    project: &'a Project,
    to: Option<u64>,
    is_earlier: impl Fn(&Release) -> bool,
    none: &str,
) -> Result<&'a Release, String> {
    let Some(number) = to else {
        return project.releases.iter().rev().find(|release| is_earlier(release)).ok_or_else(|| none.to_owned());
    };
    project.releases.iter().find(|release| release.number == number).ok_or_else(|| {
        let kept = Vec::from_iter(project.releases.iter().map(|release| release.number.to_string()));
        format!("release {number} is not in the history; available releases: {}", kept.join(", "))
    })
}

/// A release has an outcome for each service whose update it has ended. Without one, the containers are those of the
/// release before, or a later release with the same containers has taken the update over.
fn has_served(project: &Project, release: &Release, name: &ServiceName) -> bool {
    let was_rolled_back = project.releases.iter().any(|other| other.rollback_of() == Some(release.number));
    let container = |release: &Release| release.spec.services.get(name).map(|spec| Arc::clone(&spec.container));
    let earlier = project.releases.iter().rev().skip_while(|other| other.number > release.number);
    let later = project.releases.iter().skip_while(|other| other.number <= release.number);
    let is_alike = |other: &&Release| container(other) == container(release);
    let verdict = earlier.take_while(is_alike).chain(later.take_while(is_alike)).find_map(|other| {
        Some(match ReleaseOutcome::parse(other.outcome_of(name)?.0) {
            // The release that a rollback makes has the same outcome as the one that failed.
            Some(ReleaseOutcome::RolledBack) => other.rollback_of().is_some(),
            outcome => outcome == Some(ReleaseOutcome::Done),
        })
    });
    !was_rolled_back && verdict.unwrap_or(true)
}

fn describe(name: &ServiceName, release: &Release, spec: &ServiceSpec) -> String {
    let rollback = match release.origin {
        Origin::RolledBack { to, .. } => format!(" (which had itself restored release {to})"),
        _ => String::new(),
    };
    format!("`{name}` is rolled back to release {}{rollback}, with image {}", release.number, spec.container.image)
}

/// The earlier value may be a password that has since been changed in the database, or revoked.
fn earlier_secrets(name: &ServiceName, present: &ServiceSpec, restored: &ServiceSpec) -> Option<String> {
    let sealed = |spec: &ServiceSpec| {
        let secrets = spec.container.contents().filter(|(kind, ..)| *kind == BlobKind::Secret);
        BTreeMap::from_iter(secrets.map(|(_, name, digest)| (name.to_owned(), digest.clone())))
    };
    let now = sealed(present);
    let changed =
        sealed(restored).into_iter().filter(|(key, digest)| now.get(key).is_some_and(|other| other != digest));
    let keys = Some(first_few(changed.map(|(key, _)| key), 5)).filter(|keys| !keys.is_empty())?;
    Some(format!("`{name}` gets the earlier sealed value of {keys} back; what is stored stays as it is"))
}
