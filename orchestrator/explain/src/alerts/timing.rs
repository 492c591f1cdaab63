//! Decides when a condition becomes an alert, and when that is over. `apply/alerts` records the steps.

use proto_model::id::ProjectName;
use proto_model::states::AlertState;
use std::sync::Arc;

use super::{Condition, Conditions, Moment, paths_key};
use orchestrator_engine::model::alert::service_alert_key;
use orchestrator_engine::model::{AlertStep, TrackedAlert};
use orchestrator_engine::state::State;

/// How long a condition must be gone before the all-clear, so that one which comes and goes is one alert.
pub const RESOLVED_AFTER_MS: u64 = 15_000;
/// Steps in one command. The rest follows in the next.
pub const STEPS_MAX: usize = 200;

pub fn steps(state: &State, conditions: &Conditions, moment: &Moment) -> Vec<(String, AlertStep)> {
    let alerts = state.alerts();
    if alerts.channels.is_empty() || state.is_paused() && !state.has_gone_back() {
        return Vec::new();
    }
    let present = conditions.iter().filter_map(|(key, condition)| {
        let tracked = alerts.tracked.get(key).map(|tracked| &**tracked);
        let step = match tracked {
            _ if is_due(tracked, condition, moment) && !alerts.is_silenced(&condition.alert, moment.wall) => {
                AlertStep::Fire(Arc::new(condition.alert.clone()))
            }
            Some(TrackedAlert { gone_since: None, .. }) => return None,
            _ => AlertStep::Begin,
        };
        Some((key.clone(), step))
    });
    let gone = alerts.tracked.iter().filter(|(key, _)| !conditions.contains_key(*key)).filter_map(|(key, tracked)| {
        let step = match (&tracked.fired, tracked.gone_since) {
            (None, _) => AlertStep::End,
            // It is not over if it has only become a line of another alert.
            (Some(alert), since) if is_absorbed(key, &alert.subject, conditions) => since.map(|_| AlertStep::Begin)?,
            (Some(_), None) => AlertStep::Fade,
            (Some(_), Some(since)) => (moment.now.since_ms(since) >= RESOLVED_AFTER_MS).then_some(AlertStep::End)?,
        };
        Some((key.clone(), step))
    });
    present.chain(gone).take(STEPS_MAX).collect()
}

fn is_due(tracked: Option<&TrackedAlert>, condition: &Condition, moment: &Moment) -> bool {
    let (alert, lasted_ms) = (&condition.alert, tracked.map_or(0, |tracked| moment.now.since_ms(tracked.since)));
    match tracked.and_then(|tracked| tracked.fired.as_ref()) {
        None => lasted_ms >= condition.delay_ms,
        Some(told) => {
            alert.is_worse_than(told) || alert.affected.keys().any(|project| !told.affected.contains_key(project))
        }
    }
}

fn is_absorbed(key: &str, subject: &str, conditions: &Conditions) -> bool {
    // Broken paths are not over while more of their service fails, nor is that while they are broken.
    if let Ok(service) = subject.parse() {
        let keys = [paths_key(subject), service_alert_key(&service)];
        if keys.iter().any(|own| own == key) && keys.iter().any(|own| conditions.contains_key(own)) {
            return true;
        }
    }
    let Some(project) = subject.split_once('/').and_then(|(project, _)| project.parse().ok()) else { return false };
    let mut lines =
        conditions.values().filter_map(|condition| condition.alert.affected.get::<ProjectName>(&project)).flatten();
    lines.any(|line| line.split(' ').next() == Some(subject))
}

/// Whether the condition of an alert that was sent has gone, also before the next step has recorded that.
pub fn is_ending(state: &State, key: &str, conditions: &Conditions) -> bool {
    let Some(tracked) = state.alerts().tracked.get(key).filter(|_| !conditions.contains_key(key)) else { return false };
    let is_gone =
        |subject| tracked.gone_since.is_some() || !state.is_paused() && !is_absorbed(key, subject, conditions);
    tracked.fired.as_ref().is_some_and(|alert| is_gone(&alert.subject))
}

/// Whether ctl, the console and the metrics show a present condition.
pub fn is_listed(state: &State, key: &str, condition: &Condition) -> bool {
    !condition.is_expected || state.alerts().tracked.get(key).is_some_and(|tracked| tracked.fired.is_some())
}

/// The state of a present condition.
pub fn state_of(state: &State, key: &str, condition: &Condition, moment: &Moment) -> AlertState {
    match state.alerts().tracked.get(key) {
        Some(tracked) if tracked.fired.is_some() => AlertState::Firing,
        _ if state.alerts().is_silenced(&condition.alert, moment.wall) => AlertState::Silenced,
        _ => AlertState::Pending,
    }
}
