//! Brings to the cluster what a Compose file means on this machine: images to build, local images, and relative paths.
//!
//! `cluster` is what the cluster has said about the project. `paths/` decides and uploads files and directories; `images`
//! chooses where each image comes from, `build_order` what is built when, `builds` builds, `node_engine` on a node, and
//! `upload` sends layers. `reuse` skips builds, and `mounted_builds` covers `type: image` mounts.
//! `permissions` and `logins` ask for what the project lacks, and `host_paths` finds what its nodes lack.
//! `selection` leaves out the services that were not named, and `policy` says what differs for previews and sources.
//! `submit` puts them in order, and `obstacles` collects their refusals.
//! `conditions` tells `ctl check` which of all that it cannot know.

pub mod build_order;
mod build_slot;
pub mod builds;
pub mod cluster;
pub mod conditions;
mod host_paths;
pub mod images;
mod logins;
mod mounted_builds;
mod node_engine;
pub mod obstacles;
pub mod paths;
pub mod permissions;
pub mod policy;
mod preview_engine;
mod reuse;
mod sealed;
pub mod selection;
pub(crate) mod submit;
mod upload;

use crate::args::ShipArgs;
use crate::client::Client;
use cluster::Deployment;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    Apply,
    /// Nothing is asked, built or stored.
    Plan,
}

/// What every step needs to know.
#[derive(Debug, Clone, Copy)]
pub struct Shipment<'a> {
    pub client: &'a Client,
    pub cluster: &'a Deployment,
    pub args: &'a ShipArgs,
    pub policy: policy::ShipPolicy<'a>,
    pub purpose: Purpose,
    /// The project is taken over from Docker Compose.
    pub take_over: bool,
}
