//! Changes alert channels and silences, queues notifications, and counts the failures that make a crash loop.
//!
//! # Guarantees
//! An alert is marked as fired and queued for its channels by one command. So a new leader neither forgets it nor fires
//! it again; it only repeats a delivery that its predecessor did not live to record.

use proto_model::compat::versions::{MEMORY_STALLS, OUTAGES};
use proto_model::id::{NodeId, ProjectName, ServiceKey, Slot};
use proto_model::limits::{ALERT_CHANNELS_MAX, SILENCES_MAX};
use proto_model::revision::Wall;
use proto_model::task_state::Phase;
use std::sync::Arc;

use super::alert_queue::{enqueue, report_dropped};
use super::done;
use crate::model::alert::{FAILURES_COUNTED, RecentFailures};
use crate::model::{
    Alert, AlertChange, AlertChannel, AlertStep, Alerts, EventKind, EventSubject, Notification, Origin, Release, Task,
    TrackedAlert,
};
use crate::outages;
use crate::outcome::{Outcome, Rejection};
use crate::state::{ALERTS, State};
use crate::words::span;

pub(super) fn change(state: &mut State, change: &AlertChange) -> Outcome {
    let before = state.alerts.clone();
    let made = match change {
        AlertChange::PutChannel { name, channel, replace } => put_channel(state, name, channel, *replace),
        AlertChange::RemoveChannel { name } => remove_channel(&mut state.alerts, name),
        AlertChange::Silence { subject, for_ms } => silence(state, subject, *for_ms),
        AlertChange::Track(steps) => {
            steps.iter().for_each(|(key, step)| track(state, key, step));
            Ok(())
        }
        AlertChange::Delivered { name, through, error } => {
            delivered(state, name, *through, error);
            Ok(())
        }
    };
    match made {
        Ok(()) => done(state, state.alerts != before),
        Err(why) => Outcome::Rejected(Rejection::WrongState(why)),
    }
}

fn put_channel(state: &mut State, name: &str, channel: &AlertChannel, replace: bool) -> Result<(), String> {
    let alerts = &mut state.alerts;
    let earlier = alerts.channels.get(name).cloned();
    if earlier.is_some() && !replace {
        return Err(format!("channel `{name}` already exists; use --replace to change it"));
    } else if earlier.is_none() && alerts.channels.len() >= ALERT_CHANNELS_MAX {
        return Err(format!("at most {ALERT_CHANNELS_MAX} channels are allowed; remove a channel first"));
    } else if !state.blobs.contains_key(&channel.url) {
        return Err("the server failed to store the channel's URL; try again".to_owned());
    }
    // A corrected URL gets what the wrong one has missed.
    let is_same = |earlier: &Arc<AlertChannel>| {
        (&earlier.project, earlier.channel_type) == (&channel.project, channel.channel_type)
    };
    let (mut channel, kept) = (channel.clone(), earlier.filter(is_same).map(|earlier| earlier.queue.clone()));
    if kept.is_none() {
        alerts.dropped.remove(name);
    }
    channel.queue = kept.unwrap_or_default();
    let firing = alerts.firing(&channel);
    alerts.channels.insert(name.to_owned(), Arc::new(channel));
    for notification in firing {
        if state.alerts.channels[name].queue.iter().all(|queued| queued.key != notification.key) {
            state.alerts.notified += 1;
            enqueue(state, name, Notification { number: state.alerts.notified, ..notification });
        }
    }
    Ok(())
}

fn remove_channel(alerts: &mut Alerts, name: &str) -> Result<(), String> {
    let none = || format!("there is no channel `{name}`; see `ctl alert list`");
    alerts.channels.remove(name).ok_or_else(none)?;
    alerts.dropped.remove(name);
    if alerts.channels.is_empty() {
        alerts.tracked.clear();
    }
    Ok(())
}

