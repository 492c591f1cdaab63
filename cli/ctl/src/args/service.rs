//! Commands that change what runs: `scale`, `stop`, `start`, `restart`, `rollout` and `delete`.

use std::path::PathBuf;

use clap::{Args as ClapArgs, Subcommand, ValueEnum};

use super::options::{InProject, Output, Waiting};
use crate::name::kind::NameKind;

#[derive(Debug, ClapArgs)]
#[command(after_help = SCALE_HELP)]
pub struct ScaleArgs {
    /// [PROJECT/]SERVICE=N
    #[arg(required = true, value_name = "SERVICE=N", add = NameKind::Scaled)]
    pub changes: Vec<String>,
    #[command(flatten)]
    pub scope: InProject,
    #[command(flatten)]
    pub waiting: Waiting,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = ROLLOUT_HELP, arg_required_else_help = true)]
pub struct RolloutArgs {
    #[command(subcommand)]
    pub command: RolloutCommand,
}

#[derive(Debug, Subcommand)]
pub enum RolloutCommand {
    /// Show the progress of a service's latest update for each replica
    Status(RolloutShowArgs),
    /// List the releases that changed a service, with the result of each
    History(RolloutShowArgs),
    /// Roll back to an earlier release, and wait until it runs
    Undo(RolloutUndoArgs),
    /// The same as `ctl restart`
    Restart(LifecycleArgs),
    /// Pause an update, so that no more replicas are replaced
    Pause(RolloutSteerArgs),
    /// Resume a paused update, ignoring the failures so far
    Resume(RolloutSteerArgs),
    /// Advance a canary or blue-green update to its next step
    Promote(RolloutPromoteArgs),
    /// Roll back the release of a canary or blue-green update
    Abort(RolloutSteerArgs),
}

#[derive(Debug, ClapArgs)]
pub struct RolloutPromoteArgs {
    #[command(flatten)]
    pub steer: RolloutSteerArgs,
    /// Skip all remaining steps of the update
    #[arg(long)]
    pub full: bool,
}

/// Arguments of `ctl rollout status` and `history`.
#[derive(Debug, ClapArgs)]
pub struct RolloutShowArgs {
    /// [PROJECT/]SERVICE
    #[arg(add = NameKind::Services)]
    pub service: String,
    #[command(flatten)]
    pub scope: InProject,
    #[command(flatten)]
    pub output: Output,
}

#[derive(Debug, ClapArgs)]
pub struct RolloutUndoArgs {
    /// [PROJECT/]SERVICE; omit it to roll back all services of the project given with -p
    #[arg(add = NameKind::Services, required_unless_present = "project")]
    pub service: Option<String>,
    /// The release to roll back to [default: the release that was running before the current release]
    #[arg(long, alias = "to-revision", value_name = "N")]
    pub to_release: Option<u64>,
    /// Do not ask for confirmation if a service would get other data
    #[arg(long, short)]
    pub yes: bool,
    #[command(flatten)]
    pub scope: InProject,
    #[command(flatten)]
    pub waiting: Waiting,
    #[command(flatten)]
    pub output: super::DataOutput,
}

/// Arguments of `ctl rollout pause`, `resume` and `abort`.
#[derive(Debug, ClapArgs)]
pub struct RolloutSteerArgs {
    /// [PROJECT/]SERVICE
    #[arg(add = NameKind::Services)]
    pub service: String,
    #[command(flatten)]
    pub scope: InProject,
    #[command(flatten)]
    pub output: super::DataOutput,
}

/// Arguments of `ctl stop`, `start` and `restart`.
#[derive(Debug, ClapArgs)]
pub struct LifecycleArgs {
    /// [PROJECT/]SERVICE or PROJECT [default: the project in this directory]
    #[arg(add = NameKind::Services)]
    pub names: Vec<String>,
    #[command(flatten)]
    pub scope: InProject,
    #[command(flatten)]
    pub waiting: Waiting,
    #[command(flatten)]
    pub output: super::DataOutput,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = UPDATE_IMAGES_HELP)]
pub struct UpdateImagesArgs {
    #[command(flatten)]
    pub targets: LifecycleArgs,
    /// Also install an image that was rolled back before
    #[arg(long)]
    pub retry: bool,
    /// Do not ask before an update that may damage data
    #[arg(long, short)]
    pub yes: bool,
}

const UPDATE_IMAGES_HELP: &str = "\
EXAMPLES
  ctl get images               list the images that are behind their tags
  ctl update-images shop       update all images of the project
  ctl update-images shop/db    update one image, in all services that have it

The release changes only digests, and no tag. Volumes that have `backup` are
backed up first. The command ignores the schedule and `min_age` of `auto_update`.
It fails if an image cannot be checked, or was rolled back before.";

#[derive(Debug, ClapArgs)]
pub struct StopArgs {
    #[command(flatten)]
    pub lifecycle: LifecycleArgs,
    /// Show this text to visitors on a maintenance page, until the services are started. An empty text removes it
    #[arg(long, short, value_name = "TEXT")]
    pub message: Option<String>,
}

/// What can be deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Deletable {
    /// A project.
    #[value(alias = "projects", alias = "proj")]
    Project,
    /// A service.
    #[value(aliases = ["services", "svc", "deployment", "deploy"])]
    Service,
    /// A job.
    #[value(alias = "jobs")]
    Job,
    /// An active run of a job, which is cancelled.
    Run,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = DELETE_HELP)]
pub struct DeleteArgs {
    /// The kind of object to delete: project, service, job, or run (cancels a job's run)
    #[arg(value_enum, hide_possible_values = true, required_unless_present = "file", requires = "name")]
    pub kind: Option<Deletable>,
    /// The name of the object to delete
    #[arg(add = NameKind::OfKind)]
    pub name: Option<String>,
    /// Delete the project that this Compose file defines
    #[arg(long, short, value_name = "FILE", conflicts_with = "kind")]
    pub file: Option<PathBuf>,
    #[command(flatten)]
    pub scope: InProject,
    /// Also remove named volumes
    #[arg(long)]
    pub volumes: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub yes: bool,
    #[command(flatten)]
    pub waiting: Waiting,
}

const SCALE_HELP: &str = "\
EXAMPLES
  ctl scale web=3
  ctl scale shop/web=3 shop/api=2 --no-wait

The next `ctl apply` restores the replica count from the Compose file.";

const ROLLOUT_HELP: &str = "\
EXAMPLES
  ctl rollout status web       show which replicas are updated, and why the
                               others are waiting
  ctl rollout history shop/web
  ctl rollout undo web
  ctl rollout undo web --to-release 3";

const DELETE_HELP: &str = "\
EXAMPLES
  ctl delete project shop      delete the project, but keep its named volumes
  ctl delete service shop/web
  ctl delete -f compose.yaml --volumes --yes";
