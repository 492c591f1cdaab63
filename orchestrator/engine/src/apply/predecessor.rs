//! Keeps what belongs to a deleted project from the next project of that name.
//!
//! # Guarantees
//! - Its previews, alerts, silences and pulled images end with it, and its source belongs to no project until a caller
//!   with a role in all projects resumes it.
//! - What it keeps, such as volumes and stored variables, passes on only through an apply by whoever has deleted it, by
//!   a caller with a role in all projects, or by a source that such a caller has set up since.

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use proto_model::compat::versions::PROJECT_IDENTITY;
use proto_model::id::ProjectName;
use proto_model::identity::Subject;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::audit::DELETION_CALL;
use super::{alerts, preview, source};
use crate::command::{Command, Stamped};
use crate::model::preview::{Preview, PreviewChange, PreviewPolicy};
use crate::model::source::{CALLER_PREFIX, Source};
use crate::model::{
    AlertChange, AlertStep, AuditOutcome, AuditRecord, Identity, Origin, Project, ProjectSettings, Token, TrackedAlert,
    Volume, VolumeKey,
};
use crate::outcome::{Outcome, Rejection};
use crate::state::{Kept, State};
use crate::words::first_few;

const DELETED: &str = "the project was deleted";

/// The parts of State that `follow` compares. A clone of all of it would make each command copy what it changes.
pub(super) struct Before {
    version: u32,
    projects: OrdMap<ProjectName, Arc<Project>>,
    volumes: OrdMap<VolumeKey, Arc<Volume>>,
    settings: OrdMap<Option<ProjectName>, Arc<ProjectSettings>>,
    policies: OrdMap<ProjectName, Arc<PreviewPolicy>>,
    previews: OrdMap<ProjectName, Arc<Preview>>,
    tokens: OrdMap<u64, Arc<Token>>,
    identities: OrdMap<Subject, Arc<Identity>>,
}

impl Before {
    pub(super) fn of(state: &State) -> Before {
        Before {
            version: state.version,
            projects: state.projects.clone(),
            volumes: state.volumes.clone(),
            settings: state.project_settings.clone(),
            policies: state.preview_policies.clone(),
            previews: state.previews.clone(),
            tokens: state.tokens.clone(),
            identities: state.identities.clone(),
        }
    }

    fn keeps_the_same(&self, state: &State) -> bool {
        self.projects.ptr_eq(&state.projects)
            && self.volumes.ptr_eq(&state.volumes)
            && self.settings.ptr_eq(&state.project_settings)
            && self.policies.ptr_eq(&state.preview_policies)
            && self.previews.ptr_eq(&state.previews)
    }
}

/// Refuses a restricted caller what a deleted project has left. The API cannot, if the deletion ends during the call.
pub(super) fn refuse(state: &State, stamped: &Stamped) -> Option<Outcome> {
    let by = stamped.by.as_ref().filter(|by| by.project.is_some() && !by.who.starts_with(CALLER_PREFIX))?;
    let why = match &stamped.command {
        Command::PutProject { spec, .. } | Command::PutRelease { spec, .. }
            if state.is_withheld_from(&spec.name, &by.who) =>
        {
            State::why_withheld(&spec.name)
        }
        Command::ChangeSource { project, .. } if state.stored_source(project)?.is_of_deleted_project => {
            source::no_source(project)
        }
        _ => return None,
    };
    Some(Outcome::Rejected(Rejection::WrongState(why)))
}

