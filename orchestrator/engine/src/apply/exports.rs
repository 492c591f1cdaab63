//! Adds, replaces and removes exports, and records how far the leader has sent the events.

use proto_model::command;
use proto_model::export::{EXPORTS_MAX, Export, ExportStatus, Signal};
use std::sync::Arc;

use super::done;
use crate::model::export::{EventProgress, ExportChange, StoredExport};
use crate::outcome::{Outcome, Rejection};
use crate::state::State;

pub(super) fn change(state: &mut State, name: &str, change: &ExportChange) -> Outcome {
    let unknown = || format!("there is no export `{name}`; see `ctl export list`");
    let made = match change {
        ExportChange::Put { settings, origin, replace } => put(state, name, settings, origin, *replace),
        ExportChange::Remove => state.exports.remove(name).map(drop).ok_or_else(unknown),
        ExportChange::Progress(progress) => {
            let export = state.exports.get_mut(name).filter(|export| export.settings.since == progress.status.since);
            export.map(|export| Arc::make_mut(export).events = progress.clone()).ok_or_else(unknown)
        }
    };
    match made {
        Ok(()) => done(state, true),
        Err(why) => Outcome::Rejected(Rejection::WrongState(why)),
    }
}

fn put(state: &mut State, name: &str, settings: &Export, origin: &str, replace: bool) -> Result<(), String> {
    let earlier = state.export(name);
    match earlier {
        Some(_) if !replace => return Err(format!("export `{name}` already exists; use --replace to change it")),
        // A forgotten option would send all projects' logs to one project's receiver.
        Some(earlier) if earlier.settings.project != settings.project => {
            let scope = earlier.settings.project.as_ref();
            let option = scope.map_or("without --project".to_owned(), |project| {
                format!("with {}", command!("--project {}", project))
            });
            return Err(format!("export `{name}` was added {option}; replace it {option} too, or use another name"));
        }
        None if state.exports.len() >= EXPORTS_MAX => {
            return Err(format!("at most {EXPORTS_MAX} exports are allowed; remove an export first"));
        }
        _ if state.blob(&settings.receiver).is_none() => {
            return Err("the server failed to store the export's URL; try again".to_owned());
        }
        _ => {}
    }
    let since = earlier.map_or(state.wall, |earlier| earlier.settings.since);
    let covered_as_much =
        |was: &&Export| was.signals.contains(&Signal::Logs) && was.excluded.is_subset(&settings.excluded);
    let widened =
        earlier.map(|earlier| &earlier.settings).filter(covered_as_much).map_or(state.wall, |was| was.widened);
    let has_events = |settings: &Export| settings.signals.contains(&Signal::Events);
    let events = match earlier {
        Some(earlier) if has_events(&earlier.settings) && has_events(settings) => earlier.events.clone(),
        _ => EventProgress { through: state.events_made(), status: ExportStatus { since, ..ExportStatus::default() } },
    };
    let export =
        StoredExport { settings: Export { since, widened, ..settings.clone() }, origin: origin.to_owned(), events };
    state.exports.insert(name.to_owned(), Arc::new(export));
    Ok(())
}

/// The call, the project and the detail for the audit; `None` for the leader's own changes.
pub(super) fn describe(change: &ExportChange) -> Option<(&'static str, &str, String)> {
    match change {
        ExportChange::Put { settings, origin, .. } => {
            Some(("PutExport", settings.project.as_ref().map_or("", |project| project.as_str()), origin.clone()))
        }
        ExportChange::Remove => Some(("RemoveExport", "", String::new())),
        ExportChange::Progress(_) => None,
    }
}
