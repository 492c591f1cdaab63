//! Cluster events for users. State keeps the newest.

use proto_model::event::EventKind;
use proto_model::id::{ProjectName, ServiceKey, Slot};
use proto_model::revision::{Revision, Wall};
use serde::{Deserialize, Serialize};

use super::{Alert, VolumeKey};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Event {
    /// The revision at which the event occurred.
    pub revision: Revision,
    /// Wall time, for display.
    pub at: Wall,
    /// `shop`, `shop/web`, `shop/web.1`, or a node's host name.
    pub subject: String,
    pub kind: EventKind,
    /// A human-readable description. A project's users see it, so it names nothing of another project.
    pub message: String,
    /// `None` for the cluster's own events. Since State version 12; `State::project_of_event` also knows older ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<ProjectName>,
}

/// What an event is about, and whose that is. Plain text does not convert to it, so each caller has to say.
#[derive(Debug, Clone)]
pub(crate) struct EventSubject {
    pub(crate) name: String,
    pub(crate) project: Option<ProjectName>,
}

impl EventSubject {
    /// A node, a server, or anything else that belongs to no project.
    pub(crate) fn cluster(name: impl Into<String>) -> EventSubject {
        EventSubject { name: name.into(), project: None }
    }

    pub(crate) fn in_project(project: &ProjectName, name: String) -> EventSubject {
        EventSubject { name, project: Some(project.clone()) }
    }

    pub(crate) fn slot(service: &ServiceKey, slot: Slot) -> EventSubject {
        EventSubject::in_project(&service.project, format!("{service}.{slot}"))
    }
}

impl From<&ProjectName> for EventSubject {
    fn from(project: &ProjectName) -> EventSubject {
        EventSubject::in_project(project, project.to_string())
    }
}

impl From<&ServiceKey> for EventSubject {
    fn from(service: &ServiceKey) -> EventSubject {
        EventSubject::in_project(&service.project, service.to_string())
    }
}

impl From<&VolumeKey> for EventSubject {
    fn from(volume: &VolumeKey) -> EventSubject {
        EventSubject::in_project(&volume.project, volume.title())
    }
}

impl From<&Alert> for EventSubject {
    fn from(alert: &Alert) -> EventSubject {
        EventSubject { name: alert.subject.clone(), project: alert.project.clone() }
    }
}
