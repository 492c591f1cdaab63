//! Arguments of the read-only commands: `get`, `ps`, `describe`, `why`, `events`, `logs` and `dns`.

use clap::{Args as ClapArgs, Subcommand, ValueEnum};

use super::options::{DataOutput, InProject, Output, without_n};
use crate::exit::Failure;
use crate::moment::{Moment, parse_since, parse_until};
use crate::name::kind::NameKind;

/// What can be listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Kind {
    /// Projects.
    #[value(aliases = ["project", "proj", "namespaces", "ns"])]
    Projects,
    /// Services.
    #[value(aliases = ["service", "svc", "deployments", "deployment", "deploy"])]
    Services,
    /// Tasks.
    #[value(aliases = ["task", "ps", "pods", "pod", "po", "containers"])]
    Tasks,
    /// Jobs.
    #[value(aliases = ["job", "cronjobs", "cronjob"])]
    Jobs,
    /// Runs of jobs.
    #[value(alias = "run")]
    Runs,
    /// Nodes.
    #[value(alias = "node", alias = "no")]
    Nodes,
    /// Servers.
    #[value(alias = "server")]
    Servers,
    /// Volumes.
    #[value(aliases = ["volume", "vol", "pvc", "pv"])]
    Volumes,
    /// Routes of the gateway.
    #[value(alias = "route")]
    Routes,
    /// Images, and whether their tags point to newer ones.
    #[value(alias = "image")]
    Images,
    /// Current alerts.
    #[value(alias = "alert")]
    Alerts,
    /// Events.
    #[value(alias = "event", alias = "ev")]
    Events,
    /// The audit log.
    Audit,
    /// Everything in a project.
    All,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = GET_HELP)]
pub struct GetArgs {
    /// What to list
    #[arg(value_enum, hide_possible_values = true, value_name = "KIND")]
    pub kind: Kind,
    /// List only the item with this name
    #[arg(add = NameKind::OfKind)]
    pub name: Option<String>,
    #[command(flatten)]
    pub scope: InProject,
    #[command(flatten)]
    pub output: Output,
    /// Print only names
    #[arg(long, short, conflicts_with = "format")]
    pub quiet: bool,
    /// Refresh the list whenever it changes
    #[arg(long, short)]
    pub watch: bool,
    /// Show data that may be out of date; works even if the cluster has no leader
    #[arg(long, conflicts_with = "watch")]
    pub stale: bool,
    /// For events and audit, show only entries since a time ('2026-01-31 14:30') or of a recent period (5m)
    #[arg(long, value_name = "TIME", value_parser = parse_since)]
    pub since: Option<Moment>,
    /// For events and audit: the maximum number of entries [default: 200]
    #[arg(long, value_name = "N")]
    pub limit: Option<u32>,
    /// For audit, show the records after this record number, oldest first
    #[arg(long, value_name = "NUMBER")]
    pub after: Option<u64>,
    /// For images, ask the registries now instead of showing the last daily check
    #[arg(long)]
    pub check: bool,
}

impl GetArgs {
    /// The `ctl events` arguments that `ctl get events` stands for.
    pub fn events(&self) -> EventsArgs {
        EventsArgs {
            name: self.name.clone(),
            scope: self.scope.clone(),
            watch: self.watch,
            since: self.since.clone(),
            tail: self.limit,
            output: self.output,
        }
    }
}

#[derive(Debug, ClapArgs)]
#[command(after_help = PS_HELP)]
pub struct PsArgs {
    /// List only this service's tasks
    #[arg(add = NameKind::Slots)]
    pub name: Option<String>,
    #[command(flatten)]
    pub scope: InProject,
    /// List the tasks of all projects, even if this directory has a Compose file
    #[arg(long, short, short_alias = 'A', conflicts_with = "project")]
    pub all: bool,
    #[command(flatten)]
    pub output: Output,
    /// Print only names
    #[arg(long, short, conflicts_with = "format")]
    pub quiet: bool,
    /// Refresh the list whenever it changes
    #[arg(long, short)]
    pub watch: bool,
    /// Show data that may be out of date; works even if the cluster has no leader
    #[arg(long, conflicts_with = "watch")]
    pub stale: bool,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = DESCRIBE_HELP)]
pub struct DescribeArgs {
    /// A name such as shop/web or web.1, or a kind of object: project, service, task, job, run, node, server or volume
    #[arg(value_name = "NAME|KIND", add = NameKind::Anything)]
    pub first: String,
    /// The object's name, if the first argument is a kind
    #[arg(add = NameKind::OfKind)]
    pub name: Option<String>,
    #[command(flatten)]
    pub scope: InProject,
    #[command(flatten)]
    pub output: DataOutput,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = WHY_HELP)]
