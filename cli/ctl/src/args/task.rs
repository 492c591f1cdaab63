//! Commands that reach into a container, run one, or measure them.

use std::net::IpAddr;

use clap::Args as ClapArgs;

use super::options::{InProject, Output, without_n};
use crate::moment::{Moment, parse_since, parse_until};
use crate::name::kind::NameKind;

/// How a command is run in a container.
#[derive(Debug, ClapArgs)]
pub struct ProcessArgs {
    /// Forward standard input, even without a terminal in the container
    #[arg(long, short, alias = "stdin")]
    pub interactive: bool,
    /// Allocate a terminal [default: if input and output are terminals]
    #[arg(long, short)]
    pub tty: bool,
    /// Do not allocate a terminal
    #[arg(long, short = 'T', alias = "no-TTY", conflicts_with = "tty")]
    pub no_tty: bool,
    /// Set an environment variable; if you omit the value, it is read from ctl's environment
    #[arg(long, short, value_name = "NAME[=VALUE]")]
    pub env: Vec<String>,
    /// Run as this user
    #[arg(long, short, value_name = "USER[:GROUP]")]
    pub user: Option<String>,
    /// Run in this directory
    #[arg(long, short, value_name = "DIR")]
    pub workdir: Option<String>,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = EXEC_HELP)]
pub struct ExecArgs {
    /// [PROJECT/]SERVICE[.SLOT], where SLOT is the replica number; by default, the first ready replica is used
    #[arg(add = NameKind::Slots)]
    pub name: String,
    /// The program and its arguments [default: bash or sh]
    #[arg(trailing_var_arg = true)]
    pub command: Vec<String>,
    #[command(flatten)]
    pub process: ProcessArgs,
    #[command(flatten)]
    pub scope: InProject,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = ATTACH_HELP)]
pub struct AttachArgs {
    /// [PROJECT/]SERVICE[.SLOT]
    #[arg(add = NameKind::Slots)]
    pub name: String,
    /// Show the container's output without attaching standard input
    #[arg(long)]
    pub no_stdin: bool,
    /// Accepted for kubectl's users; the container decides.
    #[arg(short = 'i', short_alias = 't', hide = true, action = clap::ArgAction::Count)]
    pub interactive: u8,
    #[command(flatten)]
    pub scope: InProject,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = CP_HELP)]
pub struct CpArgs {
    /// NAME:PATH, a local path, or `-` for a tar archive on standard input
    pub source: String,
    /// NAME:PATH, a local path, or `-` for a tar archive on standard output
    pub destination: String,
    /// Preserve the user and group ids of the files
    #[arg(long, short)]
    pub archive: bool,
    /// If the source is a symbolic link, copy what it points to
    #[arg(long, short = 'L')]
    pub follow_link: bool,
    #[command(flatten)]
    pub scope: InProject,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = PORT_FORWARD_HELP)]
pub struct PortForwardArgs {
    /// [PROJECT/]SERVICE[.SLOT]
    #[arg(add = NameKind::Slots)]
    pub name: String,
    /// The TCP ports to forward; `:PORT` uses any free local port
    #[arg(required = true, value_name = "[LOCAL:]PORT", value_parser = port_pair)]
    pub ports: Vec<(u16, u16)>,
    /// Local address to listen on
    #[arg(long, value_name = "IP", default_value = "127.0.0.1")]
    pub address: IpAddr,
    #[command(flatten)]
    pub scope: InProject,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = RUN_HELP, mut_arg("project", without_n))]
pub struct RunArgs {
    /// [PROJECT/]SERVICE or [PROJECT/]JOB
    #[arg(add = NameKind::Services)]
    pub service: String,
    /// The command to run instead of the service's command
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub command: Vec<String>,
    /// Remove the container as soon as it exits, instead of an hour later
    #[arg(long)]
    pub rm: bool,
    /// Run in the background, and print the container's name
    #[arg(long, short)]
    pub detach: bool,
    /// The container's name [default: SERVICE-run-RANDOM]
    #[arg(long)]
    pub name: Option<String>,
    /// Override the service's entrypoint
    #[arg(long, value_name = "PROGRAM")]
    pub entrypoint: Option<String>,
    /// Accepted for Compose's users: dependencies are never started.
    #[arg(long, hide = true)]
    pub no_deps: bool,
    #[command(flatten)]
    pub process: ProcessArgs,
    #[command(flatten)]
    pub scope: InProject,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = TOP_USAGE_HELP)]
