//! How much of each shared pool a project, and all projects together, may use.

use proto_model::id::ProjectName;
use proto_model::pool::Pool;
use std::collections::BTreeSet;

use super::State;

impl State {
    /// In bytes. Mounted secrets take memory, so by default they get no more than the project's quota of memory.
    pub fn share(&self, project: &ProjectName, pool: Pool) -> u64 {
        let quota = self.quota(project).memory_bytes.filter(|_| pool == Pool::MountedSecrets);
        let default = (pool.default_share() / self.policy(project).share_divisor).min(quota.unwrap_or(u64::MAX));
        self.set_limit(Some(self.settings_owner(project)), pool).unwrap_or(default)
    }

    /// In bytes, for the sum of all projects.
    pub fn pool_limit(&self, pool: Pool) -> u64 {
        self.set_limit(None, pool).unwrap_or(pool.default_limit())
    }

    /// The projects that exist or have settings, which may come before the first apply.
    pub fn project_names(&self) -> BTreeSet<&ProjectName> {
        self.projects.keys().chain(self.project_settings.keys().flatten()).collect()
    }

    fn set_limit(&self, project: Option<&ProjectName>, pool: Pool) -> Option<u64> {
        self.settings_of(project)?.limits.get(&pool).copied()
    }
}
