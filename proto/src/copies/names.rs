//! What volumes and snapshots are called, and which volumes count as lost.

use proto_model::inventory::is_path;
use proto_model::states::NodeState;

use crate::v1;

/// What commands call it: `PROJECT/NAME`, `PROJECT:/PATH`, or its name in Docker if it belongs to no project.
pub fn title(volume: &v1::Volume) -> String {
    match volume.project.as_str() {
        "" => volume.name.clone(),
        project => format!("{project}{}{}", if is_path(&volume.name) { ':' } else { '/' }, volume.name),
    }
}

/// As restic shows it.
pub fn short_id(backup: &v1::BackupSnapshot) -> String {
    format!("{:.8}", backup.id)
}

/// An older server tells only the cluster.
pub fn origin(backup: &v1::BackupSnapshot) -> &str {
    if backup.origin.is_empty() { &backup.cluster } else { &backup.origin }
}

pub fn is_lost(cluster: &v1::Snapshot, volume: &v1::Volume) -> bool {
    let mut down = cluster.nodes.iter().filter(|node| node.state() == Some(NodeState::Down));
    down.any(|node| node.info.as_ref().is_some_and(|info| info.id == volume.node))
}