pub struct TopArgs {
    /// What to show: `nodes`, `projects`, `tasks`, `paths`, `calls`, or the name of a service or replica [default: tasks]
    #[arg(add = NameKind::Slots)]
    pub what: Option<String>,
    /// Show only the node, project, task or service with this name; use after one of those five words
    pub name: Option<String>,
    /// Sum up a recent period (6h) or the time since a moment ('2026-01-31 14:30'), up to 14d ago
    #[arg(long, value_name = "TIME", value_parser = parse_since)]
    pub since: Option<Moment>,
    /// For paths, end the period at this time
    #[arg(long, value_name = "TIME", value_parser = parse_until, requires = "since")]
    pub until: Option<Moment>,
    /// For paths, what to sort by [default: errors]
    #[arg(long, value_name = "COLUMN")]
    pub sort: Option<PathOrder>,
    /// Print the usage once instead of refreshing it
    #[arg(long)]
    pub no_stream: bool,
    #[command(flatten)]
    pub scope: InProject,
    #[command(flatten)]
    pub output: Output,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub enum PathOrder {
    Errors,
    Requests,
    Latency,
}

fn port_pair(text: &str) -> Result<(u16, u16), &'static str> {
    let (local, remote) = text.split_once(':').unwrap_or((text, text));
    let local = if local.is_empty() { Some(0) } else { local.parse().ok() };
    local
        .zip(remote.parse().ok().filter(|port| *port > 0))
        .ok_or("expected TCP ports from 1 to 65535, such as 80 or 8080:80")
}

const EXEC_HELP: &str = "\
EXAMPLES
  ctl exec web                 open a shell
  ctl exec web.2 -- ls -l /data
  ctl exec -u postgres db psql < dump.sql

ctl exits with the command's exit code. If ctl exits first, the command is
stopped.";

const ATTACH_HELP: &str = "\
To send input, set `stdin_open: true` in the Compose file. To detach and leave
the container running, press Ctrl-C. If the service also has `tty: true`, press
Ctrl-P Ctrl-Q instead.";

const CP_HELP: &str = "\
EXAMPLES
  ctl cp web:/etc/nginx/nginx.conf .
  ctl cp ./site/. web.2:/var/www    copy the contents of the directory
  ctl cp db:/backups - | gzip > backups.tar.gz

If a local path contains a colon, write it as ./PATH.";

const PORT_FORWARD_HELP: &str = "\
EXAMPLES
  ctl port-forward db 5432
  ctl port-forward web.2 8080:80 :9090

Each new connection is forwarded to the container that is running at that time.
Press Ctrl-C to stop forwarding.";

const RUN_HELP: &str = "\
EXAMPLES
  ctl run --rm web ./manage.py migrate
  ctl run --rm --entrypoint sh web
  ctl run -d worker ./reindex
  ctl run report               run a job's dependencies, then the job

The container uses the service's image, environment, secrets, named volumes,
networks and placement, but receives none of the service's traffic. ctl exits
with the command's exit code. For a job, the exit code is 124 after a timeout,
and 130 if the run was cancelled.";

const TOP_USAGE_HELP: &str = "\
EXAMPLES
  ctl top
  ctl top nodes                with their free disk space
  ctl top projects             CPU, memory and disk space of each project
  ctl top web --since 6h       include tasks that no longer exist
  ctl top paths web            requests of the last 5 minutes, by URL path
  ctl top paths --since 9h --until 8h --sort latency
  ctl top calls                which service calls which, and which calls fail

A task's or project's CPU usage is a percentage of one core. A node's CPU usage
is a percentage of all its cores.

If a service is called `projects`, use `ctl top project` for the sums.";
