//! The command line definition. The arguments of each command are in `args/`.
//!
//! Only parses: `lib.rs` dispatches each command to its module in `command/`.

mod access;
mod alert;
mod backups;
mod cluster;
mod console;
mod dev;
mod doctor;
mod env;
mod export;
mod gateway;
mod host;
mod maintenance;
mod manifest;
mod mcp;
mod options;
mod preview;
mod project;
mod query;
mod quota;
mod recovery;
pub mod results;
mod service;
mod source;
mod task;
mod volume;

use std::path::PathBuf;

use clap::{Args as ClapArgs, Parser, Subcommand, ValueEnum};

use proto::hint::CommandLine;

use crate::name::kind::NameKind;

pub use access::*;
pub use alert::*;
pub use backups::*;
pub use cluster::*;
pub use console::*;
pub use dev::*;
pub use doctor::*;
pub use env::*;
pub use export::*;
pub use gateway::*;
pub use host::*;
pub use maintenance::*;
pub use manifest::*;
pub use mcp::*;
pub use options::*;
pub use preview::*;
pub use project::*;
pub use query::*;
pub use quota::*;
pub use recovery::*;
pub use service::*;
pub use source::*;
pub use task::*;
pub use volume::*;

/// Runs a Compose file on a cluster of Docker hosts, or on this machine alone.
#[derive(Debug, Parser)]
#[command(name = "ctl", version = proto::version::text(), max_term_width = 100)]
#[command(after_help = TOP_HELP, arg_required_else_help = true)]
#[command(subcommand_help_heading = "Commands", mut_subcommands = results::add_option)]
pub struct Args {
    #[command(flatten)]
    pub target: Target,
    #[command(subcommand)]
    pub command: Command,
}

impl Args {
    /// Parses an argv, including the program name.
    pub fn of_words<'a>(words: impl IntoIterator<Item = &'a str>) -> Result<Args, clap::Error> {
        Args::try_parse_from(words)
    }
}

/// Which cluster to talk to.
#[derive(Debug, Clone, Default, ClapArgs)]
#[command(next_help_heading = "Cluster")]
pub struct Target {
    /// Connect to the server at this socket
    #[arg(long, global = true, value_name = "PATH", env = "WHERRY_SOCKET", hide_env_values = true)]
    pub socket: Option<PathBuf>,
    /// Use the dev cluster with this name
    #[arg(long, global = true, value_name = "NAME", env = "WHERRY_DEV", hide_env_values = true)]
    #[arg(add = NameKind::DevClusters)]
    pub cluster: Option<String>,
    /// Use the cluster of this context; create contexts with `ctl context add`
    #[arg(long, global = true, value_name = "NAME", env = "WHERRY_CONTEXT", hide_env_values = true)]
    pub context: Option<String>,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a one-node cluster on this machine
    Dev(DevArgs),
    /// Create or update a project from a Compose file, and wait until the project is running
    Apply(ApplyArgs),
    /// Check whether Wherry supports each key in a Compose file; works without a cluster
    Check(CheckArgs),
    /// Print a Compose file in canonical form, after merging and interpolation
    #[command(visible_alias = "convert")]
    Config(ConfigArgs),
    /// Show the changes that `ctl apply` would make
    Plan(PlanArgs),
    /// Build and upload a Compose file's images, without deploying them
    Build(BuildArgs),
    /// Pull newer images from their registries; the next `ctl apply` deploys them
    Pull(PullArgs),
    /// Deploy the newer images that a project's tags point to, after a backup
    UpdateImages(UpdateImagesArgs),
    /// Open the web console, or publish it for your team
    Console(ConsoleArgs),
    /// List projects, services, tasks, nodes and more
    Get(GetArgs),
    /// List tasks (containers) and the nodes that they run on
    Ps(PsArgs),
    /// Show the details of a project, service, task, node or other object
    Describe(DescribeArgs),
    /// Explain an object's current state, the cause, and what happens next
    #[command(override_usage = "ctl why [OPTIONS] [KIND] <NAME>")]
    Why(WhyArgs),
    /// List or follow events
    Events(EventsArgs),
    /// Print or follow the logs of containers
    Logs(LogsArgs),
    /// Run a command, or a shell, in a running container
    Exec(ExecArgs),
    /// Attach to the input and output of a container's main process
    Attach(AttachArgs),
    /// Copy files into or out of a container
    Cp(CpArgs),
    /// Forward local ports to a container
    PortForward(PortForwardArgs),
    /// Run a job now, or run a one-off command with a service's settings
    Run(RunArgs),
    /// Show resource usage, requests by path, or calls between services
    #[command(alias = "stats")]
    Top(TopArgs),
    /// Restart services by replacing their containers, as in an update
    Restart(LifecycleArgs),
    /// Stop services, but keep their volumes, releases and addresses
    Stop(StopArgs),
    /// Start stopped services
    Start(LifecycleArgs),
    /// Set the number of replicas of a service
    Scale(ScaleArgs),
    /// Follow, pause, resume or undo the update of a service
    Rollout(RolloutArgs),
    /// Remove a project or a service
    Delete(DeleteArgs),
    /// Send alerts to chat, email or a pager, or silence alerts
    Alert(AlertArgs),
    /// Send logs, events, metrics and traces to your monitoring system
    Export(ExportArgs),
    /// Deploy each push to a branch of a Git repository
    Source(SourceArgs),
    /// Run a temporary copy of a project for each pull request
    Preview(PreviewArgs),
    /// Log the cluster in to image registries
    Registry(RegistryArgs),
    /// Manage the secrets and configs that Compose files declare as `external: true`
    Secret(SecretArgs),
    /// Store the variables of a Compose file in the cluster
    Env(EnvArgs),
    /// Grant a project privileges, such as host paths
    Permission(PermissionArgs),
    /// Set a project's priority, and limit its replicas, CPU and memory
    Quota(QuotaArgs),
    /// Create, list and revoke join tokens and API tokens
    Token(TokenArgs),
    /// List the cluster's operators (users), and revoke their access
    Operator(OperatorArgs),
    /// Drain, label, revoke or remove a node
    Node(NodeArgs),
    /// Spread tasks evenly over the nodes, without an outage
    Rebalance(RebalanceArgs),
    /// List, copy, move, share and remove volumes
    Volume(VolumeArgs),
    /// Back up volumes to external storage, and restore them
    Backup(BackupArgs),
    /// Return a project to Docker Compose, with its data
    HandBack(HandBackArgs),
    /// Set up HTTPS: certificates, ports, access log
    Gateway(GatewayArgs),
    /// Back up, restore, recover, promote or remove servers
    Server(ServerArgs),
    /// Create a cluster, add and upgrade hosts, or change cluster settings
    #[command(name = "cluster")]
    Hosts(ClusterArgs),
    /// Check the hosts for problems, and show how to fix them
    Doctor(DoctorArgs),
    /// Manage contexts (saved connections to remote clusters)
    Context(ContextArgs),
    /// Give a coding assistant tools to inspect and deploy, with rights of its own
    Mcp(McpArgs),
    /// Look up names in the cluster's DNS
    Dns(DnsArgs),
    /// Print a shell completion script
    Completion(CompletionArgs),
    /// Print the JSON Schema of Compose files with x-wherry, for your editor
    #[command(after_help = SCHEMA_HELP)]
    Schema,
    /// Show the versions of ctl and of the server
    Version(VersionArgs),
    /// Write the man pages into a directory
    #[command(hide = true)]
    ManPages { dir: PathBuf },
    #[command(hide = true)]
    Up(IgnoredArgs),
    #[command(hide = true)]
    Down(IgnoredArgs),
    #[command(hide = true)]
    Rm(IgnoredArgs),
    #[command(hide = true)]
    Inspect(IgnoredArgs),
    #[command(hide = true, alias = "list")]
    Ls(IgnoredArgs),
    #[command(hide = true)]
    Status(IgnoredArgs),
}

