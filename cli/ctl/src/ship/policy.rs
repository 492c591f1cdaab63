//! How shipping differs for a preview, for a coding assistant, and for the ctl that deploys a Git source.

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
    /// A notice can stop the apply. That is also so for a coding assistant.
    pub stops_in_doubt: bool,
    /// Builds on this machine get its proxy settings, which may have passwords.
    pub passes_proxies: bool,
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
        let is_assistant = crate::confinement::is_on();
        ShipPolicy {
            stops_in_doubt: args.source_node.is_some() || is_assistant,
            passes_proxies: !is_assistant,
            may_use_host: args.source_node.is_none() && !cluster.is_preview,
            is_unattended: args.source_node.is_some(),
            is_strict: args.is_strict_source || is_assistant,
            reuses_builds: args.source_node.is_some() && cluster.state_version >= BUILD_INPUTS,
            renames_local_images: cluster.is_preview || is_assistant,
            node_builds: match &args.source_node {
                Some(node) => NodeBuilds::Confined(node),
                None if cluster.is_preview => NodeBuilds::Refused,
                None => NodeBuilds::WithPermission,
            },
        }
    }
}