fn silence(state: &mut State, subject: &str, for_ms: u64) -> Result<(), String> {
    let now = state.wall;
    let mut silences: imbl::OrdMap<_, _> =
        state.alerts.silences.clone().into_iter().filter(|(_, until)| *until > state.earliest(now)).collect();
    if for_ms == 0 {
        silences.remove(subject);
    } else if silences.insert(subject.to_owned(), Wall(now.0.saturating_add(for_ms))).is_none()
        && silences.len() > SILENCES_MAX
    {
        return Err(format!("at most {SILENCES_MAX} silences are allowed; silence a whole project instead"));
    }
    state.alerts.silences = silences;
    Ok(())
}

fn track(state: &mut State, key: &str, step: &AlertStep) {
    if state.alerts.channels.is_empty() {
        return;
    }
    let new = TrackedAlert { since: state.clock, since_wall: state.wall, fired: None, gone_since: None };
    let earlier = state.alerts.tracked.get(key).map_or(new, |tracked| (**tracked).clone());
    let tracked = match step {
        AlertStep::Begin => TrackedAlert { gone_since: None, ..earlier },
        AlertStep::Fade => TrackedAlert { gone_since: Some(state.clock), ..earlier },
        AlertStep::Fire(alert) => {
            TrackedAlert { fired: Some(fire(state, key, &earlier, alert)), gone_since: None, ..earlier }
        }
        AlertStep::End => {
            if let Some(alert) = &earlier.fired {
                state.record(&**alert, EventKind::AlertResolved, alert.summary.clone());
                let ended = Some(state.wall);
                notify(state, key, &earlier, ended, |channel| alert.for_project(channel.project.as_ref()));
            }
            state.alerts.tracked.remove(key);
            return;
        }
    };
    state.alerts.tracked.insert(key.to_owned(), Arc::new(tracked));
}

/// Tells each channel for which it is news. Returns what has been told by now, to anybody.
fn fire(state: &mut State, key: &str, tracked: &TrackedAlert, alert: &Arc<Alert>) -> Arc<Alert> {
    let earlier = tracked.fired.as_ref();
    let is_worse = earlier.is_none_or(|earlier| alert.is_worse_than(earlier));
    notify(state, key, tracked, None, |channel| {
        let project = channel.project.as_ref();
        alert.for_project(project).filter(|_| is_worse || earlier.and_then(|told| told.for_project(project)).is_none())
    });
    let mut told = match earlier {
        Some(earlier) if !is_worse => (**earlier).clone(),
        _ => {
            state.record(&**alert, EventKind::AlertFired, alert.summary.clone());
            (**alert).clone()
        }
    };
    // Every project that has heard of it is to hear of its end.
    for (project, lines) in earlier.into_iter().chain([alert]).flat_map(|any| &any.affected) {
        told.affected.entry(project.clone()).or_insert_with(|| lines.clone());
    }
    told.severity = told.severity.max(earlier.map_or(told.severity, |earlier| earlier.severity));
    Arc::new(told)
}

fn notify(
    state: &mut State,
    key: &str,
    tracked: &TrackedAlert,
    ended: Option<Wall>,
    for_channel: impl Fn(&AlertChannel) -> Option<Arc<Alert>>,
) {
    state.alerts.notified += 1;
    let (number, began) = (state.alerts.notified, tracked.since_wall);
    for (name, channel) in state.alerts.channels.clone() {
        if let Some(alert) = for_channel(&channel) {
            enqueue(state, &name, Notification { number, key: key.to_owned(), alert, began, ended });
        }
    }
}

fn delivered(state: &mut State, name: &str, through: u64, error: &str) {
    let Some(channel) = state.alerts.channels.get_mut(name).map(Arc::make_mut) else { return };
    let is_news = channel.last_error.is_empty() && !error.is_empty();
    channel.queue.retain(|notification| notification.number > through);
    error.clone_into(&mut channel.last_error);
    if error.is_empty() {
        channel.delivered_at = Some(state.wall);
    }
    if is_news {
        state.record(EventSubject::cluster(format!("channel/{name}")), EventKind::AlertUndelivered, error.to_owned());
    }
    if error.is_empty() {
        report_dropped(state, name);
    }
}

