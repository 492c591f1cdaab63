//! What needs a person now: a pure function of State, in the words of `ctl why`, with one condition for each cause.
//!
//! `hosts` and `services` find the conditions, and `origins` combines those with one cause. `timing` decides when one
//! becomes an alert, and when that is over.

mod certificates;
mod clocks;
mod exports;
mod grouping;
mod hosts;
mod image_summary;
mod origins;
mod purges;
mod restore;
mod rises;
mod schedules;
mod services;
mod sources;
mod timing;
mod tokens;
mod zone;

use proto_model::id::{ProjectName, ServerId};
use proto_model::revision::{Time, Wall};
use proto_model::states::{AlertKind, Severity};
use std::collections::{BTreeMap, BTreeSet};

use orchestrator_engine::model::Alert;
use orchestrator_engine::state::State;

pub use grouping::UNGROUPED_MAX;
pub use image_summary::{SUMMARY_EVERY_MS, SUMMARY_LINES_MAX, SUMMARY_PROJECTS_MAX, image_summary};
pub use rises::rises;
pub use timing::{RESOLVED_AFTER_MS, STEPS_MAX, is_ending, is_listed, state_of, steps};

const AT_ONCE: u64 = 0;
/// For an outage. Longer than a failover or a stop-first update.
const OUTAGE_MS: u64 = 30_000;
const SHORT_MS: u64 = 60_000;
/// For what often ends by itself, or was begun on purpose.
const PATIENT_MS: u64 = 300_000;
/// Lines for each project in one alert.
pub const AFFECTED_MAX: usize = 25;
/// Of a cause, which may quote a container's output.
pub const TEXT_MAX_CHARS: usize = 600;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Condition {
    pub alert: Alert,
    /// How long it must last before anybody is told.
    pub delay_ms: u64,
    /// It belongs to a start or an update in which nothing has gone wrong. Its delay runs, but it is not listed.
    pub is_expected: bool,
}

/// By a key that stays the same while the trouble lasts, also if its kind changes.
pub type Conditions = BTreeMap<String, Condition>;

/// What is known besides State.
#[derive(Debug, Clone, Default)]
pub struct Moment {
    pub now: Time,
    pub wall: Wall,
    /// The servers that do not answer the leader.
    pub silent_servers: BTreeSet<ServerId>,
}

pub fn conditions(state: &State, moment: &Moment) -> Conditions {
    let mut found = Conditions::new();
    // After a restore every node counts as down, and somebody is at work.
    if state.is_paused() && !state.has_gone_back() {
        return found;
    }
    hosts::find(state, moment, &mut found);
    services::find(state, moment, &mut found);
    schedules::find(state, moment, &mut found);
    exports::find(state, moment, &mut found);
    sources::find(state, moment, &mut found);
    certificates::find(state, moment.wall, &mut found);
    clocks::find(state, moment, &mut found);
    tokens::find(state, moment.wall, &mut found);
    purges::find(state, moment.now, &mut found);
    zone::find(state, &mut found);
    restore::find(state, &mut found);
    found.retain(|_, condition| condition.alert.project.as_ref().is_none_or(|name| state.policy(name).raises_alerts));
    grouping::group(state, moment, &mut found);
    for lines in found.values_mut().flat_map(|condition| condition.alert.affected.values_mut()) {
        if lines.len() > AFFECTED_MAX {
            let more = lines.len() - AFFECTED_MAX;
            lines.truncate(AFFECTED_MAX);
            lines.push(format!("and {more} more"));
        }
    }
    found
}

/// Broken paths do not use their service's key, so that a later outage of the whole service is sent too.
fn paths_key(service: &str) -> String {
    format!("paths/{service}")
}

/// The three sentences of an alert, and the command that tells more.
struct Words {
    summary: String,
    cause: String,
    next: String,
    command: String,
}

impl Condition {
    fn new(
        (kind, severity, delay_ms): (AlertKind, Severity, u64),
        subject: String,
        project: Option<&ProjectName>,
        words: Words,
    ) -> Condition {
        let [summary, cause, next, command] =
            [words.summary, words.cause, words.next, words.command].map(|text| plain(&text));
        let (project, affected) = (project.cloned(), BTreeMap::new());
        Condition {
            alert: Alert { kind, severity, subject, project, summary, cause, next, command, affected },
            delay_ms,
            is_expected: false,
        }
    }

    /// Makes another condition a line of this one, which becomes as grave.
    fn absorb(&mut self, project: &ProjectName, effect: &Condition) {
        self.alert.affected.entry(project.clone()).or_default().push(effect.alert.summary.clone());
        self.alert.severity = self.alert.severity.max(effect.alert.severity);
    }
}

/// One bounded line without control characters.
fn plain(text: &str) -> String {
    let mut line: String = text.chars().take(TEXT_MAX_CHARS).map(|c| if c.is_control() { ' ' } else { c }).collect();
    line.extend(text.chars().nth(TEXT_MAX_CHARS).map(|_| '\u{2026}'));
    line
}