pub(super) fn follow(state: &mut State, before: &Before, stamped: &Stamped, outcome: &mut Outcome) {
    if state.version < PROJECT_IDENTITY {
        return;
    } else if before.version < PROJECT_IDENTITY {
        set_earlier_sources_aside(state);
        record_earlier_deletions(state);
    }
    for change in before.projects.diff(&state.projects.clone()) {
        match change {
            DiffItem::Add(_, new) if new.releases.first().is_some_and(|first| first.origin == Origin::Adopted) => {
                begin_history(state, new);
            }
            DiffItem::Update { old: (_, old), new: (_, new) } if old.uid != new.uid => begin_history(state, new),
            DiffItem::Add(name, _) => note_inheritance(state, name, outcome),
            DiffItem::Update { old: (_, old), new: (name, new) }
                if old.deletion.is_none() && new.deletion.is_some() =>
            {
                // A preview keeps nothing.
                if let Some(by) = stamped.by.as_ref().filter(|_| state.preview(name).is_none()) {
                    state.deleted_by.insert(name.clone(), Some(by.who.clone()));
                }
                remove_previews(state, name);
            }
            DiffItem::Update { .. } => {}
            DiffItem::Remove(name, _) => end(state, name),
        }
    }
    if !before.keeps_the_same(state) {
        free_names(state);
    }
    forget_deleters_with_namesakes(state, before);
}

/// A command knows its caller only by name. So that name stops counting when a new token or identity gets it together
/// with a role in the project, whether the earlier one was revoked, has expired or still works.
fn forget_deleters_with_namesakes(state: &mut State, before: &Before) {
    if state.deleted_by.is_empty() {
        return;
    }
    let tokens = before.tokens.diff(&state.tokens).filter_map(|change| match change {
        DiffItem::Add(_, token) => Some((token.principal()?, token.grant.roles())),
        _ => None,
    });
    let operators = before.identities.diff(&state.identities).filter_map(|change| match change {
        DiffItem::Add(_, identity) => Some((identity.principal()?, identity.grant.roles())),
        _ => None,
    });
    for (who, roles) in Vec::from_iter(tokens.chain(operators)) {
        for (name, deleter) in state.deleted_by.clone() {
            if deleter == Some(who.to_string()) && roles.in_project(name.as_str()).is_some() {
                state.deleted_by.insert(name, None);
            }
        }
    }
}

/// Finds the projects that State 12 has deleted, by the audit or by their volumes. Stored values alone prove nothing,
/// since they may be meant for a project's first apply.
fn record_earlier_deletions(state: &mut State) {
    let is_deletion = |record: &&Arc<AuditRecord>| record.call == DELETION_CALL && record.outcome == AuditOutcome::Done;
    let audited = state.audit.after(0).filter(is_deletion);
    let mut deleters: BTreeMap<ProjectName, Option<String>> = audited
        .filter_map(|it| it.project.parse().ok().map(|name: ProjectName| (name.clone(), deleter(state, &name, it))))
        .collect();
    for volume in state.volumes().filter(|volume| !volume.removing && volume.is_own()) {
        deleters.entry(volume.key.project.clone()).or_default();
    }
    deleters.retain(|name, _| {
        let is_deleted = state.project(name).map_or(!state.kept_for(name).is_empty(), |own| own.deletion.is_some());
        is_deleted && state.preview(name).is_none()
    });
    state.deleted_by.extend(deleters);
}

/// `None` if a token or identity has got that caller's name since, as in `forget_deleters_with_namesakes`.
fn deleter(state: &State, name: &ProjectName, record: &AuditRecord) -> Option<String> {
    let tokens = state.tokens().map(|token| (token.made, token.principal(), token.grant.roles()));
    let operators = state.identities().map(|one| (one.enrolled, one.principal(), one.grant.roles()));
    let has_namesake = tokens.chain(operators).any(|(since, who, roles)| {
        since > record.at
            && who.is_some_and(|who| who.to_string() == record.by.who)
            && roles.in_project(name.as_str()).is_some()
    });
    (!has_namesake).then(|| record.by.who.clone())
}

/// Sets aside the paused sources of the projects that State 12 has deleted.
fn set_earlier_sources_aside(state: &mut State) {
    let has_outlived = |name: &ProjectName, source: &Source| {
        let released = source.attempts.iter().rfind(|attempt| attempt.release.is_some());
        let ended = released.and_then(|attempt| attempt.ended_at).filter(|_| source.is_paused);
        ended.is_some_and(|at| state.project(name).is_none_or(|project| at < project.created_at))
    };
    let outlived = state.sources().filter(|(name, source)| has_outlived(name, source));
    for name in Vec::from_iter(outlived.map(|(name, _)| name.clone())) {
        set_source_aside(state, &name);
    }
}

