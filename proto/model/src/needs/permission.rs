//! Permissions, and who gives them: a host's operator with `agent --allow`, or the cluster's admin for one project.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

macro_rules! permissions {
    ($($(#[$doc:meta])* $variant:ident = $word:literal,)+) => {
        /// A privilege. None is given by default.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        pub enum Permission { $($(#[$doc])* $variant),+ }

        impl Permission {
            /// All permissions, in the order used in help and documentation.
            pub const ALL: [Permission; [$($word),+].len()] = [$(Permission::$variant),+];

            /// The feature that a node announces when it allows this.
            pub fn feature(self) -> &'static str {
                match self { $(Permission::$variant => concat!("allow.", $word)),+ }
            }
        }
    };
}

permissions! {
    /// `privileged: true`, of a container or of a hook.
    Privileged = "privileged",
    /// `devices`, `device_cgroup_rules`, `gpus`.
    Devices = "devices",
    /// `cap_add` beyond Docker's default set.
    Capabilities = "capabilities",
    /// `cap_add: [NET_RAW]`; `Capabilities` allows it, too.
    NetRaw = "net-raw",
    /// `security_opt` that may take protection away.
    SecurityOpt = "security-opt",
    /// Mounting any host path, directly or through a volume's options or driver.
    HostPaths = "host-paths",
    /// A mount that exposes the Docker or containerd socket.
    EngineSocket = "engine-socket",
    /// `pid: host`.
    HostPid = "host-pid",
    /// `ipc: host`.
    HostIpc = "host-ipc",
    /// `uts: host`.
    HostUts = "host-uts",
    /// `userns_mode: host`.
    HostUserns = "host-userns",
    /// `cgroup: host`.
    HostCgroup = "host-cgroup",
    /// `network_mode: host`.
    HostNetwork = "host-network",
    /// Building images with the node's engine. A build can replace any image there.
    Build = "build",
    /// Pulling with the logins of the node's own host. It always needs a grant as well.
    HostLogins = "host-logins",
    /// Only a grant, for deployers: a logging driver that sends to an address.
    RemoteLogging = "remote-logging",
    /// Only a grant, for deployers: `runtime`.
    Runtime = "runtime",
    /// Only a grant, for deployers: `cgroup_parent`.
    CgroupParent = "cgroup-parent",
    /// Only a grant, for deployers of one project: changes that reach into other projects.
    CrossProject = "cross-project",
    /// Only for nodes: whatever the cluster's admin has granted to the container's project.
    Cluster = "cluster",
}

/// What an admin has granted to one project.
pub type Grants = BTreeSet<Permission>;

/// What a node allows, read from the features that it announces.
#[derive(Debug, Clone, Copy)]
pub struct NodePolicy<'a>(pub &'a BTreeSet<String>);

impl NodePolicy<'_> {
    pub fn allows(self, permission: Permission, granted: &Grants) -> bool {
        let is_given =
            |one: Permission| self.0.contains(one.feature()) || granted.contains(&one) && self.delegates(one);
        let is_implied = permission == Permission::NetRaw && is_given(Permission::Capabilities);
        (is_given(permission) || is_implied) && !self.denies(permission)
    }

    /// Whether the node leaves this permission to the cluster's admin.
    pub fn delegates(self, permission: Permission) -> bool {
        self.0.contains(Permission::Cluster.feature()) && !self.denies(permission)
    }

    pub fn denies(self, permission: Permission) -> bool {
        self.0.contains(&permission.denial())
    }
}

impl Permission {
    /// The permission's name in `--allow`.
    pub fn word(self) -> &'static str {
        // The feature name is `allow.` followed by the permission's name.
        self.feature().trim_start_matches("allow.")
    }

    /// The feature that a node announces when it forbids this with `--deny`.
    pub fn denial(self) -> String {
        format!("deny.{self}")
    }

    /// Parses a word of an agent's `--deny`.
    pub fn of_denial(text: &str) -> Result<Permission, String> {
        Permission::among(text, |permission| permission <= Permission::HostLogins)
    }

    /// Parses a word of an agent's `--allow`.
    pub fn of_node(text: &str) -> Result<Permission, String> {
        use Permission::{CgroupParent, CrossProject, RemoteLogging, Runtime};
        Permission::among(text, |permission| {
            !matches!(permission, RemoteLogging | Runtime | CgroupParent | CrossProject)
        })
    }

    /// Parses a word that an admin can grant to a project.
    pub fn of_project(text: &str) -> Result<Permission, String> {
        Permission::among(text, |permission| permission != Permission::Cluster)
    }

    fn among(text: &str, fits: fn(Permission) -> bool) -> Result<Permission, String> {
        let fitting = || Permission::ALL.into_iter().filter(|permission| fits(*permission));
        fitting().find(|permission| permission.word() == text).ok_or_else(|| {
            let words: Vec<&str> = fitting().map(Permission::word).collect();
            format!("there is no permission `{text}`; choose from {}", words.join(", "))
        })
    }
}

/// The permissions as `--allow` takes them.
pub fn words(permissions: &Grants) -> String {
    Vec::from_iter(permissions.iter().map(|permission| permission.word())).join(",")
}

impl FromStr for Permission {
    type Err = String;
    fn from_str(text: &str) -> Result<Permission, String> {
        Permission::among(text, |_| true)
    }
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())
    }
}

#[cfg(test)]
mod tests {
    use super::Permission::{Capabilities, HostPaths, NetRaw};
    use super::*;

    #[test]
    fn a_grant_counts_only_where_the_node_leaves_it_to_the_cluster() {
        for (features, granted, asked, is_allowed) in [
            ("", Some(HostPaths), HostPaths, false),
            ("allow.host-paths", None, HostPaths, true),
            ("allow.cluster", None, HostPaths, false),
            ("allow.cluster", Some(HostPaths), HostPaths, true),
            ("allow.cluster deny.host-paths", Some(HostPaths), HostPaths, false),
            ("allow.host-paths deny.host-paths", None, HostPaths, false),
            ("allow.cluster", Some(Capabilities), NetRaw, true),
            ("allow.cluster deny.net-raw", Some(Capabilities), NetRaw, false),
        ] {
            let features = features.split(' ').map(str::to_owned).collect();
            let allows = NodePolicy(&features).allows(asked, &granted.into_iter().collect());
            assert_eq!(allows, is_allowed, "{features:?} {granted:?} {asked}");
        }
    }
}
