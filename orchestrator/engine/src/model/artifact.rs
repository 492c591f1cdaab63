//! The record of a shipped image or uploaded directory: what it consists of, and which nodes have it.

use proto_model::artifact::Manifest;
use proto_model::id::{NodeId, ProjectName};
use proto_model::revision::Revision;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Projects share no artifacts, so knowing a digest gives no access to another project's layers.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ArtifactKey {
    pub project: ProjectName,
    pub id: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Artifact {
    pub manifest: Manifest,
    /// The nodes that have confirmed all its layers to be on their disks.
    pub holders: BTreeSet<NodeId>,
    /// When a node last confirmed that.
    pub modified: Revision,
    /// The uncompressed bytes of each of `Manifest::layers`. Empty until a node has measured them. Since State
    /// version 12.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sizes: Vec<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum ArtifactChange {
    /// The node has all layers. Creates the record if there is none.
    AddHolder {
        manifest: Manifest,
        node: NodeId,
        /// As in `Artifact`.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        sizes: Vec<u64>,
    },
    /// The node has lost a layer.
    RemoveHolder { id: String, node: NodeId },
    /// Does nothing if the record has changed since, or is in use.
    Forget { id: String, modified: Revision },
}

impl ArtifactKey {
    pub fn of(project: &ProjectName, id: &str) -> ArtifactKey {
        ArtifactKey { project: project.clone(), id: id.to_owned() }
    }
}
