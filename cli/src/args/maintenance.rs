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
    /// Host name or id, as `ctl get nodes` shows it
    #[arg(add = NameKind::Nodes)]
    pub node: String,
    /// Show the plan and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Move what can move, and leave the rest running
    #[arg(long)]
    pub partial: bool,
    /// First move its named volumes to other nodes; their tasks stop briefly
    #[arg(long)]
    pub move_volumes: bool,
    #[command(flatten)]
    pub waiting: Waiting,
}

#[derive(Debug, ClapArgs)]
pub struct NodeNamesArgs {
    /// Host names or ids, as `ctl get nodes` shows them
    #[arg(required = true, value_name = "NODE", add = NameKind::Nodes)]
    pub nodes: Vec<String>,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = REBALANCE_HELP)]
pub struct RebalanceArgs {
    /// Show the plan and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask
    #[arg(long, short)]
    pub yes: bool,
    #[command(flatten)]
    pub waiting: Waiting,
}

#[derive(Debug, ClapArgs)]
pub struct ClusterSettingsArgs {
    /// How long a node may be silent before its tasks are replaced: 3s to 24h
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub lost_after: Option<Duration>,
    /// Move tasks to every node that joins, returns or is activated
    #[arg(long, value_name = "BOOL")]
    pub auto_rebalance: Option<bool>,
}

#[derive(Debug, ClapArgs)]
pub struct ClusterLeaveArgs {
    /// The directory that `init` or `join` was given
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// The Docker Engine [default: unix:///var/run/docker.sock]
    #[arg(long, value_name = "URL", env = "DOCKER_HOST", hide_env_values = true)]
    pub docker: Option<String>,
    /// Leave without telling the cluster, even with running tasks or as its last server
    #[arg(long)]
    pub force: bool,
    /// Do not ask
    #[arg(long, short)]
    pub yes: bool,
}

const DRAIN_HELP: &str = "\
EXAMPLES
  ctl node drain host-b --dry-run    what would move, and what cannot
  ctl node drain host-b              returns when nothing runs there
  ctl node drain host-b --move-volumes
  ctl node activate host-b           it takes tasks again

A task stops once its replacement is ready; `update_config` sets the pace.";

const REBALANCE_HELP: &str = "\
EXAMPLES
  ctl rebalance --dry-run
  ctl rebalance                                 after a host has joined
  ctl cluster settings --auto-rebalance true    from now on by itself

Tasks with data on their node, and those that must stop first, stay.";
