//! Exports as State keeps them. Nodes keep their own positions in the logs; the leader's position in the events is here.

use proto_model::export::{Export, ExportStatus};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoredExport {
    /// What nodes are told.
    pub settings: Export,
    /// The scheme, host and port of its URL, for display.
    pub origin: String,
    pub events: EventProgress,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EventProgress {
    /// The events up to this number need not be sent any more.
    pub through: u64,
    pub status: ExportStatus,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum ExportChange {
    /// The times in `settings` are set when it is applied.
    Put {
        settings: Export,
        origin: String,
        replace: bool,
    },
    Remove,
    /// From the leader.
    Progress(EventProgress),
}

impl ExportChange {
    pub(crate) fn is_multiline(&self) -> bool {
        matches!(self, ExportChange::Put { settings, .. } if settings.multiline)
    }
}
