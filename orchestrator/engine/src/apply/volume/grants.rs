//! What an admin allows for all copies of a volume: other projects, and foreign writers.

use proto_model::id::ProjectName;
use proto_model::inventory::{describe, is_path};
use proto_model::limits::VOLUME_GRANTS_MAX;
use std::sync::Arc;

use super::edit::retry_blocked;
use super::records::follow_manifest;
use crate::apply::done;
use crate::model::volume::title;
use crate::model::{EventKind, EventSubject, Grantee, Volume, VolumeGrants, VolumeKey};
use crate::outcome::{Outcome, Rejection};
use crate::state::State;

pub(in crate::apply) fn grant(
    state: &mut State,
    project: &ProjectName,
    name: &str,
    grantee: &Grantee,
    granted: bool,
) -> Outcome {
    if let Err(why) = check(state, name, grantee, granted) {
        return Outcome::Rejected(Rejection::WrongState(format!("{} {why}", describe(name))));
    }
    if !set(state, name, grantee, granted) {
        return done(state, false);
    }
    let message = match (grantee, granted) {
        (Grantee::Project(other), true) => format!("project {other} may now mount the volume"),
        (Grantee::Project(other), false) => format!("project {other} may no longer mount the volume"),
        (Grantee::Writer(container), true) => format!("the container `{container}` may now write to the volume"),
        (Grantee::Writer(container), false) => format!("the container `{container}` may no longer write to the volume"),
    };
    state.record(EventSubject::in_project(project, title(project, name)), EventKind::VolumeAccess, message);
    for node in state.records_of(name).filter(|_| granted).map(|copy| copy.key.node).collect::<Vec<_>>() {
        retry_blocked(state, node, name);
    }
    done(state, true)
}

fn check(state: &State, name: &str, grantee: &Grantee, granted: bool) -> Result<(), String> {
    let is_known = || {
        state.records_of(name).next().is_some()
            || state.found_on(name).next().is_some()
            || state.services().any(|service| service.mounts(name))
    };
    let count = state.grants(name).map_or(0, |grants| grants.projects.len() + grants.writers.len());
    match grantee {
        Grantee::Project(_) if is_path(name) => Err("belongs to no project, so it need not be shared".into()),
        _ if granted && !is_known() => Err("does not exist; `ctl volume list` shows the volumes".into()),
        _ if granted && count >= VOLUME_GRANTS_MAX => {
            Err(format!("already allows {count} projects and containers to use it, which is the maximum"))
        }
        Grantee::Project(_) if granted && has_several_owners(state, name) => {
            Err("cannot be shared, because the name is ambiguous: several projects' volumes on different nodes have \
                 it"
            .into())
        }
        Grantee::Project(other) if !granted => check_revocation(state, name, other),
        _ => Ok(()),
    }
}

/// That was possible before `INVENTORIES`.
fn has_several_owners(state: &State, name: &str) -> bool {
    let is_guest = |project: &ProjectName| state.grants(name).is_some_and(|grants| grants.projects.contains(project));
    let mut projects = state.records_of(name).filter(|volume| !volume.external).map(|volume| &volume.key.project);
    projects.any(|project| !is_guest(project) && state.recorded_owner(name) != Some(project))
}

fn check_revocation(state: &State, name: &str, guest: &ProjectName) -> Result<(), String> {
    for service in state.services_of(guest) {
        if service.mounts(name) {
            return Err(format!("is still mounted by {}; change or delete that service first", service.key));
        }
        if service.would_mount_after_rollback(name) {
            return Err(format!(
                "will be mounted again if the update of {} fails; wait for the update to finish",
                service.key
            ));
        }
    }
    Ok(())
}

/// Returns whether that is a change.
pub(super) fn set(state: &mut State, name: &str, grantee: &Grantee, granted: bool) -> bool {
    let mut grants = state.grants(name).cloned().unwrap_or_default();
    let changed = match (grantee, granted) {
        (Grantee::Project(project), true) => grants.projects.insert(project.clone()),
        (Grantee::Project(project), false) => grants.projects.remove(project),
        (Grantee::Writer(container), true) => grants.writers.insert(container.clone()),
        (Grantee::Writer(container), false) => grants.writers.remove(container),
    };
    let owner = owner(state, name, grantee);
    if let (Grantee::Project(project), Some(owner), true) = (grantee, &owner, changed && !granted) {
        return_copies(state, name, project, owner);
    }
    grants.owner = owner.filter(|_| !grants.projects.is_empty());
    if grants == VolumeGrants::default() {
        state.volume_grants.remove(name);
    } else {
        state.volume_grants.insert(name.to_owned(), Arc::new(grants));
    }
    changed
}

/// `None` if no project of the cluster has had the volume yet, as with one of Docker Compose.
fn owner(state: &State, name: &str, grantee: &Grantee) -> Option<ProjectName> {
    let is_guest = |project: &ProjectName| {
        matches!(grantee, Grantee::Project(guest) if guest == project) || state.takes_part_in_sharing(project, name)
    };
    let naming = || state.services().find(|s| s.mounts(name) && !is_guest(&s.key.project)).map(|s| &s.key.project);
    state.recorded_owner(name).or_else(naming).cloned().or_else(|| state.labelled_owner(name))
}

/// The copies that a project made of a shared volume are the owner's once the sharing ends. One that the owner does not
/// use is abandoned.
fn return_copies(state: &mut State, name: &str, from: &ProjectName, owner: &ProjectName) {
    let copies = Vec::from_iter(state.records_of(name).filter(|v| v.key.project == *from && from != owner).cloned());
    let has_current = state.records_of(name).any(|volume| volume.key.project == *owner && volume.is_live());
    for copy in copies {
        let is_used = state.tasks_using(&copy).any(|task| task.service.project != *from);
        let abandoned = copy.abandoned || has_current && !is_used;
        state.remove_volume(&copy.key);
        if state.record_on(owner, name, copy.key.node).is_none() {
            let key = VolumeKey::unnamed(owner, name, copy.key.node);
            state.insert_volume(Volume {
                key,
                abandoned,
                is_primary: copy.is_primary && !abandoned,
                modified: state.revision,
                ..(*copy).clone()
            });
        }
    }
    follow_manifest(state, owner);
}
