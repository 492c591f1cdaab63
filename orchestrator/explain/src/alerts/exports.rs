//! The conditions of exports: a receiver that takes nothing, and data that it will never get.

use proto_model::states::AlertKind::{ExportFailing, ExportLostData};
use proto_model::states::Severity::Warning;

use super::{AT_ONCE, Condition, Conditions, Moment, PATIENT_MS, Words};
use crate::export::health;
use orchestrator_engine::state::State;

/// How long a loss stays an alert. Its count stays in `ctl export list`.
const LOSS_SHOWN_MS: u64 = 3_600_000;

pub(super) fn find(state: &State, moment: &Moment, found: &mut Conditions) {
    for (name, export) in state.exports() {
        let health = health(state, name, export);
        let condition = |grade, what, cause, next: &str| {
            let (summary, command) = (format!("export {name} {what}"), "ctl export list".to_owned());
            let words = Words { summary, cause, next: next.to_owned(), command };
            Condition::new(grade, name.clone(), export.settings.project.as_ref(), words)
        };
        if !health.problems.is_empty() {
            let next = "sending is retried, and log lines stay on their nodes until Docker rotates them";
            let failing =
                condition((ExportFailing, Warning, PATIENT_MS), "fails to send data", health.problems.join("; "), next);
            found.insert(format!("export/{name}"), failing);
        }
        if let Some((_, cause)) = health.last_loss.filter(|(at, _)| moment.wall.0.abs_diff(at.0) < LOSS_SHOWN_MS) {
            let next = "lost data cannot be sent again; this alert clears an hour after the last loss";
            let what = if health.lost_records > 0 { "has lost data" } else { "may have lost data" };
            let lost = condition((ExportLostData, Warning, AT_ONCE), what, cause, next);
            found.insert(format!("export-loss/{name}"), lost);
        }
    }
}
