//! The Docker labels and names that the agent sets. Later agent versions and users rely on them.

use std::collections::BTreeMap;

use crate::digest::short_hash;
use crate::id::{ClusterId, ServiceKey, Slot};

/// Version of this set of labels.
pub const VERSION: &str = "1";
/// The label that holds `VERSION`.
pub const LABELS: &str = "wherry.labels";
pub const CLUSTER: &str = "wherry.cluster";
pub const EPOCH: &str = "wherry.epoch";
pub const NODE: &str = "wherry.node";
pub const PROJECT: &str = "wherry.project";
pub const SERVICE: &str = "wherry.service";
pub const SLOT: &str = "wherry.slot";
pub const TASK: &str = "wherry.task";
/// Generation of the service.
pub const GENERATION: &str = "wherry.generation";
/// Name of the container within its task.
pub const CONTAINER: &str = "wherry.container";
/// Hash of the container's spec.
pub const SPEC_HASH: &str = "wherry.spec-hash";
/// In the spec of a one-off task, and not passed to Docker: the container starts when somebody has attached.
pub const AWAITS_ATTACH: &str = "wherry.awaits-attach";
/// In the spec of a job's run: the name of the job, by which a restored cluster recognises the run.
pub const JOB: &str = "wherry.job";
/// In the spec of a task of `ctl run`: the service that it is a copy of.
pub const RUN_OF: &str = "wherry.run-of";
/// In the spec of a follower: the service whose standby copy it keeps in sync.
pub const FOLLOWER_OF: &str = "wherry.follower-of";
/// In the spec of a database with `standby.sync` or `backup.wal`: its volume's key. It replaces the container when a
/// volume gets such a key, because the container then needs another mount.
pub const POSTGRES: &str = "wherry.postgres";
/// A JSON map from the environment variables that hold a sealed value to the names of the stored variables.
pub const SEALED: &str = "wherry.sealed";
/// On an anonymous volume: its mount path in the container.
pub const PATH: &str = "wherry.path";
/// On a volume that holds what another one had before a restore, move or deletion: the name of that one.
pub const PREVIOUS_OF: &str = "wherry.previous-of";
/// On a volume into which an archive is being unpacked: the node's id. Its content is never needed.
pub const INCOMING: &str = "wherry.incoming";
/// On a container that never runs and only keeps a volume from being pruned: the node's id.
pub const HOLDER: &str = "wherry.holder";
/// On a container that checks a restored backup: the node's id.
pub const RESTORE_TEST: &str = "wherry.restore-test";
/// The id of the image that the agent created the container from.
pub const IMAGE: &str = "wherry.image";
/// The address that the agent gave the container.
pub const ADDRESS: &str = "wherry.address";

/// The labels of Docker's objects, by their names.
pub type LabelsByName = BTreeMap<String, BTreeMap<String, String>>;

/// `PROJECT-SERVICE-SLOT`.
pub fn container_name(service: &ServiceKey, slot: Slot) -> String {
    format!("{}-{}-{}", service.project, service.service, slot)
}

/// The Docker name of an anonymous volume: `PROJECT_SERVICE-SLOT_DIRECTORY-HASH`, unique per cluster, slot and path.
pub fn volume_name(cluster: ClusterId, service: &ServiceKey, slot: Slot, path: &str) -> String {
    let last = path.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
    let is_fine = |c: &char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    let directory: String = last.chars().filter(is_fine).take(DIRECTORY_MAX).collect();
    let digits = short_hash(&(cluster, service, slot, path));
    format!("{}_{}-{slot}_{directory}-{}", service.project, service.service, &digits[..8])
}

/// Maximum characters of the mount directory's name used in a volume name.
const DIRECTORY_MAX: usize = 32;

/// A node's labels: where both set a key, the operator's value wins over the agent's.
pub fn of_node<'a>(
    agent: impl Iterator<Item = (&'a String, &'a String)>,
    operator: &'a BTreeMap<String, String>,
) -> BTreeMap<&'a str, &'a str> {
    agent.chain(operator).map(|(key, value)| (key.as_str(), value.as_str())).collect()
}

/// The interface name of a node's bridge, within the kernel's 15 characters.
pub fn bridge_name(cluster: crate::id::ClusterId) -> String {
    format!("wh-{}", cluster.short())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volumes_without_a_name_are_called_after_their_slot_and_directory() {
        let service = ServiceKey { project: "shop".parse().unwrap(), service: "db".parse().unwrap() };
        let name = |cluster, slot, path| volume_name(ClusterId(cluster), &service, Slot(slot), path);
        let data = name(1, 1, "/var/lib/my data");
        assert!(data.starts_with("shop_db-1_mydata-") && data.len() == 25, "{data}");
        let all = [data, name(2, 1, "/var/lib/my data"), name(1, 2, "/var/lib/my data"), name(1, 1, "/my data")];
        assert_eq!(all.iter().collect::<std::collections::BTreeSet<_>>().len(), 4, "{all:?}");
    }
}
