//! The API's views of incidents, and of errors that rose during an update. Called by `alerts`.

use proto::{command, v1};

use crate::access::ProjectSet;
use crate::engine::State;
use crate::engine::load::UpdateErrors;
use crate::explain::incidents;

/// The incidents that had not ended by that time, oldest first.
pub(super) fn since(state: &State, projects: &ProjectSet, since_unix_ms: u64) -> v1::IncidentList {
    let own = state.alerts().incidents.iter().filter(|(key, _)| projects.has(key.project.as_str()));
    let all = own.flat_map(|(key, all)| all.iter().map(move |incident| (key, incident)));
    let wanted = all.filter(|(_, incident)| incident.ended.is_none_or(|at| at.0 >= since_unix_ms));
    let mut items = Vec::from_iter(wanted.map(|(key, incident)| v1::Incident {
        service: Some(key.into()),
        began_unix_ms: incident.began.0,
        ended_unix_ms: incident.ended.map_or(0, |at| at.0),
        release: incident.release.unwrap_or(0),
        cause: incidents::cause(state, key, incident),
        command: incidents::command(key, incident).into(),
        backends: incidents::backends(state, key, incident),
    }));
    items.sort_by_key(|incident| incident.began_unix_ms);
    v1::IncidentList { items }
}

pub(super) fn during_update(errors: &UpdateErrors) -> v1::UpdateErrors {
    let warnings = errors.regressed.iter().map(|(key, figures)| {
        let more = command!("ctl why {} --since 5m", key);
        format!("the errors of {key} rose during the update: {figures}; see `{more}`")
    });
    let failing = errors.failing.iter().map(|(key, figures)| {
        let more = command!("ctl why {} --since 5m", key);
        format!("{key} may not work after the update: {figures}; see `{more}`")
    });
    v1::UpdateErrors { warnings: warnings.chain(failing).collect(), undecided: errors.is_undecided }
}
