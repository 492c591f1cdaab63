//! A project's Git source as State keeps it: its settings, the newest commit of its branch, and its latest attempts.

use proto_model::id::{BlobDigest, NodeId, ProjectName, ServiceName};
use proto_model::revision::{Revision, Wall};
use proto_model::states::{AttemptState, ForgeKind};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

use super::is_default;

/// An attempt calls the API under a name with this prefix.
pub const CALLER_PREFIX: &str = "source/";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Source {
    pub settings: Arc<SourceSettings>,
    /// When the settings were stored. A poll that used earlier ones does not count.
    pub configured: Revision,
    pub is_paused: bool,
    /// When a person asked for the newest commit to be deployed, until a later poll has found it.
    pub sync: Option<Revision>,
    pub head: Option<BranchHead>,
    /// Why the latest poll failed.
    pub poll_problem: Option<PollProblem>,
    /// Why the latest commit status could not be posted.
    pub status_problem: String,
    /// Oldest first. Only the last can be running.
    pub attempts: Vec<Attempt>,
    /// The running commit, from when a person asks to deploy it again until its attempt begins. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub redeploy: Option<String>,
    /// The deployed services that one of its commits has had. Only these are pruned. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub own_services: BTreeSet<ServiceName>,
    /// The services that stayed deployed although its last release lacks them. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub leftovers: BTreeSet<ServiceName>,
    /// Its project was deleted. Until it is resumed, it is paused and no project's source. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_of_deleted_project: bool,
    /// The services that a person has scaled to zero, against their file. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub scaled_to_zero: BTreeSet<ServiceName>,
    /// It was added since State version 13, so the egress of its builds is restricted by default.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_restricted: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SourceSettings {
    pub url: String,
    /// Or what else `git_refs` can follow.
    pub branch: String,
    pub directory: String,
    pub files: Vec<String>,
    pub profiles: Vec<String>,
    pub directory_modes: Vec<String>,
    /// PEM; empty for the hosts' own CA certificates.
    pub ca: String,
    /// For SSH, one `TYPE KEY` on each line.
    pub host_keys: String,
    /// For SSH, the public part of `credential`.
    pub deploy_key: String,
    /// A sealed token or private key, which nodes get.
    pub credential: Option<BlobDigest>,
    pub webhook_secret: BlobDigest,
    pub forge: Option<ForgeSettings>,
    /// This and the following are there since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub prune: bool,
    /// The URLs of the repositories that may be fetched as submodules.
    #[serde(default, skip_serializing_if = "is_default")]
    pub submodules: Vec<String>,
    /// Where submodules and Git LFS files are neither fetched nor missed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ignored_paths: Vec<String>,
    /// Each is a `SourceHost`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub hosts: Vec<String>,
    /// False for a source from before that version, which keeps deploying what it did, with a warning.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_strict: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ForgeSettings {
    pub kind: ForgeKind,
    pub api_url: String,
    /// Sealed. It may be able to push, so it never leaves the servers for a node.
    pub token: BlobDigest,
    /// The names of the checks that a commit must pass.
    pub checks: Vec<String>,
}

