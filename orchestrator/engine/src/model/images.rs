//! What registries have answered about tags, and what has become of each project's image updates.

use imbl::OrdMap;
use proto_model::id::ProjectName;
use proto_model::revision::{Time, Uid, Wall};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Alert;

/// Rejected digests for each image name of a project. A tag rarely returns to an image that it has left.
pub const REJECTED_KEPT: usize = 16;
/// Longer than a holiday in which nobody reads the alert that names the snapshot.
pub const BACKUPS_SPARED_MS: u64 = 30 * 86_400_000;
/// For each project. The backups of updates that were rolled back or undone are the last to give way.
pub const UPDATE_BACKUPS_KEPT: usize = 40;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ImageChecks {
    pub by_lookup: OrdMap<Lookup, Arc<ImageCheck>>,
    /// When the channels last got a summary.
    pub summarized_at: Option<Wall>,
}

/// A question to a registry. Projects share the answer only if they would ask with the same credentials.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Lookup {
    /// As `image_name::normal_name` writes it.
    pub image: String,
    pub credentials: Credentials,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Credentials {
    Anonymous,
    /// The login that is stored for all projects.
    OfCluster,
    /// The project's own login, or those of the hosts if it may use them.
    OfProject(ProjectName),
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ImageCheck {
    /// What the tag pointed to at the last successful check; empty if there was none.
    pub digest: String,
    /// Since when it has pointed there at every check.
    pub first_seen: Wall,
    /// The other digests that services were pinned to at that check, each with the first check that found it behind.
    /// A pin that is not listed may be newer than `digest`.
    pub behind: BTreeMap<String, Wall>,
    /// When the registry was last asked.
    pub checked_at: Wall,
    /// Why it gave no digest then; empty if it did.
    pub problem: String,
    pub failures_in_a_row: u32,
}

/// Of one image name in one project.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ImageRecord {
    /// The digests that a rollback or an undo has left, oldest first.
    pub rejected: Vec<String>,
    pub installed: Option<InstalledImage>,
    pub equivalent: Option<EquivalentImage>,
    /// Of the last automatic update, unless that has succeeded.
    pub failure: Option<UpdateFailure>,
}

impl ImageRecord {
    pub(crate) fn reject(&mut self, digest: &str) {
        self.rejected.retain(|other| other != digest);
        self.rejected.push(digest.to_owned());
        self.rejected.drain(..self.rejected.len().saturating_sub(REJECTED_KEPT));
    }
}

/// The last update that made a release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InstalledImage {
    pub digest: String,
    pub replaced: BTreeSet<String>,
    pub at: Wall,
}

/// A digest that differs from `pins`, which are the present ones or a rejected one, only in the images of other platforms.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EquivalentImage {
    pub digest: String,
    pub pins: BTreeSet<String>,
    /// Those of the nodes that have compared them.
    pub architectures: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UpdateFailure {
    pub digest: String,
    pub cause: String,
    pub at: Time,
    pub in_a_row: u32,
}

/// The backups from before an update. They outlast its release, which a few failed updates push out of the history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UpdateBackup {
    pub release: u64,
    pub at: Wall,
    pub images: BTreeSet<String>,
    pub snapshots: Vec<UpdateSnapshot>,
    /// A rollback or an undo has taken one of its images away.
    pub is_reverted: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UpdateSnapshot {
    /// restic's full id.
    pub id: String,
    pub target: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ImageUpdate {
    /// The project and the release that the images were compared with, and whose volumes were backed up.
    pub uid: Uid,
    pub expected_release: u64,
    /// The new digest of each image name.
    pub images: BTreeMap<String, String>,
    pub snapshots: Vec<UpdateSnapshot>,
    /// A person may install a digest that is young, or was rejected.
    pub is_automatic: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum ImageChange {
    /// Switches the daily checks on or off.
    Configure {
        checks: bool,
    },
    /// `pins` are those that services had before the registry was asked.
    Checked {
        lookup: Lookup,
        pins: BTreeSet<String>,
        answer: Result<String, String>,
    },
    /// Drops the answers that no project needs any more.
    Forget(Vec<Lookup>),
    FoundEquivalent {
        project: ProjectName,
        image: String,
        found: EquivalentImage,
    },
    Update {
        project: ProjectName,
        update: ImageUpdate,
    },
    /// An automatic update has made no release.
    Failed {
        project: ProjectName,
        image: String,
        digest: String,
        cause: String,
    },
    /// Queues the weekly summary, unless another one was queued since `previous`.
    Summarize {
        previous: Option<Wall>,
        summary: Arc<Alert>,
    },
}
