//! The arguments of `ctl volume` and `ctl hand-back`.

use clap::{Args as ClapArgs, Subcommand};
use std::path::PathBuf;
use std::time::Duration;

use super::options::{InProject, Output};
use crate::name::kind::NameKind;
use crate::time::parse_duration;

#[derive(Debug, ClapArgs)]
#[command(after_help = VOLUME_HELP, arg_required_else_help = true)]
pub struct VolumeArgs {
    #[command(subcommand)]
    pub command: VolumeCommand,
}

#[derive(Debug, Subcommand)]
pub enum VolumeCommand {
    /// List the volumes and host paths on the nodes, with their size, owner and users
    #[command(alias = "ls")]
    List {
        #[command(flatten)]
        scope: InProject,
        #[command(flatten)]
        output: Output,
    },
    /// Save a volume to a tar archive; tasks that use the volume are stopped during the backup, unless you pass --live
    Backup {
        #[command(flatten)]
        archive: VolumeFileArgs,
        /// Pause the tasks briefly instead of stopping them; the node needs space for a copy of the volume
        #[arg(long)]
        live: bool,
    },
    /// Restore a volume from a tar archive, and keep a copy of the previous content
    Restore(VolumeRestoreArgs),
    /// Copy volumes to another node, and move the tasks that use them to that node
    Move(VolumeMoveArgs),
    /// Replace a lost or missing volume with its standby copy on another node
    Promote {
        /// [PROJECT/]NAME, as shown by `ctl volume list`
        #[arg(add = NameKind::Volumes)]
        volume: String,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Choose which copy of a volume its services use, or start the services with an empty volume
    Use(VolumeUseArgs),
    /// Stop waiting for a volume on a lost node, so that its services start on other nodes without the data
    Abandon(VolumeChoice),
    /// Bring back data that was deleted, replaced or abandoned; the present data is set aside in turn
    Recover(VolumeChoice),
    /// Delete an unused volume, which can be recovered for a while; or destroy one that is already deleted
    #[command(alias = "rm")]
    Remove(VolumeRemoveArgs),
    /// Allow another project to mount a volume
    Share(VolumeShareArgs),
    /// Allow a container that Wherry does not manage to write to a volume while tasks use it
    AllowWriter(VolumeWriterArgs),
}

#[derive(Debug, ClapArgs)]
pub struct VolumeChoice {
    /// [PROJECT/]NAME, as shown by `ctl volume list`
    pub volume: String,
    /// Select the volume's copy on this node, if several nodes have a copy
    #[arg(long, add = NameKind::Nodes)]
    pub node: Option<String>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub yes: bool,
}

#[derive(Debug, ClapArgs)]
pub struct VolumeFileArgs {
    #[command(flatten)]
    pub choice: VolumeChoice,
    /// The path of the tar archive on this machine
    pub file: PathBuf,
}

#[derive(Debug, ClapArgs)]
pub struct VolumeMoveArgs {
    /// [PROJECT/]NAME; all volumes of a service move together
    #[arg(required = true, value_name = "VOLUME")]
    pub volumes: Vec<String>,
    /// The node to move to
    #[arg(long, value_name = "NODE", add = NameKind::Nodes)]
    pub to: String,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub yes: bool,
}

#[derive(Debug, ClapArgs)]
pub struct VolumeRestoreArgs {
    #[command(flatten)]
    pub archive: VolumeFileArgs,
    /// Restore onto this node, and start the tasks there; works even if the volume's current node is lost
    #[arg(long, value_name = "NODE", add = NameKind::Nodes)]
    pub to: Option<String>,
}

#[derive(Debug, ClapArgs)]
pub struct VolumeUseArgs {
    #[command(flatten)]
    pub choice: VolumeChoice,
    /// Start the services with an empty volume, on a node that has no copy of the data
    #[arg(long)]
    pub empty: bool,
}

#[derive(Debug, ClapArgs)]
pub struct VolumeRemoveArgs {
    #[command(flatten)]
    pub choice: VolumeChoice,
    /// Delete the volume even if a stopped service still refers to it
    #[arg(long)]
    pub force: bool,
}

#[derive(Debug, ClapArgs)]
pub struct VolumeShareArgs {
    /// [PROJECT/]NAME, as shown by `ctl volume list`
    pub volume: String,
    /// The project that gets read and write access to the volume
    #[arg(add = NameKind::Projects)]
    pub project: String,
    /// Revoke the project's access to the volume
    #[arg(long)]
    pub revoke: bool,
}

#[derive(Debug, ClapArgs)]
pub struct VolumeWriterArgs {
    /// [PROJECT/]NAME or PROJECT:/PATH, as shown by `ctl volume list`
    pub volume: String,
    /// The container's name, or '*' for any container
    pub container: String,
    /// Revoke the container's permission to write to the volume
    #[arg(long)]
    pub revoke: bool,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = HAND_BACK_HELP)]
pub struct HandBackArgs {
    /// A project that was moved from Docker Compose with `ctl apply --take-over`
    #[arg(add = NameKind::Projects)]
    pub project: String,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub yes: bool,
    /// The maximum time to wait for the project's tasks to stop
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = parse_duration)]
    pub timeout: Duration,
}

const VOLUME_HELP: &str = "\
EXAMPLES
  ctl volume list
  ctl volume backup shop/data data.tar
  ctl volume backup shop/data data.tar --live
  ctl volume restore shop/data data.tar --to host-c
  ctl volume move shop/data --to host-c
  ctl volume promote shop/data
  ctl volume use shop/data --node host-a
  ctl volume use shop:/srv/db --node host-a
  ctl volume remove shop/data --node host-b
  ctl volume recover shop/data";

const HAND_BACK_HELP: &str = "\
EXAMPLES
  ctl hand-back shop

The project is deleted from the cluster, but its volumes are kept. The original
Docker Compose containers get their names and restart policies back, and start
with the current data.";
