//! How shipping differs for a preview, and for the ctl that deploys a Git source.

use proto::compat::versions::BUILD_INPUTS;

use super::cluster::Deployment;
use crate::args::ShipArgs;

#[derive(Debug, Clone, Copy)]
pub struct ShipPolicy<'a> {
    /// No data may live in a source's checkout, and a preview has no host paths. ctl then acts as if on no node.
    pub may_use_host: bool,
    /// Nobody watches. So a doubt stops the apply, builds are logged in full, and a node's trouble is reported as
    /// `Exit::Unreachable`, because it says nothing about the commit.
    pub is_unattended: bool,
    /// See `NoticeKind::unattended`.
    pub is_strict: bool,
    /// A build is skipped if the cluster has an image from the same inputs.
    pub reuses_builds: bool,
    /// Images that are built on this machine get temporary names.
    pub renames_local_images: bool,
    pub node_builds: NodeBuilds<'a>,
}

/// Whether a node may build the images.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeBuilds<'a> {
    /// This ctl confines its builds, and prefers the node on which it runs.
    Confined(&'a str),
    WithPermission,
    Refused,
}

impl<'a> ShipPolicy<'a> {
    pub fn of(cluster: &Deployment, args: &'a ShipArgs) -> ShipPolicy<'a> {
        ShipPolicy {
            may_use_host: args.source_node.is_none() && !cluster.is_preview,
            is_unattended: args.source_node.is_some(),
            is_strict: args.is_strict_source,
            reuses_builds: args.source_node.is_some() && cluster.state_version >= BUILD_INPUTS,
            renames_local_images: cluster.is_preview,
            node_builds: match &args.source_node {
                Some(node) => NodeBuilds::Confined(node),
                None if cluster.is_preview => NodeBuilds::Refused,
                None => NodeBuilds::WithPermission,
            },
        }
    }
}