/// The history of a project that an adoption creates begins with its oldest task. What nodes have kept from before that
/// may be of a predecessor.
fn begin_history(state: &mut State, project: &Project) {
    let first_task = state.first_task_of(project);
    state.projects.insert(project.name.clone(), Arc::new(Project { first_task, ..project.clone() }));
}

/// The volumes are not mentioned alone: a deletion says that it keeps them, and the file names those that it uses.
fn note_inheritance(state: &State, name: &ProjectName, outcome: &mut Outcome) {
    let kept = state.kept_for(name);
    if let Outcome::Project { notices, .. } = outcome
        && state.deleted_by.contains_key(name)
        && kept.iter().any(|one| *one != Kept::Volumes)
    {
        let kept = first_few(kept, usize::MAX);
        notices.push(format!("the project and its deployers take over what a deleted project {name} has left: {kept}"));
    }
}

fn remove_previews(state: &mut State, parent: &ProjectName) {
    let live = state.previews_of(parent).filter(|(_, preview)| !preview.is_removing());
    for project in Vec::from_iter(live.map(|(project, _)| project.clone())) {
        // A waiting pull request would take the place.
        source::halt(state, parent, DELETED);
        preview::change(state, parent, &PreviewChange::Remove(project));
    }
}

pub(super) fn end(state: &mut State, name: &ProjectName) {
    // Somebody may have opened one during the deletion.
    remove_previews(state, name);
    if let Some(policy) = state.preview_policies.get_mut(name).map(Arc::make_mut) {
        (policy.pull_requests, policy.listing_problem) = Default::default();
    }
    set_source_aside(state, name);
    end_alerts(state, name);
    if let Some(mut settings) = state.settings_of(Some(name)).cloned() {
        settings.pulled.clear();
        settings.variable_changes.retain(|variable, _| settings.variables.contains_key(variable));
        state.put_settings(Some(name), settings);
    }
}

/// A preview's source goes with the preview.
fn set_source_aside(state: &mut State, name: &ProjectName) {
    if state.preview(name).is_none() {
        source::halt(state, name, DELETED);
        if let Some(source) = state.sources.get_mut(name).map(Arc::make_mut) {
            source.is_of_deleted_project = true;
            (source.own_services, source.leftovers, source.scaled_to_zero) = Default::default();
        }
    }
}

/// An alert that was still fading would stand in for the next project's, and a silence would suppress that.
fn end_alerts(state: &mut State, name: &ProjectName) {
    let mut ended = Vec::new();
    for (key, tracked) in state.alerts.tracked.clone() {
        let Some(mut alert) = tracked.fired.clone() else { continue };
        if alert.project.as_ref() == Some(name) {
            ended.push((key, AlertStep::End));
        } else if alert.affected.contains_key(name) {
            // The entry stays, so that the project's channels get the all-clear.
            Arc::make_mut(&mut alert).affected.insert(name.clone(), Vec::new());
            state.alerts.tracked.insert(key, Arc::new(TrackedAlert { fired: Some(alert), ..(*tracked).clone() }));
        }
    }
    alerts::change(state, &AlertChange::Track(ended));
    let is_own = |subject: &&String| subject.split('/').next() == Some(name.as_str());
    let silences = state.alerts.silences.keys().filter(is_own).filter(|subject| !state.is_cluster_subject(subject));
    for subject in Vec::from_iter(silences.cloned()) {
        state.alerts.silences.remove(&subject);
    }
}

/// Forgets the deletions of which nothing is kept any more, or whose name has a project again.
fn free_names(state: &mut State) {
    for name in Vec::from_iter(state.deleted_by.keys().cloned()) {
        match state.project(&name) {
            Some(project) if project.deletion.is_some() => continue,
            Some(_) => {}
            None if !state.kept_for(&name).is_empty() => continue,
            // Anybody with a role for the name could list and run these until they expire.
            None => {
                for key in Vec::from_iter(state.artifacts.keys().filter(|key| key.project == name).cloned()) {
                    state.artifacts.remove(&key);
                }
            }
        }
        state.deleted_by.remove(&name);
    }
}