/// Swallows the arguments of a Docker-style command that ctl only answers with a hint.
#[derive(Debug, ClapArgs)]
pub struct IgnoredArgs {
    /// Ignored.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, hide = true)]
    pub rest: Vec<String>,
}

impl IgnoredArgs {
    /// The options among them that choose files or a project.
    pub fn selection(&self) -> CommandLine {
        let options = self.rest.iter().filter_map(|word| word.strip_prefix("--")?.split_once('='));
        let selecting = options.filter(|(name, _)| ["file", "project", "profile", "env-file"].contains(name));
        selecting.map(|(name, value)| proto::command!("--{}={}", name, value)).collect()
    }
}

/// Shells with completion support.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Shell {
    /// bash, 4.4 or later.
    Bash,
    /// zsh.
    Zsh,
    /// fish.
    Fish,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = COMPLETION_HELP)]
pub struct CompletionArgs {
    /// bash, zsh or fish
    #[arg(value_enum, hide_possible_values = true)]
    pub shell: Shell,
}

#[derive(Debug, ClapArgs)]
pub struct VersionArgs {
    /// Show only ctl's version, without contacting the server
    #[arg(long)]
    pub client: bool,
    #[command(flatten)]
    pub output: Output,
}

const TOP_HELP: &str = "\
EXAMPLES
  ctl dev                      run ./compose.yaml in a cluster on this machine
  ctl apply                    apply ./compose.yaml and wait until it runs
  ctl ps                       list the containers and their nodes
  ctl why web                  explain the current state of the web service
  ctl logs -f web              follow the logs of the web service

EXIT CODES
  0 success   1 refused or failed   2 invalid usage   3 no server reachable
  4 timed out or outcome unknown   5 rolled back   130 interrupted while waiting

Names have the form [PROJECT/]SERVICE[.SLOT], where SLOT is the replica number.
PROJECT defaults to the project of the Compose file in this directory.";

const SCHEMA_HELP: &str = "\
EXAMPLES
  ctl schema > wherry.schema.json

An editor with yaml-language-server uses the schema for a Compose file whose
first line is this comment:
  # yaml-language-server: $schema=wherry.schema.json";

const COMPLETION_HELP: &str = "\
EXAMPLES
  source <(ctl completion bash)     in ~/.bashrc
  source <(ctl completion zsh)      in ~/.zshrc, after compinit
  ctl completion fish | source      in ~/.config/fish/config.fish

To complete the names of services, replicas, projects and nodes, ctl queries
the selected cluster. If the cluster does not respond, no names are suggested.";
