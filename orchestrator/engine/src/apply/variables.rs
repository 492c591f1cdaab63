//! Sets and removes the stored variables of a project. A change is made whole, or not at all.

use proto_model::variable::{StoredValue, StoredVariable, VARIABLES_MAX, VARIABLES_MAX_BYTES};
use std::collections::BTreeSet;

use crate::model::{ProjectSettings, VariablesChange};
use crate::state::State;

pub(super) fn change(state: &State, settings: &mut ProjectSettings, change: &VariablesChange) -> Result<(), String> {
    for name in &change.unset {
        settings.variables.remove(name).ok_or_else(|| format!("there is no variable `{name}`; see `ctl env list`"))?;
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
    Ok(())
}

/// For the audit. It has no value, because even a plain one may be a password that was marked by mistake.
pub(super) fn describe(change: &VariablesChange) -> String {
    let set = |(name, value): (&String, &StoredValue)| {
        format!("set {name}{}", if value.plain().is_some() { " (plain)" } else { "" })
    };
    Vec::from_iter(change.set.iter().map(set).chain(change.unset.iter().map(|name| format!("unset {name}")))).join(", ")
}
