//! What a project has besides its releases. None of it is part of a spec, so changing it replaces no container.

use proto_model::id::BlobDigest;
use proto_model::needs::Grants;
use proto_model::pool::Pool;
use proto_model::revision::Wall;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The settings of one project, or those that all projects share. They outlast the project.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProjectSettings {
    pub granted: Grants,
    /// By registry.
    pub logins: BTreeMap<String, StoredLogin>,
    /// By name, for `external: true`.
    pub secrets: BTreeMap<String, StoredSecret>,
    /// The digests that `ctl pull` has fetched, by the image's name. One becomes empty with the next release; it then
    /// only says that the nodes' tags are behind, since a pull for one project moves no tag.
    pub pulled: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub quota: Quota,
    /// In bytes, where an admin has set them: a project's shares, or the limits on the sums of all projects. Since State
    /// version 12.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub limits: BTreeMap<Pool, u64>,
}

/// How much of the cluster a project may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Quota {
    /// When capacity is short, projects with a lower one yield.
    pub priority: i32,
    pub replicas: Option<u64>,
    pub cpu_millis: Option<u64>,
    pub memory_bytes: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoredLogin {
    pub username: String,
    /// A sealed blob.
    pub password: BlobDigest,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoredSecret {
    pub digest: BlobDigest,
    pub created_at: Wall,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum SettingsChange {
    Permissions {
        grant: Grants,
        revoke: Grants,
    },
    PutLogin {
        registry: String,
        login: StoredLogin,
    },
    RemoveLogin {
        registry: String,
    },
    PutSecret {
        name: String,
        digest: BlobDigest,
        replace: bool,
    },
    RemoveSecret {
        name: String,
    },
    Pulled {
        image: String,
        digest: String,
    },
    Quota(Quota),
    /// `None` returns to the default.
    Limit {
        pool: Pool,
        bytes: Option<u64>,
    },
}

impl ProjectSettings {
    pub fn blobs(&self) -> impl Iterator<Item = &BlobDigest> {
        self.logins.values().map(|login| &login.password).chain(self.secrets.values().map(|secret| &secret.digest))
    }
}