/// The newest commit that was seen on the branch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BranchHead {
    pub commit: String,
    /// When it last became due.
    pub since: Wall,
    #[serde(rename = "intent")]
    pub status: DeployStatus,
    /// How many attempts in a row to deploy it were interrupted.
    pub interruptions: u32,
    /// While it is due, which of the forge's checks have not passed.
    pub awaited: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum DeployStatus {
    /// It is yet to be deployed.
    Due,
    /// The source's latest attempt is for this commit.
    Attempted,
    /// A person has changed the project since. The text says who and how.
    Overridden(String),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PollProblem {
    pub text: String,
    /// The first of the polls that have failed in a row.
    pub since: Wall,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Attempt {
    /// The revision at which it began. Unlike `number`, it does not recur if the source is removed and added again.
    pub id: Revision,
    pub number: u64,
    pub commit: String,
    pub subject: String,
    /// The node that builds it, and has its log.
    pub node: NodeId,
    pub state: AttemptState,
    pub cause: String,
    pub release: Option<u64>,
    pub began_at: Wall,
    pub ended_at: Option<Wall>,
    /// Present exactly while it runs.
    pub token: Option<AttemptToken>,
    /// The leader has posted its outcome to the forge, or given up.
    pub is_reported: bool,
    /// It deploys the commit that was running, whatever the branch has. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_redeploy: bool,
    /// Those of its release. They are dropped when the second release after it is made. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub warnings: Vec<String>,
}

/// The bearer token with which an attempt acts as the project's deployer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AttemptToken {
    pub id: u64,
    /// SHA-256 of its secret.
    pub hash: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ending {
    Deployed,
    Failed,
    /// The cause, such as a lost node, is unrelated to the commit.
    Interrupted,
}

/// The first six are asked for by people, and the others are the leader's.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum SourceChange {
    Put {
        settings: Arc<SourceSettings>,
        replace: bool,
    },
    Remove,
    Pause,
    Resume,
    Sync,
    /// Since State version 13.
    Redeploy,
    /// `configured` and `sync` are those of the source when the poll began.
    Polled {
        configured: Revision,
        sync: Option<Revision>,
        commit: Result<String, String>,
    },
    /// A poll has found the branch of a source that was stored without one. Since State version 13.
    FoundBranch {
        configured: Revision,
        branch: String,
    },
    /// The commit's checks have not passed.
    Await {
        commit: String,
        awaited: String,
    },
    Begin {
        configured: Revision,
        commit: String,
        node: NodeId,
        token: AttemptToken,
    },
    /// Gives an attempt that has made its release a new token, with which a node watches the rollout again.
    #[serde(rename = "continue")]
    RenewToken {
        attempt: Revision,
        token: AttemptToken,
    },
    End {
        attempt: Revision,
        ending: Ending,
        cause: String,
        subject: String,
    },
    /// `problem` is empty if the forge has taken the attempt's status.
    Reported {
        attempt: Revision,
        problem: String,
    },
}

impl Source {
    pub fn running(&self) -> Option<&Attempt> {
        self.attempts.last().filter(|attempt| attempt.token.is_some())
    }

    /// The running attempt, unless it has made its release.
    pub fn building(&self) -> Option<&Attempt> {
        self.running().filter(|attempt| attempt.release.is_none())
    }

    /// The last attempt that says something about the branch's newest commit.
    pub fn head_attempt(&self) -> Option<&Attempt> {
        let is_head = |commit: &str| self.head.as_ref().is_some_and(|head| head.commit == commit);
        self.attempts.iter().rfind(|attempt| !attempt.is_redeploy || is_head(&attempt.commit))
    }

    /// The commit that is yet to be deployed.
    pub fn due(&self) -> Option<&BranchHead> {
        self.head.as_ref().filter(|head| head.status == DeployStatus::Due)
    }
}

impl SourceChange {
    pub fn needs_state_13(&self) -> bool {
        match self {
            SourceChange::Put { settings: new, .. } => {
                let lists = [&new.submodules, &new.ignored_paths, &new.hosts];
                new.prune || new.is_strict || lists.iter().any(|list| !list.is_empty())
            }
            other => matches!(other, SourceChange::Redeploy | SourceChange::FoundBranch { .. }),
        }
    }
}

impl SourceSettings {
    pub fn blobs(&self) -> impl Iterator<Item = &BlobDigest> {
        self.credential.iter().chain([&self.webhook_secret]).chain(self.forge.as_ref().map(|forge| &forge.token))
    }
}

/// An attempt's name as a caller, in the audit and in the commands that it proposes.
pub fn caller_name(project: &ProjectName, number: u64) -> String {
    format!("{CALLER_PREFIX}{project}/{number}")
}