/// Counts an exit that the restart policy takes for a failure, or the kill of a child process.
pub(super) fn count_failure(state: &mut State, before: &Task, task: &Task) {
    let has_failed = task.setback.as_ref().is_some_and(|setback| setback.revision == state.revision)
        && before.setback != task.setback
        && task.status.phase == Phase::Exited;
    let lost_child = task.status.child_kills().is_some_and(|kills| before.status.child_kills() != Some(kills));
    if state.version < ALERTS || !(has_failed || lost_child) {
        return;
    }
    // The agent stops the containers of a reverted volume.
    if state.tying_volumes(task).iter().any(|volume| volume.is_reverted) {
        return;
    }
    let (now, key) = (state.clock, (task.service.clone(), task.slot));
    let since = (state.version >= OUTAGES).then(|| outages::failures(state, task, now).map_or(now, |(first, _)| first));
    let failures = &mut state.alerts.failures;
    let mut last =
        failures.remove(&key).filter(|known| known.spec_hash == task.spec_hash).map_or(Vec::new(), |known| known.last);
    last.push((now, lost_child || task.status.oom_killed));
    last.drain(..last.len().saturating_sub(FAILURES_COUNTED));
    failures.insert(key, RecentFailures { spec_hash: task.spec_hash.clone(), last, since });
}

/// Called for an apply that makes no release: whoever has reverted the file has dealt with the rollback.
pub(super) fn accept_rollbacks(state: &mut State, name: &ProjectName, after_release: u64) {
    let is_open = |release: &Release| {
        release.number > after_release && matches!(release.origin, Origin::RolledBack { .. }) && !release.accepted
    };
    let has_open = state.version >= ALERTS && state.project(name).is_some_and(|p| p.releases.iter().any(is_open));
    if has_open && let Some(project) = state.projects.get_mut(name).map(Arc::make_mut) {
        project.releases.iter_mut().filter(|release| is_open(release)).for_each(|release| release.accepted = true);
    }
}

/// Called when a node's Docker stops or its host shuts down: the exits that this causes are no crashes. A loop that has
/// been told of is kept, or it would get a false all-clear. So are kills for memory, before each of which Docker may hang.
pub(super) fn forget_failures_on(state: &mut State, node: NodeId) {
    let untold = state.tasks_on(node).filter(|task| !state.alerts.has_told_of_crashes(&task.service));
    for key in Vec::from_iter(untold.map(|task| (task.service.clone(), task.slot))) {
        let last = state.alerts.failures.get(&key).and_then(|failures| failures.last.last());
        if state.version < MEMORY_STALLS || !last.is_some_and(|(_, is_for_memory)| *is_for_memory) {
            state.alerts.failures.remove(&key);
        }
    }
}

/// Called when the service is gone.
pub(super) fn forget_failures(state: &mut State, service: &ServiceKey) {
    state.alerts.incidents.remove(service);
    state.alerts.calls.remove(service);
    let own = state.alerts.failures.range((service.clone(), Slot(0))..).take_while(|((key, _), _)| key == service);
    for key in Vec::from_iter(own.map(|(key, _)| key.clone())) {
        state.alerts.failures.remove(&key);
    }
}

/// The call, project, object and detail for the audit; `None` for what the leader does by itself.
pub(super) fn describe(change: &AlertChange) -> Option<(&'static str, &str, String, String)> {
    match change {
        AlertChange::PutChannel { name, channel, .. } => {
            let project = channel.project.as_ref().map_or("", |project| project.as_str());
            Some((
                "PutChannel",
                project,
                format!("channel/{name}"),
                format!("{} at {}", channel.channel_type, channel.host),
            ))
        }
        AlertChange::RemoveChannel { name } => Some(("RemoveChannel", "", format!("channel/{name}"), String::new())),
        AlertChange::Silence { subject, for_ms } => {
            let detail = if *for_ms == 0 { "ended".to_owned() } else { format!("for {}", span(*for_ms)) };
            Some(("Silence", "", format!("silence/{subject}"), detail))
        }
        AlertChange::Track(_) | AlertChange::Delivered { .. } => None,
    }
}
