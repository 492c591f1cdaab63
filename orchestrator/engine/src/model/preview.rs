//! Previews as State keeps them: a policy for each parent, and a record for each preview beside its project.

use proto_model::compat::versions::{PREVIEW_CHOICES, PREVIEWS};
use proto_model::id::{NodeId, ProjectName};
use proto_model::preview::PreviewLink;
use proto_model::revision::{Revision, Wall};
use proto_model::spec::is_default;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// It can exist before its project, and outlast it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PreviewPolicy {
    pub settings: PreviewSettings,
    /// The name for which the previews' variables, secrets, logins, quota and roles are stored.
    pub group: ProjectName,
    /// The open pull requests from the source's own repository, by number.
    pub pull_requests: BTreeMap<u64, PullRequest>,
    /// Why they could not be listed the last time.
    pub listing_problem: String,
    /// It was set up since State version 13, so the egress of its previews is restricted by default.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_restricted: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PreviewSettings {
    pub domain: String,
    pub max: u32,
    pub expire_after_ms: u64,
    pub idle_ms: u64,
    /// A named middleware.
    pub login: Option<String>,
    pub seed: Option<ProjectName>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub link: Option<PreviewLink>,
    /// Only pull requests with it get a preview.
    #[serde(default, skip_serializing_if = "is_default")]
    pub label: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PullRequest {
    pub commit: String,
    /// Its preview has expired, or a person has removed it. It gets another with its next commit.
    pub is_dismissed: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_draft: bool,
    /// It is not known to have the label of the settings.
    #[serde(default, skip_serializing_if = "is_default")]
    pub lacks_label: bool,
    /// Its commit has the status that says that it has no place.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_announced: bool,
}

/// What a listing says of the pull requests besides their commits.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PullRequestMarks {
    /// The label that was looked for.
    pub label: Option<String>,
    pub unlabelled: BTreeSet<u64>,
    pub drafts: BTreeSet<u64>,
}

/// It exists from before its project's first release until nothing is left of that project.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Preview {
    pub parent: ProjectName,
    /// As in the policy, which a preview that is being removed may outlast.
    pub group: ProjectName,
    /// The revision that created it.
    pub id: Revision,
    pub created_at: Wall,
    pub expires_at: Wall,
    pub pull_request: Option<u64>,
    pub phase: PreviewPhase,
    /// When the phase began. A restore of the seed that began earlier does not count.
    pub since: Revision,
    /// Why the latest restore of the seed has failed.
    pub seed_problem: String,
}

/// Its services are stopped until it is `Ready`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PreviewPhase {
    /// It was reset, and its volumes are being deleted.
    Clearing,
    Seeding,
    Ready,
    Removing,
}

/// The first five are asked for by people, and the others are the leader's.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum PreviewChange {
    Enable {
        settings: PreviewSettings,
        replace: bool,
    },
    Disable,
    Open(ProjectName),
    Reset(ProjectName),
    Remove(ProjectName),
    /// The commits of all pull requests that are not known to be closed. `configured` is that of the source.
    Listed {
        configured: Revision,
        open: Result<BTreeMap<u64, String>, String>,
        #[serde(default, skip_serializing_if = "is_default")]
        marks: PullRequestMarks,
    },
    /// The forge has accepted the status that says that this commit of a pull request has no place.
    Announced {
        number: u64,
        commit: String,
    },
    /// Takes the step that `previews::next_step` names.
    Advance(ProjectName),
    /// Records the volumes that the seed is about to fill, so that a removal finds them.
    Reserve {
        preview: ProjectName,
        since: Revision,
        node: NodeId,
        volumes: BTreeSet<String>,
    },
    /// With the snapshots in words, or with what has gone wrong.
    Seeded {
        preview: ProjectName,
        since: Revision,
        outcome: Result<String, String>,
    },
}

impl PreviewChange {
    /// The State version that it needs.
    pub fn version(&self) -> u32 {
        match self {
            PreviewChange::Enable { settings, .. } if settings.link.is_some() || settings.label.is_some() => {
                PREVIEW_CHOICES
            }
            PreviewChange::Listed { marks, .. } if !is_default(marks) => PREVIEW_CHOICES,
            PreviewChange::Announced { .. } => PREVIEW_CHOICES,
            _ => PREVIEWS,
        }
    }
}

impl PreviewPolicy {
    /// As a listing would have them if nothing had changed.
    pub fn marks(&self) -> PullRequestMarks {
        let those = |has: fn(&PullRequest) -> bool| {
            BTreeSet::from_iter(self.pull_requests.iter().filter(|(_, one)| has(one)).map(|(number, _)| *number))
        };
        let label = self.settings.label.clone();
        PullRequestMarks { label, unlabelled: those(|one| one.lacks_label), drafts: those(|one| one.is_draft) }
    }
}

impl PullRequest {
    pub fn wants_preview(&self) -> bool {
        !self.is_dismissed && !self.lacks_label
    }
}

impl Preview {
    pub fn waits_for_data(&self) -> bool {
        matches!(self.phase, PreviewPhase::Clearing | PreviewPhase::Seeding)
    }

    pub fn is_removing(&self) -> bool {
        self.phase == PreviewPhase::Removing
    }
}

impl PreviewPhase {
    pub fn as_str(self) -> &'static str {
        match self {
            PreviewPhase::Clearing => "clearing",
            PreviewPhase::Seeding => "seeding",
            PreviewPhase::Ready => "ready",
            PreviewPhase::Removing => "removing",
        }
    }
}
