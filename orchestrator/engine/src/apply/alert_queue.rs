//! The bounded queue of an alert channel: what it drops when it is full, and how its receiver learns of that.

use proto_model::id::ProjectName;
use proto_model::states::{AlertKind, ChannelType, Severity};
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::model::{Alert, EventKind, EventSubject, Notification, Queue};
use crate::state::{POOLS, State};

/// Beyond this many notifications, a channel that cannot be reached loses some.
pub const QUEUE_MAX: usize = 200;

pub(super) fn enqueue(state: &mut State, name: &str, notification: Notification) {
    let has_shares = state.version >= POOLS;
    let Some(channel) = state.alerts.channels.get_mut(name).map(Arc::make_mut) else { return };
    if channel.channel_type != ChannelType::Heartbeat {
        channel.queue.push_back(notification);
    }
    if channel.queue.len() <= QUEUE_MAX {
        return;
    }
    if !has_shares {
        channel.queue.pop_front();
        return;
    }
    drop_from_largest(&mut channel.queue);
    let dropped = state.alerts.dropped.entry(name.to_owned()).or_default();
    *dropped += 1;
    if *dropped == 1 {
        let message = format!("more than {QUEUE_MAX} notifications are waiting, so some are dropped");
        state.record(EventSubject::cluster(format!("channel/{name}")), EventKind::AlertsDropped, message);
    }
}

/// Drops the oldest notification of the project that has most. The cluster's own count like those of a project.
fn drop_from_largest(queue: &mut Queue<Notification>) {
    let mut counts: BTreeMap<Option<ProjectName>, usize> = BTreeMap::new();
    queue.iter().for_each(|queued| *counts.entry(queued.alert.project.clone()).or_default() += 1);
    let most = counts.values().max();
    queue.remove_first(|queued| counts.get(&queued.alert.project) == most);
}

/// Called when the receiver has accepted something. Waits for room, so that the report drops nothing itself.
pub(super) fn report_dropped(state: &mut State, name: &str) {
    let Some(channel) = state.alerts.channels.get(name).filter(|channel| channel.queue.len() + 2 <= QUEUE_MAX) else {
        return;
    };
    let (project, keeps_incidents) = (channel.project.clone(), channel.channel_type == ChannelType::PagerDuty);
    let Some(count) = state.alerts.dropped.remove(name) else { return };
    let alert = Arc::new(Alert {
        kind: AlertKind::AlertsDropped,
        severity: Severity::Warning,
        subject: name.to_owned(),
        project,
        summary: format!("channel {name} has dropped {count} of its notifications"),
        cause: format!("more than {QUEUE_MAX} were waiting for the receiver"),
        next: "they are not sent again; check which alerts are firing now".to_owned(),
        command: "ctl get alerts".to_owned(),
        affected: BTreeMap::new(),
    });
    // Nothing would end the incident later.
    for ended in [None].into_iter().chain(keeps_incidents.then_some(Some(state.wall))) {
        state.alerts.notified += 1;
        let (number, key, began) = (state.alerts.notified, format!("dropped/{name}"), state.wall);
        enqueue(state, name, Notification { number, key, alert: Arc::clone(&alert), began, ended });
    }
}