pub struct WhyArgs {
    /// The service, replica, job, job run, project, node or URL to explain. If the name is ambiguous, put the kind
    /// first, as in `node alpha`. Pass two services to check whether the first can reach the second
    #[arg(required = true, num_args = 1..=2, value_name = "NAME", add = NameKind::Anything)]
    pub words: Vec<String>,
    /// Also show what went wrong in a service or project since a time ('2026-01-31 14:30') or in a recent period
    /// (12h): its alerts, and the paths and log lines of failing requests
    #[arg(long, value_name = "TIME", value_parser = parse_since)]
    pub since: Option<Moment>,
    #[command(flatten)]
    pub scope: InProject,
    #[command(flatten)]
    pub output: DataOutput,
}

impl WhyArgs {
    /// Splits the positional arguments into the optional kind and the name.
    pub fn asked(&self) -> Result<(Option<WhyKind<'_>>, &str), Failure> {
        match self.words.as_slice() {
            [name] => Ok((None, name)),
            [kind, name] => match kind.as_str() {
                "service" | "svc" | "task" | "job" | "run" => Ok((Some(WhyKind::Service), name)),
                "project" | "proj" => Ok((Some(WhyKind::Project), name)),
                "node" | "no" => Ok((Some(WhyKind::Node), name)),
                "route" if name.contains(['.', '/']) => Ok((Some(WhyKind::Route), name)),
                caller => Ok((Some(WhyKind::Reach(caller)), name)),
            },
            _ => Err(Failure::usage("expected one name, as in `ctl why web`, or two services, as in `ctl why web db`")),
        }
    }
}

/// The kinds of object that `ctl why` explains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WhyKind<'a> {
    /// A service or a slot.
    Service,
    Project,
    Node,
    /// A host, a URL or a route's name.
    Route,
    /// Whether the service named here reaches the other.
    Reach(&'a str),
}

#[derive(Debug, ClapArgs)]
#[command(after_help = EVENTS_HELP, mut_arg("project", without_n))]
pub struct EventsArgs {
    /// Show only events about this service, replica, project or node
    #[arg(add = NameKind::Anything)]
    pub name: Option<String>,
    #[command(flatten)]
    pub scope: InProject,
    /// Follow new events
    #[arg(long, short, alias = "follow", short_alias = 'f')]
    pub watch: bool,
    /// Show only events since a time ('2026-01-31 14:30') or of a recent period (5m)
    #[arg(long, value_name = "TIME", value_parser = parse_since)]
    pub since: Option<Moment>,
    /// The maximum number of past events [default: 200]
    #[arg(long, short = 'n', value_name = "N")]
    pub tail: Option<u32>,
    #[command(flatten)]
    pub output: Output,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = LOGS_HELP, mut_arg("project", without_n))]
pub struct LogsArgs {
    /// [PROJECT/]SERVICE[.SLOT] or PROJECT; multiple logs are merged in time order [default: the project in this
    /// directory]
    #[arg(add = NameKind::Slots)]
    pub names: Vec<String>,
    #[command(flatten)]
    pub scope: InProject,
    /// Follow new output
    #[arg(long, short)]
    pub follow: bool,
    /// The number of lines to show from the end of each container's log
    #[arg(long, short = 'n', value_name = "N", value_parser = line_count)]
    pub tail: Option<u64>,
    /// Show output since a time ('2026-01-31 14:30') or for a recent period (5m)
    #[arg(long, value_name = "TIME", value_parser = parse_since)]
    pub since: Option<Moment>,
    /// Show output until this time
    #[arg(long, value_name = "TIME", value_parser = parse_until, conflicts_with = "follow")]
    pub until: Option<Moment>,
    /// Show only lines that match this regular expression. Colour codes in the lines are ignored
    #[arg(long, value_name = "PATTERN")]
    pub grep: Option<String>,
    /// Show the logs of each replica's most recently removed container. With --since or --until, include all removed
    /// containers from that period
    #[arg(long, conflicts_with = "follow")]
    pub previous: bool,
    /// With --previous, show the containers of deleted projects that had this name. This needs a role in all projects
    #[arg(long, requires = "previous")]
    pub deleted: bool,
    /// Use `json` to print each log line as a JSON object
    #[arg(long, short, value_name = "FORM", value_parser = ["json"], hide_possible_values = true)]
    pub output: Option<String>,
    /// Show timestamps, in UTC
    #[arg(long, short)]
    pub timestamps: bool,
    /// Show timestamps in the local time zone
    #[arg(long)]
    pub local_time: bool,
    /// Do not colour the prefixes
    #[arg(long)]
    pub no_color: bool,
    /// Do not prefix lines with container names
    #[arg(long)]
    pub no_log_prefix: bool,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = DNS_HELP, arg_required_else_help = true)]
