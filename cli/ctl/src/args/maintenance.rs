//! Servicing hosts: drains, rebalancing, the cluster's settings, leaving.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args as ClapArgs;

use super::options::Waiting;
use crate::name::kind::NameKind;
use crate::time::parse_duration;

#[derive(Debug, ClapArgs)]
#[command(after_help = DRAIN_HELP)]
pub struct NodeDrainArgs {
    /// Host name or id, as shown by `ctl get nodes`
    #[arg(add = NameKind::Nodes)]
    pub node: String,
    /// Show the plan and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Move the tasks that can be moved, and leave the other tasks running
    #[arg(long)]
    pub partial: bool,
    /// First move the node's named volumes to other nodes; tasks that use the volumes stop briefly
    #[arg(long)]
    pub move_volumes: bool,
    #[command(flatten)]
    pub waiting: Waiting,
}

#[derive(Debug, ClapArgs)]
pub struct NodeNamesArgs {
    /// Host names or ids, as shown by `ctl get nodes`
    #[arg(required = true, value_name = "NODE", add = NameKind::Nodes)]
    pub nodes: Vec<String>,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = REBALANCE_HELP)]
pub struct RebalanceArgs {
    /// Show the plan and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub yes: bool,
    #[command(flatten)]
    pub waiting: Waiting,
}

#[derive(Debug, ClapArgs)]
pub struct ClusterSettingsArgs {
    /// How long a node can be unreachable before its tasks are replaced, from 3s to 24h
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub lost_after: Option<Duration>,
    /// Rebalance tasks automatically when a node joins, returns or is activated
    #[arg(long, value_name = "BOOL")]
    pub auto_rebalance: Option<bool>,
    /// Ask the registries once a day whether tags point to newer images
    #[arg(long, value_name = "BOOL")]
    pub image_checks: Option<bool>,
    /// How long the volumes that are deleted from now on can be recovered, from 0s to 720h
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub keep_deleted: Option<Duration>,
    /// Count the connections that containers open, for `ctl top calls`, `ctl why` and the map
    #[arg(long, value_name = "BOOL")]
    pub count_calls: Option<bool>,
    /// Keep previews and builds from Git away from the hosts, private networks and metadata services
    #[arg(long, value_name = "BOOL")]
    pub restrict_egress: Option<bool>,
    /// Let previews and builds reach an address or range all the same, such as 10.0.0.5:3142
    #[arg(long, value_name = "ADDRESS[:PORT]")]
    pub allow_egress: Vec<proto::egress::EgressException>,
    /// Remove an entry of --allow-egress
    #[arg(long, value_name = "ADDRESS[:PORT]")]
    pub disallow_egress: Vec<proto::egress::EgressException>,
}

#[derive(Debug, ClapArgs)]
pub struct ClusterLeaveArgs {
    /// The directory that was passed as --dir to `ctl cluster init` or `ctl cluster join`
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// The address of the Docker Engine [default: the engine that this host's agent uses]
    #[arg(long, value_name = "URL", env = "DOCKER_HOST", hide_env_values = true)]
    pub docker: Option<String>,
    /// Leave without notifying the cluster, even if this host runs tasks or is the last server
    #[arg(long)]
    pub force: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub yes: bool,
}

const DRAIN_HELP: &str = "\
EXAMPLES
  ctl node drain host-b --dry-run    show which tasks can and cannot be moved
  ctl node drain host-b              move all tasks, and wait until done
  ctl node drain host-b --move-volumes
  ctl node activate host-b           allow tasks on the node again

A task stops once its replacement is ready. The service's `update_config`
controls how quickly tasks are moved.";

const REBALANCE_HELP: &str = "\
EXAMPLES
  ctl rebalance --dry-run
  ctl rebalance                                 spread tasks after adding a host
  ctl cluster settings --auto-rebalance true    rebalance automatically

A task is not moved if it has data on its node, or if it must stop before its
replacement starts.";
