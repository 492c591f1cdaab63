//! Sets and removes the stored variables of a project. A change is made whole, or not at all.
//!
//! Also keeps track of which changes a release has.

use proto_model::compat::versions::VARIABLE_CHANGES;
use proto_model::fingerprint;
use proto_model::id::ProjectName;
use proto_model::revision::Revision;
use proto_model::variable::{StoredValue, StoredVariable, VARIABLES_MAX, VARIABLES_MAX_BYTES};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::model::{Origin, Project, ProjectSettings, VariablesChange};
use crate::state::State;

/// How many removals that no release has yet are remembered. The newest are enough to show that one is due.
pub const REMOVED_VARIABLES_KEPT: usize = 50;

pub(super) fn change(state: &State, settings: &mut ProjectSettings, change: &VariablesChange) -> Result<(), String> {
    let before = settings.variables.clone();
    for name in &change.unset {
        if settings.variables.remove(name).is_none() && !settings.unconfirmed.names.contains(name) {
            return Err(format!("there is no variable `{name}`; see `ctl env list`"));
        }
    }
    for (name, value) in &change.set {
        let new = || StoredVariable { value: value.clone(), env_files: BTreeSet::new(), changed_at: state.wall };
        let variable = settings.variables.entry(name.clone()).or_insert_with(new);
        if variable.value != *value {
            let joins = change.env_file.as_ref().is_some_and(|file| !variable.env_files.contains(file));
            if let Some(other) = variable.env_files.first().filter(|_| joins) {
                return Err(format!(
                    "`{name}` is stored with another value for the env_file `{other}`, and a project has one value \
                     for each name; move one of the two to its service's `environment`, with a variable of another name"
                ));
            }
            (variable.value, variable.changed_at) = (value.clone(), state.wall);
        }
        variable.env_files.extend(change.env_file.clone());
    }
    let sealed = settings.variables.values().filter_map(|variable| state.blob(variable.value.digest()?));
    let bytes = settings.plain_variable_bytes() + sealed.map(|blob| blob.content.size()).sum::<usize>();
    if settings.variables.len() > VARIABLES_MAX || bytes > VARIABLES_MAX_BYTES {
        return Err(format!(
            "a project may store at most {VARIABLES_MAX} variables, with {VARIABLES_MAX_BYTES} bytes in total; \
             remove some with `ctl env unset KEY`"
        ));
    }
    for name in change.set.keys().chain(&change.unset) {
        settle(settings, name, state.revision);
    }
    if state.version >= VARIABLE_CHANGES {
        note_changes(settings, &before, state.revision);
    }
    Ok(())
}

/// Accepts the variables and secrets as a restore has left them.
pub(super) fn confirm(state: &State, settings: &mut ProjectSettings) {
    for name in settings.unconfirmed.names.clone() {
        settle(settings, &name, state.revision);
    }
    settings.unconfirmed.unnamed.clear();
    settings.outdated_secrets.clear();
}

/// Whatever was decided, the value may not be the one that runs.
fn settle(settings: &mut ProjectSettings, name: &str, revision: Revision) {
    settings.unconfirmed.unnamed.remove(&fingerprint::of_name(name));
    if settings.unconfirmed.names.remove(name) && settings.variables.contains_key(name) {
        settings.variable_changes.insert(name.to_owned(), revision);
    }
}

fn note_changes(settings: &mut ProjectSettings, before: &BTreeMap<String, StoredVariable>, revision: Revision) {
    let ProjectSettings { variables, variable_changes, reads_committed_env, .. } = settings;
    *reads_committed_env = !variables.is_empty() && (*reads_committed_env || before.is_empty());
    let changed = before.keys().chain(variables.keys()).filter(|name| before.get(*name) != variables.get(*name));
    variable_changes.extend(changed.map(|name| (name.clone(), revision)));
    let mut removed =
        Vec::from_iter(variable_changes.clone().into_iter().filter(|(name, _)| !variables.contains_key(name)));
    removed.sort_by_key(|(_, at)| Reverse(*at));
    removed.iter().skip(REMOVED_VARIABLES_KEPT).for_each(|(name, _)| _ = variable_changes.remove(name));
}

/// After an apply of the whole project, whose client has read the variables at this revision.
pub(super) fn note_deployed(state: &mut State, project: &ProjectName, read_at: Option<Revision>) {
    let Some(mut settings) = state.settings_of(Some(project)).cloned() else { return };
    let revision = read_at.unwrap_or(state.revision).min(settings.variables_revision());
    if settings.variable_changes.is_empty() {
        return;
    }
    state.edit_last_release(project, |release| release.variables_revision = revision);
    let ProjectSettings { variables, variable_changes, .. } = &mut settings;
    variable_changes.retain(|name, at| variables.contains_key(name) || *at > revision);
    state.put_settings(Some(project), settings);
}

/// For a release that is not applied from a file. One that restores an earlier release may have that one's values.
pub(super) fn inherited_revision(present: &Project, origin: &Origin) -> Revision {
    let of = |number: u64| present.numbered(number).map(|release| release.variables_revision).unwrap_or_default();
    match origin {
        Origin::RolledBack { to, .. } | Origin::ProjectUndone { to } | Origin::Undone { to, .. } => {
            of(*to).min(of(present.release))
        }
        _ => of(present.release),
    }
}

/// For the audit. It has no value, because even a plain one may be a password that was marked by mistake.
pub(super) fn describe(change: &VariablesChange) -> String {
    let set = |(name, value): (&String, &StoredValue)| {
        format!("set {name}{}", if value.plain().is_some() { " (plain)" } else { "" })
    };
    Vec::from_iter(change.set.iter().map(set).chain(change.unset.iter().map(|name| format!("unset {name}")))).join(", ")
}