pub struct DnsArgs {
    #[command(subcommand)]
    pub command: DnsCommand,
}

#[derive(Debug, Subcommand)]
pub enum DnsCommand {
    /// Resolve a DNS name as a container would, and print the records
    Lookup(LookupArgs),
}

/// Kinds of records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "UPPER")]
pub enum RecordKind {
    /// IPv4 addresses.
    #[value(alias = "a")]
    A,
    /// IPv6 addresses.
    #[value(alias = "aaaa")]
    Aaaa,
    /// Ports and targets.
    #[value(alias = "srv")]
    Srv,
    /// Names of an address.
    #[value(alias = "ptr")]
    Ptr,
    /// Texts.
    #[value(alias = "txt")]
    Txt,
}

#[derive(Debug, ClapArgs)]
pub struct LookupArgs {
    /// The name to look up, such as web, web.shop, 1.web, _http._tcp.web, an IP address, or a full name that ends in a
    /// dot
    #[arg(add = NameKind::Services)]
    pub name: String,
    #[command(flatten)]
    pub scope: InProject,
    /// The record type: A, AAAA, SRV, PTR or TXT [default: A; SRV for _service._proto; PTR for an address]
    #[arg(long = "type", short = 't', value_enum, value_name = "TYPE", hide_possible_values = true)]
    pub kind: Option<RecordKind>,
    /// The node to query [default: the first ready node]
    #[arg(long, add = NameKind::Nodes)]
    pub node: Option<String>,
}

fn line_count(text: &str) -> Result<u64, &'static str> {
    text.parse().map_err(|_| "expected a number of lines; to select a project, use -p")
}

const GET_HELP: &str = "\
KINDS
  projects, services (svc), tasks, nodes (no), servers, volumes (vol),
  jobs, runs, routes, images, alerts, events (ev), audit, all

EXAMPLES
  ctl get services             list the services of all projects
  ctl get svc web -o wide
  ctl get tasks -p shop -o json
  ctl get jobs                 list jobs with their last result and next run
  ctl get runs report          list the recent runs of the job `report`
  ctl get events --watch
  ctl get servers --stale      show one server's view, even without a leader
  ctl get audit --since 1d     list changes, secret accesses and denied
                               requests; requires the admin role
  ctl get audit alice -p shop -o json";

const PS_HELP: &str = "\
EXAMPLES
  ctl ps                       list the tasks of the project in this directory,
                               or all tasks if there is no Compose file
  ctl ps web --watch
  ctl ps --all -o wide";

const DESCRIBE_HELP: &str = "\
EXAMPLES
  ctl describe web
  ctl describe task shop/web.1
  ctl describe job report
  ctl describe node alpha";

const WHY_HELP: &str = "\
EXAMPLES
  ctl why web                  explain the state of the web service
  ctl why shop/web.2           explain the state of web's second replica
  ctl why web --since 12h      show what went wrong last night
  ctl why web db               explain whether web can reach db
  ctl why shop                 show the problems of each service in a project
  ctl why node alpha           show a node's state, capacity and tasks";

const EVENTS_HELP: &str = "\
EXAMPLES
  ctl events                   show the cluster's last 200 events
  ctl events web --since 10m
  ctl events -p shop --watch
  ctl events --watch -o json   print each event as one line of JSON

--watch prints each event once, in order. The cluster keeps the last 10 000
events. If ctl falls further behind, it reports how many events it missed.";

const LOGS_HELP: &str = "\
EXAMPLES
  ctl logs                     show all logs of the project in this directory
  ctl logs web
  ctl logs report              show the logs of a job's latest run
  ctl logs report-run-12       show the logs of an earlier run
  ctl logs -f --tail 20 web db
  ctl logs --since 5m --timestamps shop/web.1
  ctl logs --since 3d --grep ERROR
  ctl logs web --since '2026-01-31 14:30' --local-time

A TIME is a duration before now, a date, a time, or a Unix time. Without a zone
(Z or +01:00), it is in this machine's time zone, which TZ overrides.

With --since or --until, the nodes also search rotated logs and the logs of
removed containers, which they keep for 14 days by default. For a job, they
search all its runs. If a part of the period is missing, ctl says why.

With --follow, the logs of new containers are also shown, from their first
line. If a replica has both an old and a new container, their prefixes look
like `web.1` and `web.1 t42`, where t42 is the ID shown by `ctl ps -o wide`.
The exit code is 1 if the logs of any container are missing.";

const DNS_HELP: &str = "\
EXAMPLES
  ctl dns lookup web
  ctl dns lookup 1.web.shop
  ctl dns lookup _http._tcp.web
  ctl dns lookup example.com.";
