//! Changes the permissions, quota, registry logins and stored secrets of a project, or those that all projects share.

use proto_model::id::{ProjectName, ServiceName};
use proto_model::limits::PROJECT_SETTINGS_MAX;
use proto_model::needs::words;
use proto_model::variable::StoredValue;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::{done, variables};
use crate::admission::pools;
use crate::model::{ProjectSettings, SettingsChange, StoredSecret};
use crate::outcome::{Outcome, Rejection};
use crate::placement::filter::Bytes;
use crate::state::State;

pub(super) fn change(state: &mut State, project: Option<&ProjectName>, change: &SettingsChange) -> Outcome {
    let before = state.settings_of(project).cloned().unwrap_or_default();
    match changed(state, before.clone(), change) {
        Err(why) => Outcome::Rejected(Rejection::WrongState(why)),
        Ok(mut after) => {
            if project.is_none_or(|project| state.project(project).is_none() && state.source(project).is_none()) {
                // Without a release, there is nothing from which a variable has yet to be removed.
                after.variable_changes.retain(|name, _| after.variables.contains_key(name));
            }
            if let Some(problem) = pools::admit_settings(state, project, &after) {
                return Outcome::Rejected(Rejection::WrongState(format!("{}; {}", problem.message, problem.hint)));
            }
            let changed = after != before;
            state.put_settings(project, after);
            done(state, changed)
        }
    }
}

fn changed(state: &State, mut settings: ProjectSettings, change: &SettingsChange) -> Result<ProjectSettings, String> {
    match change {
        SettingsChange::Permissions { grant, revoke } => settings.granted = &(&settings.granted | grant) - revoke,
        SettingsChange::Quota(quota) => settings.quota = *quota,
        SettingsChange::Variables(change) => variables::change(state, &mut settings, change)?,
        SettingsChange::ConfirmVariables => variables::confirm(state, &mut settings),
        SettingsChange::Limit { pool, bytes: Some(bytes) } => _ = settings.limits.insert(*pool, *bytes),
        SettingsChange::Limit { pool, bytes: None } => _ = settings.limits.remove(pool),
        SettingsChange::PutLogin { registry, login } => _ = settings.logins.insert(registry.clone(), login.clone()),
        SettingsChange::RemoveLogin { registry } => {
            let none = || {
                format!(
                    "there is no such login for {registry}; see `ctl registry list`, and use -p for a \
                     login that belongs to a project"
                )
            };
            settings.logins.remove(registry).ok_or_else(none)?;
        }
        SettingsChange::PutSecret { name, digest, replace } => match settings.secrets.get(name) {
            Some(known) if known.digest == *digest => {}
            Some(_) if !replace => {
                return Err(format!(
                    "secret `{name}` already exists with different content; use --replace to change it"
                ));
            }
            _ => {
                _ = settings
                    .secrets
                    .insert(name.clone(), StoredSecret { digest: digest.clone(), created_at: state.wall })
            }
        },
        SettingsChange::RemoveSecret { name } => {
            let none = || format!("there is no such secret `{name}`; see `ctl secret list`");
            settings.secrets.remove(name).ok_or_else(none)?;
        }
        SettingsChange::Pulled { image, digest } => {
            if settings.pulled.len() >= PROJECT_SETTINGS_MAX {
                settings.pulled.pop_first();
            }
            settings.pulled.insert(image.clone(), digest.clone());
        }
    }
    if settings.logins.len().max(settings.secrets.len()) > PROJECT_SETTINGS_MAX {
        return Err(format!(
            "at most {PROJECT_SETTINGS_MAX} secrets and the same number of registry logins are allowed; remove some"
        ));
    }
    if settings.blobs().any(|digest| state.blob(digest).is_none()) {
        return Err("the server failed to store the secret or password; try again".to_owned());
    }
    Ok(settings)
}

/// What `ctl pull` has fetched counts for one release. After a rollback, the next apply does not try it again.
/// If `only` some services were applied, what was pulled for the others still waits for their release.
pub(super) fn forget_pulled(state: &mut State, project: &ProjectName, only: Option<&BTreeSet<ServiceName>>) {
    let Some(spec) = state.project(project).map(|project| Arc::clone(project.spec())) else { return };
    let Some(settings) = state.settings_of(Some(&spec.name)).filter(|settings| !settings.pulled.is_empty()) else {
        return;
    };
    let mut settings = settings.clone();
    let others = spec.services.iter().filter(|(name, _)| only.is_some_and(|only| !only.contains(*name)));
    let awaited = BTreeSet::from_iter(others.map(|(_, service)| &service.container.image));
    for service in spec.services.values().filter(|service| !awaited.contains(&service.container.image)) {
        settings.pulled.get_mut(&service.container.image).into_iter().for_each(String::clear);
    }
    state.put_settings(Some(&spec.name), settings);
}

/// After a restore without the sealing key.
pub(super) fn forget_sealed(state: &mut State) {
    for (project, settings) in state.project_settings.clone() {
        let (logins, secrets, pulled) = Default::default();
        let mut settings = ProjectSettings { logins, secrets, pulled, ..(*settings).clone() };
        // The names stay, or the next apply would take the passwords for empty.
        for variable in settings.variables.values_mut().filter(|variable| variable.value.digest().is_some()) {
            variable.value = StoredValue::Lost;
        }
        state.put_settings(project.as_ref(), settings);
    }
}

/// The call, object and detail for the audit.
pub(super) fn describe(change: &SettingsChange) -> (&'static str, String, String) {
    match change {
        SettingsChange::Permissions { grant, revoke } => {
            let parts = [("grant", grant), ("revoke", revoke)].into_iter().filter(|(_, some)| !some.is_empty());
            let detail = Vec::from_iter(parts.map(|(verb, some)| format!("{verb} {}", words(some)))).join("; ");
            ("SetPermissions", "permissions".to_owned(), detail)
        }
        SettingsChange::PutLogin { registry, login } => {
            ("PutLogin", format!("registry/{registry}"), format!("as {}", login.username))
        }
        SettingsChange::RemoveLogin { registry } => ("RemoveLogin", format!("registry/{registry}"), String::new()),
        SettingsChange::Quota(quota) => ("SetQuota", "quota".to_owned(), crate::quota::describe(quota)),
        SettingsChange::Limit { pool, bytes } => {
            let detail = bytes.map_or("the default".to_owned(), |bytes| Bytes(bytes).to_string());
            ("SetPoolLimit", format!("pool/{pool}"), detail)
        }
        SettingsChange::Variables(change) => ("ChangeVariables", "variables".to_owned(), variables::describe(change)),
        SettingsChange::ConfirmVariables => ("ChangeVariables", "variables".to_owned(), "confirm".to_owned()),
        SettingsChange::PutSecret { name, .. } => ("PutSecret", format!("secret/{name}"), String::new()),
        SettingsChange::RemoveSecret { name } => ("RemoveSecret", format!("secret/{name}"), String::new()),
        SettingsChange::Pulled { image, digest } => ("PullImage", format!("image/{image}"), digest.clone()),
    }
}
