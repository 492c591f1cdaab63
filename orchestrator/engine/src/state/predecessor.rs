//! Tells a project apart from its predecessors, the deleted projects that had its name.
//!
//! Roles, events and the nodes' records know a project only by that name, so their readers ask here where a
//! predecessor's part ends.

use proto_model::id::ProjectName;
use proto_model::preview::group_of;
use proto_model::revision::Revision;
use std::collections::BTreeMap;

use super::State;
use crate::model::{EventKind, Project};

/// What a deletion keeps for the next project of that name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kept {
    Volumes,
    Variables,
    Secrets,
    Logins,
    Previews,
}

impl std::fmt::Display for Kept {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Kept::Volumes => "volumes",
            Kept::Variables => "stored variables",
            Kept::Secrets => "stored secrets",
            Kept::Logins => "registry logins",
            Kept::Previews => "settings for previews",
        })
    }
}

impl State {
    /// What a project that was created under this name would take over.
    pub fn kept_for(&self, name: &ProjectName) -> Vec<Kept> {
        let settings = self.settings_of(Some(name));
        // The previews' values outlast `ctl preview disable`, and return with the next `ctl preview enable`.
        let group = group_of(name).ok().filter(|group| self.project(group).is_none());
        let of_group = group.and_then(|group| self.settings_of(Some(&group)));
        let has_previews = self.preview_policy(name).is_some()
            || self.previews_of(name).next().is_some()
            || self.preview_policies().any(|(_, policy)| policy.settings.seed.as_ref() == Some(name))
            || of_group.is_some_and(|it| !(it.variables.is_empty() && it.secrets.is_empty() && it.logins.is_empty()));
        let all = [
            (Kept::Volumes, self.volumes_in(name).any(|volume| volume.is_own())),
            (Kept::Variables, settings.is_some_and(|own| !own.variables.is_empty())),
            (Kept::Secrets, settings.is_some_and(|own| !own.secrets.is_empty())),
            (Kept::Logins, settings.is_some_and(|own| !own.logins.is_empty())),
            (Kept::Previews, has_previews),
        ];
        all.into_iter().filter_map(|(kept, is_there)| is_there.then_some(kept)).collect()
    }

    /// Whether a role for this name gives a caller nothing, because somebody else has deleted a project of that name
    /// whose data is still there.
    pub fn is_withheld_from(&self, name: &ProjectName, who: &str) -> bool {
        self.deleted_by.get(name).is_some_and(|deleter| deleter.as_deref() != Some(who)) && self.project(name).is_none()
    }

    pub fn why_withheld(name: &ProjectName) -> String {
        format!(
            "a deleted project {name} has left volumes, stored values or settings for previews, so a role for that name \
             does not count yet; ask an admin to remove them, or to pass them on by applying the project once"
        )
    }

    /// Tasks with a lower id belong to a predecessor.
    pub fn first_task_of(&self, project: &Project) -> u64 {
        // Tasks that were adopted after a restore can be older than the project's record.
        let tasks = self.services_of(&project.name).flat_map(|service| self.tasks_of(&service.key));
        tasks.map(|task| task.id.0).fold(project.first_task, u64::min)
    }

    /// For each name, the revision up to which its events belong to deleted projects, according to the events after a
    /// number. A project loses its oldest events first, so that of its removal outlasts all earlier ones.
    pub fn ends_of_predecessors(&self, after: u64) -> BTreeMap<String, Revision> {
        let mut ends = BTreeMap::new();
        for (_, event) in self.events_after(after).rev() {
            let Some(name) = self.project_of_event(event).filter(|name| !ends.contains_key(*name)) else { continue };
            let present = name.parse().ok().and_then(|name| self.project(&name));
            // Before its first release, a project has only the events of its source or preview, which are about it as a
            // whole. One about a part, such as a volume, is about what a predecessor has left.
            let is_of_deleted =
                matches!(event.kind, EventKind::ProjectRemoved | EventKind::PreviewRemoved) || event.subject != name;
            if is_of_deleted && present.is_none_or(|project| event.revision < project.uid.created) {
                ends.insert(name.to_owned(), event.revision);
            } else if event.kind == EventKind::ProjectRemoved {
                // An adoption has repeated the deletion, and the present project's events begin with that command.
                ends.insert(name.to_owned(), Revision(event.revision.0.saturating_sub(1)));
            }
        }
        ends
    }
}
