//! Alerts, the channels that are told of them, and silences. See `docs/decisions/0044-alerts-through-the-log.md`.

use imbl::OrdMap;
use proto_model::command;
use proto_model::id::{BlobDigest, ProjectName, ServiceKey, Slot};
use proto_model::revision::{Time, Wall};
use proto_model::states::{AlertKind, ChannelType, Severity};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Incident, Queue};

/// A slot whose task fails this often within `FAILURES_WITHIN_MS` is in a crash loop.
pub const FAILURES_COUNTED: usize = 3;
pub const FAILURES_WITHIN_MS: u64 = 600_000;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Alerts {
    /// By name.
    pub channels: OrdMap<String, Arc<AlertChannel>>,
    /// By the key of their condition. Empty while there is no channel.
    pub tracked: OrdMap<String, Arc<TrackedAlert>>,
    /// When each ends, by subject. The empty subject means everything.
    pub silences: OrdMap<String, Wall>,
    pub failures: OrdMap<(ServiceKey, Slot), RecentFailures>,
    /// The number of the newest notification.
    pub notified: u64,
    /// By channel: how many notifications its full queue has dropped since it was last told. Since State version 12.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub dropped: OrdMap<String, u64>,
    /// Oldest first; only the last one of a service can be open. They need no channel. Since State version 12.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub incidents: OrdMap<ServiceKey, Vec<Arc<Incident>>>,
    /// By caller. Since State version 13.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub calls: OrdMap<ServiceKey, Arc<super::calls::KnownCalls>>,
}

/// Something that needs a person, in the words of `ctl why`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Alert {
    pub kind: AlertKind,
    pub severity: Severity,
    /// A host, a project, `PROJECT/SERVICE`, or a certificate's name.
    pub subject: String,
    /// `None` if it is about the cluster.
    pub project: Option<ProjectName>,
    pub summary: String,
    pub cause: String,
    pub next: String,
    /// The command that tells more.
    pub command: String,
    /// The services that suffer from it, a line for each.
    pub affected: BTreeMap<ProjectName, Vec<String>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TrackedAlert {
    pub since: Time,
    /// `since` as wall time, for display.
    pub since_wall: Wall,
    /// What the channels were last told; `None` while its delay runs.
    pub fired: Option<Arc<Alert>>,
    /// Since when its condition has been gone.
    pub gone_since: Option<Time>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AlertChannel {
    pub channel_type: ChannelType,
    /// `None`: it is told everything.
    pub project: Option<ProjectName>,
    /// A sealed blob.
    pub url: BlobDigest,
    /// The URL's host, for display.
    pub host: String,
    /// Oldest first. A notification stays until the receiver has accepted it.
    pub queue: Queue<Notification>,
    pub delivered_at: Option<Wall>,
    /// Empty if the last delivery has succeeded.
    pub last_error: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Notification {
    pub number: u64,
    /// The same for an alert and its all-clear.
    pub key: String,
    pub alert: Arc<Alert>,
    pub began: Wall,
    /// Set in an all-clear.
    pub ended: Option<Wall>,
}

/// The last failures in a slot, of one version of its service. They outlast the replacement of its task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RecentFailures {
    pub spec_hash: String,
    /// Oldest first, each with whether it was for lack of memory. At most `FAILURES_COUNTED`.
    pub last: Vec<(Time, bool)>,
    /// When the present series of failures began. Since State version 13.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Time>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum AlertChange {
    PutChannel {
        name: String,
        channel: Box<AlertChannel>,
        replace: bool,
    },
    RemoveChannel {
        name: String,
    },
    /// 0 ends the silence.
    Silence {
        subject: String,
        for_ms: u64,
    },
    /// From the leader: how conditions have changed, by key.
    Track(Vec<(String, AlertStep)>),
    /// From the leader: the notifications up to this number are done with. `error` is empty if they were accepted.
    Delivered {
        name: String,
        through: u64,
        error: String,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum AlertStep {
    /// Its condition has appeared, or is back.
    Begin,
    /// Its delay is over, or it has become worse.
    Fire(Arc<Alert>),
    /// Its condition has gone, perhaps only for a moment.
    Fade,
    End,
}

impl Alert {
    /// The alert as one project may see it, if it concerns that project. `None` means the whole cluster.
    pub fn for_project(self: &Arc<Alert>, project: Option<&ProjectName>) -> Option<Arc<Alert>> {
        let Some(project) = project.filter(|asked| self.project.as_ref() != Some(asked)) else {
            return Some(Arc::clone(self));
        };
        let affected = BTreeMap::from([(project.clone(), self.affected.get(project)?.clone())]);
        // A node's `next` counts the tasks of all projects, and only an admin can ask for its explanation.
        Some(Arc::new(Alert {
            affected,
            next: String::new(),
            command: command!("ctl why project {}", project).into(),
            ..(**self).clone()
        }))
    }

    /// Whether somebody who was told `earlier` needs to be told again.
    pub fn is_worse_than(&self, earlier: &Alert) -> bool {
        self.severity > earlier.severity
            || matches!(self.kind, AlertKind::NodeDown | AlertKind::JobFailed) && earlier.kind != self.kind
            || self.kind == AlertKind::RolledBack && self.summary != earlier.summary
    }
}

/// The key of a service's condition in `Alerts::tracked`.
pub fn service_alert_key(service: &ServiceKey) -> String {
    format!("service/{service}")
}

impl Alerts {
    pub fn open_incident(&self, service: &ServiceKey) -> Option<&Incident> {
        self.incidents.get(service)?.last().map(|last| &**last).filter(|last| last.ended.is_none())
    }

    /// Whether the channels were last told that this service is in a crash loop.
    pub fn has_told_of_crashes(&self, service: &ServiceKey) -> bool {
        let told = self.tracked.get(&service_alert_key(service)).and_then(|tracked| tracked.fired.as_ref());
        told.is_some_and(|alert| matches!(alert.kind, AlertKind::CrashLoop | AlertKind::OutOfMemory))
    }

    pub fn blobs(&self) -> impl Iterator<Item = &BlobDigest> {
        self.channels.values().map(|channel| &channel.url)
    }

    /// A silence for a project covers its services.
    pub fn is_silenced(&self, alert: &Alert, now: Wall) -> bool {
        let subjects = ["", &alert.subject, alert.project.as_ref().map_or("", ProjectName::as_str)];
        subjects.into_iter().any(|subject| self.silences.get(subject).is_some_and(|until| now < *until))
    }

    /// The alerts that a channel has been told of, and that have not ended.
    pub fn firing(&self, channel: &AlertChannel) -> Vec<Notification> {
        let notification = |(key, tracked): (&String, &Arc<TrackedAlert>)| {
            let alert = tracked.fired.as_ref()?.for_project(channel.project.as_ref())?;
            Some(Notification { number: 0, key: key.clone(), alert, began: tracked.since_wall, ended: None })
        };
        self.tracked.iter().filter_map(notification).collect()
    }
}
