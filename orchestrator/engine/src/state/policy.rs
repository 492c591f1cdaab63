//! How the cluster treats a project, and whose settings and quota it has.
//!
//! Rules ask for a field of the policy, and not whether a project is a preview. The policy is not stored. `apply`
//! reads it, so a change to an answer needs a State version, or old logs would replay to another State.

use proto_model::id::ProjectName;

use super::State;
use crate::model::Quota;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProjectPolicy {
    pub raises_alerts: bool,
    /// If not, nobody is advised to copy its volumes.
    pub protects_data: bool,
    /// It ranks below every project that does not, and each of its tasks and builds is stopped to make room.
    pub always_gives_way: bool,
    /// Whoever changes it is held to a deployer's limits, because its file is the work of anybody who can push.
    pub restricts_admins: bool,
    /// It also gets the settings that are stored for all projects, such as registry logins.
    pub uses_cluster_settings: bool,
    /// An admin has given it a domain, and it has no other hosts, so its routes cannot intrude on another project's.
    pub has_assigned_domain: bool,
    /// Its tasks may run on a node whose disk is running out of space.
    pub may_use_filling_disk: bool,
    /// Its users may build on nodes, given the permission. Its Git source always may.
    pub may_build_on_nodes: bool,
    pub counts_toward_source_limit: bool,
    /// It gets a pool's default share divided by this.
    pub share_divisor: u64,
}

/// The order in which projects get room on a node, the higher first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rank {
    may_keep_room: bool,
    priority: i32,
}

impl State {
    pub fn rank(&self, project: &ProjectName) -> Rank {
        Rank { may_keep_room: !self.policy(project).always_gives_way, priority: self.quota(project).priority }
    }

    /// A project that does not exist yet has the ordinary policy.
    pub fn policy(&self, project: &ProjectName) -> ProjectPolicy {
        let is_preview = self.preview(project).is_some();
        ProjectPolicy {
            raises_alerts: !is_preview,
            protects_data: !is_preview,
            always_gives_way: is_preview,
            restricts_admins: is_preview,
            uses_cluster_settings: !is_preview,
            has_assigned_domain: is_preview,
            may_use_filling_disk: !is_preview,
            may_build_on_nodes: !is_preview,
            counts_toward_source_limit: !is_preview,
            share_divisor: self.policy_of_preview(project).map_or(1, |previews| previews.settings.max.max(1).into()),
        }
    }

    /// The name for which a project's variables, secrets, logins and quota are stored.
    pub fn settings_owner<'a>(&'a self, project: &'a ProjectName) -> &'a ProjectName {
        self.preview(project).map_or(project, |preview| &preview.group)
    }

    /// The same, and then `None` for what is stored for all projects, if it may use that.
    pub fn settings_scopes<'a>(
        &'a self,
        project: &'a ProjectName,
    ) -> impl DoubleEndedIterator<Item = Option<&'a ProjectName>> {
        [Some(self.settings_owner(project))]
            .into_iter()
            .chain(self.policy(project).uses_cluster_settings.then_some(None))
    }

    /// Each preview has the quota of its group, with a priority below both that and its parent's.
    pub fn quota(&self, project: &ProjectName) -> Quota {
        let stored = |name| self.settings_of(Some(name)).map(|settings| settings.quota).unwrap_or_default();
        let Some(preview) = self.preview(project) else { return stored(project) };
        let quota = stored(&preview.group);
        Quota { priority: quota.priority.min(stored(&preview.parent).priority).saturating_sub(1), ..quota }
    }
}
