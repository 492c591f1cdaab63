//! `ctl dev`: a cluster on this machine.

use std::path::PathBuf;

use clap::{Args as ClapArgs, Subcommand};
use proto::needs::Permission;

use super::options::key_value;
use crate::name::kind::NameKind;

#[derive(Debug, ClapArgs)]
#[command(after_help = DEV_HELP, args_conflicts_with_subcommands = true)]
pub struct DevArgs {
    #[command(subcommand)]
    pub command: Option<DevCommand>,
    /// Compose file to apply [default: the Compose file in this directory, if any]
    pub file: Option<PathBuf>,
    /// Enable this profile; `*` enables all profiles
    #[arg(long, value_name = "NAME")]
    pub profile: Vec<String>,
    /// Run in the background
    #[arg(long, short)]
    pub detach: bool,
    /// If the background cluster runs a different build of ctl, switch it to this build; containers keep running
    #[arg(long, requires = "detach")]
    pub upgrade: bool,
    #[command(flatten)]
    pub place: DevPlace,
    /// The IP range for containers [default: the first free range, starting at 10.210.0.0/16]
    #[arg(long, value_name = "CIDR")]
    pub range: Option<String>,
    /// Permissions to give containers besides host-paths, separated by commas: privileged, devices, capabilities,
    /// net-raw, security-opt, engine-socket, host-pid, host-ipc, host-uts, host-userns, host-cgroup, host-network
    #[arg(long, value_name = "WORDS", env = "WHERRY_ALLOW", value_delimiter = ',', hide_env_values = true)]
    #[arg(value_parser = Permission::of_node)]
    pub allow: Vec<Permission>,
    /// A node label for placement constraints; can be repeated
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = key_value)]
    pub labels: Vec<(String, String)>,
    /// Set by `--detach` when it spawns the background process.
    #[arg(long, hide = true, conflicts_with_all = ["detach", "file"])]
    pub foreground_daemon: bool,
}

/// Selects a dev cluster and its Docker Engine.
#[derive(Debug, Clone, ClapArgs)]
pub struct DevPlace {
    /// Name of the dev cluster; several dev clusters can run at once [default: default]
    #[arg(long, value_name = "NAME", add = NameKind::DevClusters)]
    pub name: Option<String>,
    /// Docker Engine to use
    #[arg(long, value_name = "SOCKET", default_value = "unix:///var/run/docker.sock", env = "DOCKER_HOST")]
    #[arg(hide_env_values = true)]
    pub docker: String,
}

#[derive(Debug, Subcommand)]
pub enum DevCommand {
    /// Stop the dev cluster and remove everything it created, except named volumes
    Down(DevDownArgs),
}

#[derive(Debug, ClapArgs)]
pub struct DevDownArgs {
    #[command(flatten)]
    pub place: DevPlace,
    /// Remove named volumes too
    #[arg(long)]
    pub volumes: bool,
}

const DEV_HELP: &str = "\
EXAMPLES
  ctl dev                      start a cluster and apply ./compose.yaml if it
                               exists; press Ctrl-C to stop
  ctl dev --detach             start the cluster in the background
  ctl dev shop.yaml --name b   start a second cluster, named b
  ctl dev down                 remove the cluster, but keep named volumes";
