//! Commands that read a Compose file: `apply`, `plan`, `build`, `pull`, `check` and `config`.

use std::path::{Path, PathBuf};

use clap::{Args as ClapArgs, ValueEnum};

use proto::needs::Permission;
use proto::spec::DirectoryMode;

use super::options::{DataFormat, DataOutput, Format, ManifestArgs, Output, Waiting};

#[derive(Debug, ClapArgs)]
#[command(after_help = APPLY_HELP)]
pub struct ApplyArgs {
    #[command(flatten)]
    pub manifest: ManifestArgs,
    /// Remove services that are no longer in the Compose file
    #[arg(long)]
    pub prune: bool,
    /// Show the changes without applying them, like `ctl plan`
    #[arg(long, conflicts_with_all = ["no_wait", "expect_release"])]
    pub dry_run: bool,
    /// Stop the containers that Docker Compose runs for this project on a node, and reuse their data
    #[arg(long, conflicts_with_all = ["no_wait", "expect_release"])]
    pub take_over: bool,
    /// Take the project over even if that disconnects it from other containers on its Docker networks
    #[arg(long, requires = "take_over")]
    pub leave_neighbours: bool,
    /// Fail unless the current release is N, as shown by `ctl plan` (0 means a new project)
    #[arg(long, value_name = "N")]
    pub expect_release: Option<u64>,
    /// Deploy a preview of the project with this name, such as pr-12, and leave the project itself alone
    #[arg(long, value_name = "NAME", conflicts_with_all = ["dry_run", "take_over", "allow", "with_registry_auth"])]
    pub preview: Option<String>,
    /// Record this text with the release, beside its Git commit
    #[arg(long, short, value_name = "TEXT")]
    pub message: Option<String>,
    /// Also print the notes that are unchanged since the last release
    #[arg(long)]
    pub notes: bool,
    #[command(flatten)]
    pub ship: ShipArgs,
    #[command(flatten)]
    pub waiting: Waiting,
    #[command(flatten)]
    pub output: DataOutput,
}

impl ApplyArgs {
    /// The `ctl plan` arguments that `--dry-run` stands for.
    pub fn plan(&self) -> PlanArgs {
        let format = match self.output.format {
            Some(DataFormat::Json) => Format::Json,
            Some(DataFormat::Yaml) => Format::Yaml,
            None => Format::Table,
        };
        PlanArgs {
            manifest: self.manifest.clone(),
            prune: self.prune,
            take_over: self.take_over,
            leave_neighbours: self.leave_neighbours,
            exit_code: false,
            ship: self.ship.clone(),
            output: Output { format },
        }
    }
}

#[derive(Debug, ClapArgs)]
#[command(after_help = PLAN_HELP)]
pub struct PlanArgs {
    #[command(flatten)]
    pub manifest: ManifestArgs,
    /// Plan the removal of services that are no longer in the Compose file
    #[arg(long)]
    pub prune: bool,
    /// Preview a take-over of the project's containers and data from Docker Compose
    #[arg(long)]
    pub take_over: bool,
    /// Preview a take-over that disconnects the project from other containers on its Docker networks
    #[arg(long, requires = "take_over")]
    pub leave_neighbours: bool,
    /// Exit with code 1 if there are changes to apply, or if a task cannot be scheduled
    #[arg(long)]
    pub exit_code: bool,
    #[command(flatten)]
    pub ship: ShipArgs,
    #[command(flatten)]
    pub output: Output,
}

/// Which services `apply` ships, whether it builds, and the answers that it would otherwise ask for.
#[derive(Debug, Clone, Default, ClapArgs)]
pub struct ShipArgs {
    /// Only these services and their dependencies [default: all services]
    #[arg(value_name = "SERVICE", conflicts_with_all = ["prune", "take_over"])]
    pub services: Vec<String>,
    /// Leave the dependencies of these services as they are deployed
    #[arg(long, requires = "services", conflicts_with_all = ["prune", "take_over"])]
    pub no_deps: bool,
    /// Build images even if they already exist
    #[arg(long, conflicts_with = "no_build")]
    pub build: bool,
    /// Do not build; use the most recently built images
    #[arg(long)]
    pub no_build: bool,
    /// How to deploy a writable directory such as ./data: `send` uploads it with every release, `fill` copies it into a
    /// volume once, `empty` uses a new empty volume, and `host` mounts the path on this node. Without PATH, the mode
    /// applies to every directory that has no mode yet
    #[arg(long = "directory", value_name = "[PATH=]MODE", value_parser = proto::source::directory_mode)]
    pub directories: Vec<(Option<String>, DirectoryMode)>,
    /// Allow a relative bind mount to stop using this volume or host path; the data is kept. `ctl apply` prints the
    /// value to pass when this flag is needed
    #[arg(long, value_name = "VOLUME|PATH")]
    pub leave_data: Vec<String>,
    /// Grant the project these permissions, separated by commas; requires the admin role
    #[arg(long, value_name = "WORDS", value_delimiter = ',', value_parser = Permission::of_project)]
    pub allow: Vec<Permission>,
    /// If a registry denies the cluster access, store this machine's registry login for the project
    #[arg(long)]
    pub with_registry_auth: bool,
    /// On a node, build one image at a time with limited memory and a low CPU weight, as Git sources do
    #[arg(long)]
    pub limit_builds: bool,
    /// The node on which this ctl deploys a Git source. The files are then untrusted, and in a temporary checkout.
    #[arg(skip)]
    pub source_node: Option<String>,
    #[arg(skip)]
    pub is_strict_source: bool,
    /// A source builds even the images whose inputs have not changed.
    #[arg(skip)]
    pub rebuilds: bool,
}

