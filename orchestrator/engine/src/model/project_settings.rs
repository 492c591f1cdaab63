//! What a project has besides its releases. None of it is part of a spec, so changing it replaces no container.

use proto_model::fingerprint;
use proto_model::id::BlobDigest;
use proto_model::needs::Grants;
use proto_model::pool::Pool;
use proto_model::revision::{Revision, Wall};
use proto_model::variable::{StoredValue, StoredVariable, VARIABLES_MAX};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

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
    /// By name. Since State version 12.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub variables: BTreeMap<String, StoredVariable>,
    /// When each variable last changed. One that was removed stays until a release has that change. Since State
    /// version 13.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub variable_changes: BTreeMap<String, Revision>,
    /// The first of the variables was stored at State version 13 or later, so a committed `.env` counts below them.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub reads_committed_env: bool,
    /// Since State version 13.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub unconfirmed: UnconfirmedVariables,
    /// Contents of stored secrets, its own or shared ones, that may have been replaced after a restored backup. They stop
    /// every apply for as long as a stored secret has them. Since State version 13.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub outdated_secrets: BTreeSet<BlobDigest>,
}

/// The variables that may have changed after the backup from which the cluster was restored. They stop every apply.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UnconfirmedVariables {
    /// Those that are not stored were created after the backup.
    pub names: BTreeSet<String>,
    /// Further ones that were created after it, by `fingerprint::of_name`.
    pub unnamed: BTreeSet<u32>,
}

impl UnconfirmedVariables {
    pub fn is_empty(&self) -> bool {
        self.names.is_empty() && self.unnamed.is_empty()
    }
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
    Variables(VariablesChange),
    /// Accepts the unconfirmed variables and outdated secrets as they are.
    ConfirmVariables,
    /// `None` returns to the default.
    Limit {
        pool: Pool,
        bytes: Option<u64>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VariablesChange {
    pub set: BTreeMap<String, StoredValue>,
    pub unset: BTreeSet<String>,
    /// Those of `set` stand in for this `env_file`, besides those that they stood in for.
    pub env_file: Option<String>,
}

impl ProjectSettings {
    pub fn blobs(&self) -> impl Iterator<Item = &BlobDigest> {
        self.logins.values().map(|login| &login.password).chain(self.usable_blobs())
    }

    /// Those that a spec may refer to.
    pub fn usable_blobs(&self) -> impl Iterator<Item = &BlobDigest> {
        let sealed = self.variables.values().filter_map(|variable| variable.value.digest());
        self.secrets.values().map(|secret| &secret.digest).chain(sealed)
    }

    pub fn variables_revision(&self) -> Revision {
        self.variable_changes.values().max().copied().unwrap_or_default()
    }

    pub fn fingerprint_of(&self, name: &str, variable: &StoredVariable) -> u64 {
        fingerprint::of_entry(name, &(variable.changed_at, self.variable_changes.get(name), &variable.env_files))
    }

    /// What nodes keep of the variables. A doubt is passed on, so that it outlasts another restore.
    pub fn variable_fingerprints(&self) -> Vec<u64> {
        let UnconfirmedVariables { names, unnamed } = &self.unconfirmed;
        let confirmed = self.variables.iter().filter(|(name, _)| !names.contains(*name));
        let confirmed = confirmed.map(|(name, variable)| self.fingerprint_of(name, variable));
        let others = names.iter().map(|name| fingerprint::of_name(name)).chain(unnamed.iter().copied());
        confirmed.chain(others.map(fingerprint::without_value)).take(VARIABLES_MAX).collect()
    }

    /// The size of the variables, without their blobs.
    pub fn plain_variable_bytes(&self) -> usize {
        let size = |(name, variable): (&String, &StoredVariable)| {
            name.len()
                + variable.value.plain().map_or(0, str::len)
                + variable.env_files.iter().map(String::len).sum::<usize>()
        };
        self.variables.iter().map(size).sum()
    }
}