impl ShipArgs {
    /// `manifest` with the profiles of the named services.
    pub fn with_profiles(&self, manifest: &ManifestArgs) -> ManifestArgs {
        let mut manifest = manifest.clone();
        manifest.profile.extend(self.services.iter().map(|name| format!("{}{name}", compose::PROFILES_OF_SERVICE)));
        manifest.profile.extend(self.no_deps.then(|| compose::WITHOUT_DEPENDENCIES.to_owned()));
        manifest
    }

    pub fn leaves(&self, data: &str) -> bool {
        self.leave_data.iter().any(|name| Path::new(name) == Path::new(data))
    }
}

#[derive(Debug, ClapArgs)]
#[command(after_help = BUILD_HELP)]
pub struct BuildArgs {
    /// Build only these services [default: all services with `build`]
    #[arg(value_name = "SERVICE")]
    pub services: Vec<String>,
    #[command(flatten)]
    pub manifest: ManifestArgs,
    /// Do not use the build cache
    #[arg(long)]
    pub no_cache: bool,
    /// Look for newer base images
    #[arg(long)]
    pub pull: bool,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = PULL_HELP)]
pub struct PullArgs {
    /// Pull only these services [default: all services whose image comes from a registry]
    #[arg(value_name = "SERVICE")]
    pub services: Vec<String>,
    #[command(flatten)]
    pub manifest: ManifestArgs,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = CHECK_HELP)]
pub struct CheckArgs {
    /// Compose file, the same as `-f FILE`
    #[arg(value_name = "FILE", conflicts_with = "file")]
    pub path: Option<PathBuf>,
    #[command(flatten)]
    pub manifest: ManifestArgs,
    /// Show only the keys that are translated (work differently in Wherry) or refused
    #[arg(long, short)]
    pub quiet: bool,
    #[command(flatten)]
    pub output: Output,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = CONFIG_HELP)]
pub struct ConfigArgs {
    #[command(flatten)]
    pub manifest: ManifestArgs,
    /// Output format: yaml or json
    #[arg(long, value_name = "FORM", value_enum, default_value_t, hide_possible_values = true)]
    #[arg(hide_default_value = true)]
    pub format: ConfigFormat,
    /// Print only problems, and exit with code 1 if `ctl apply` would reject the file
    #[arg(long, short)]
    pub quiet: bool,
    /// Do not interpolate variables
    #[arg(long)]
    pub no_interpolate: bool,
    #[command(flatten)]
    pub part: ConfigPart,
}

/// Output formats of `ctl config`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub enum ConfigFormat {
    /// As people write it.
    #[default]
    Yaml,
    /// For programs.
    Json,
}

/// Flags that make `ctl config` print a list instead of the whole file.
#[derive(Debug, Clone, Default, ClapArgs)]
#[group(multiple = false)]
pub struct ConfigPart {
    /// Print the service names
    #[arg(long)]
    pub services: bool,
    /// Print the image names
    #[arg(long)]
    pub images: bool,
    /// Print the volume names
    #[arg(long)]
    pub volumes: bool,
    /// Print the network names
    #[arg(long)]
    pub networks: bool,
    /// Print the profile names
    #[arg(long)]
    pub profiles: bool,
    /// Print the variables that are available for interpolation
    #[arg(long)]
    pub environment: bool,
    /// Print a hash of a service's container configuration; `*` means all services
    #[arg(long, value_name = "SERVICE")]
    pub hash: Option<String>,
}

const APPLY_HELP: &str = "\
EXAMPLES
  ctl apply                    apply the Compose file in this directory
  ctl apply db                 apply only db and the services it depends on
  ctl apply --no-deps web      apply only web, and leave its database as it is
  ctl apply -f shop.yaml -f prod.yaml --timeout 2m
  ctl apply --profile debug    also start the services of the debug profile
  ctl apply --prune            also remove services no longer in the file
  ctl apply --preview pr-12    deploy a temporary copy of the project
  ctl apply --directory ./data=fill --allow host-paths
  cat shop.yaml | ctl apply -f - -p shop --no-wait";

const BUILD_HELP: &str = "\
If no release uses a built image, the cluster keeps the image for one hour.

EXAMPLES
  ctl build --no-cache web
  ctl apply --no-build         deploy the image that you just built";

const PULL_HELP: &str = "\
EXAMPLES
  ctl pull && ctl apply        update all images that have a newer build
  ctl pull db";

const PLAN_HELP: &str = "\
EXAMPLES
  ctl plan                     show what the Compose file in this directory changes
  ctl plan -f shop.yaml --prune -o wide
  ctl plan --exit-code         exit with 1 if there are changes, or 0 if not

The plan lists the steps that `ctl apply` would take, in order, assuming that
each step succeeds. `ctl plan` does not change, upload or build anything.
Values that might be secrets are not shown.";

const CHECK_HELP: &str = "\
Each key is reported as honoured, translated or refused. A translated key works
differently in Wherry, or has no effect. For a refused key, the report shows
its location and what to write instead. Requirements that cannot be checked
without a cluster are listed at the end. The exit code is 0 if `ctl apply`
would accept the file, and 1 otherwise.

EXAMPLES
  ctl check                    check the Compose file in this directory
  ctl check shop.yaml --quiet  show only translated and refused keys
  ctl check -f shop.yaml -f prod.yaml --profile debug
  ctl check shop.yaml -o json";

const CONFIG_HELP: &str = "\
The output is one file, with variables substituted, includes and overrides
merged, and paths made absolute. Both `ctl` and `docker compose` treat the
output the same as the original files. The contents of secrets are not printed.
Keys that `ctl check` refuses are printed unchanged.

EXAMPLES
  ctl config                   print the Compose file in this directory
  ctl config -f shop.yaml -f prod.yaml --format json
  ctl config --images          list the images to pull or build
  ctl config -q                only validate the file";
