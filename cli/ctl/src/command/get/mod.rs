//! `ctl get` and `ctl ps`: list or watch objects, as a table, JSON, YAML or names.

mod alerts;
pub mod audit;
mod images;
pub(super) mod routes;

use proto::{command, v1};

use crate::args::{DataFormat, Format, GetArgs, Kind, Output, PsArgs};
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::manifest_loader;
use crate::name::{self, Scope, runs};
use crate::output::json::{self, List};
use crate::output::style::{DIM, paint};
use crate::output::table::Table;
use crate::output::usage::{NodeItem, add_to_nodes};
use crate::output::{jobs, views, volumes};
use crate::session::Session;
use crate::wait::Watch;

/// How long the server waits for the nodes' usage. An older server waits longer, and ctl gives up after twice this time.
const USAGE_WITHIN_MS: u64 = 1_000;

#[derive(Debug, Clone)]
struct Selection {
    kind: Kind,
    name: Option<String>,
    scope: Scope,
}

pub async fn run(session: &mut Session, args: &GetArgs) -> Result<Exit, Failure> {
    if args.check && args.kind != Kind::Images {
        return Err(Failure::usage("--check works only with `get images`").hint("remove the flag"));
    }
    if args.kind == Kind::Events && args.after.is_none() {
        return super::events::run(session, &args.events()).await;
    }
    if args.kind == Kind::Audit {
        return audit::run(session, args).await;
    }
    if args.since.is_some() || args.limit.is_some() || args.after.is_some() {
        let of = if args.after.is_some() {
            "--after works only with `get audit`"
        } else {
            "--since and --limit work only with events and audit"
        };
        return Err(Failure::usage(of).hint("remove the flag"));
    }
    if args.kind == Kind::Alerts {
        return alerts::run(session, args).await;
    }
    if args.kind == Kind::Images {
        return images::run(session, args).await;
    }
    if args.kind == Kind::Routes {
        return routes::list(session, args).await;
    }
    // Lists cover all projects unless `-p` is given. A bare name is looked up in the working directory's project.
    let here = args.name.is_some().then(|| manifest_loader::scope(session, &args.scope)).and_then(|scope| scope.here);
    let scope = Scope { asked: args.scope.project.clone(), here };
    let selection = Selection { kind: args.kind, name: args.name.clone(), scope };
    list(session, selection, args.output.or_names(args.quiet), args.watch, args.stale).await
}

pub async fn ps(session: &mut Session, args: &PsArgs) -> Result<Exit, Failure> {
    let mut scope = if args.all { Scope::default() } else { manifest_loader::scope(session, &args.scope) };
    if args.name.is_none() && args.scope.project.is_none() {
        // Default to the working directory's project if the cluster has it, otherwise to all projects.
        let client = session.client().await?;
        let here = scope.here.take();
        let snapshot = read(&client, args.stale).await?;
        scope.asked = here.filter(|here| snapshot.projects.iter().any(|p| p.name == *here));
    }
    let selection = Selection { kind: Kind::Tasks, name: args.name.clone(), scope };
    list(session, selection, args.output.or_names(args.quiet), args.watch, args.stale).await
}

async fn read(client: &Client, stale: bool) -> Result<v1::Snapshot, Failure> {
    Ok(if stale { client.stale_snapshot().await? } else { client.snapshot("", 0).await? })
}

async fn list(
    session: &mut Session,
    mut selection: Selection,
    output: Output,
    watch: bool,
    stale: bool,
) -> Result<Exit, Failure> {
    let client = session.client().await?;
    let snapshot = read(&client, stale).await?;
    if stale {
        let known = format!("this data comes from one server (revision {}), and may be out of date", snapshot.revision);
        session.terminal.say(&format!("{} {known}", paint(DIM, "note:")));
    }
    // `jobs` was released as another word for projects.
    if selection.kind == Kind::Jobs && runs::jobs(&snapshot).next().is_none() {
        session.terminal.notes([
            "no project has `jobs`, so projects are listed instead (in older versions, `ctl get jobs` listed projects)"
                .to_owned(),
        ]);
        selection.kind = Kind::Projects;
    }
    let shown = select(&selection, snapshot)?;
    if !watch {
        if selection.kind == Kind::Nodes
            && !stale
            && let Some(text) = nodes_with_usage(&client, &shown, output.format, session.terminal.width).await
        {
            session.terminal.print(&text)?;
            return Ok(Exit::Done);
        }
        let text = render(selection.kind, &shown, output, session.terminal.width);
        if text.is_empty() {
            say_nothing(session, &selection);
        }
        session.terminal.print(&text)?;
        if selection.kind == Kind::Volumes {
            session.terminal.notes(shown.volumes.iter().flat_map(volumes::copy_problems));
        }
        return Ok(Exit::Done);
    }
    follow(session, Watch::new(&client, "", 0), &selection, output).await
}

/// `None` if only names are wanted, or the server does not tell the usage promptly.
async fn nodes_with_usage(
    client: &Client,
    snapshot: &v1::Snapshot,
    format: Format,
    width: Option<usize>,
) -> Option<String> {
    let form = match format {
        Format::Name => return None,
        Format::Json => Some(DataFormat::Json),
        Format::Yaml => Some(DataFormat::Yaml),
        Format::Table | Format::Wide => None,
    };
    let request =
        v1::GetUsageRequest { nodes_only: true, span_ms: 30_000, within_ms: USAGE_WITHIN_MS, ..Default::default() };
    let patience = std::time::Duration::from_millis(2 * USAGE_WITHIN_MS);
    let usage = tokio::time::timeout(patience, Box::pin(client.call(request))).await.ok()?.ok()?;
    if let Some(form) = form {
        let items = snapshot.nodes.iter().map(|node| NodeItem::new(node, &usage)).collect();
        return Some(write(form, "NodeList", snapshot.revision, items));
    }
    let mut table = views::nodes(snapshot, format == Format::Wide);
    add_to_nodes(&mut table, snapshot, &usage);
    (!usage.series.is_empty()).then(|| table.render(format.width(width)))
}

async fn follow(
    session: &mut Session,
    mut watch: Watch,
    selection: &Selection,
    output: Output,
) -> Result<Exit, Failure> {
    let mut before = String::new();
    let mut drawn = 0;
    loop {
        let snapshot = tokio::select! {
            snapshot = watch.next() => snapshot?,
            _ = tokio::signal::ctrl_c() => return Ok(Exit::Done),
        };
        // While watching, the named object may be absent for a time; that is not an error.
        let shown = select(selection, snapshot).unwrap_or_default();
        let text = render(selection.kind, &shown, output, session.terminal.width);
        if text == before {
            continue;
        }
        if session.terminal.out_is_terminal {
            let up = if drawn > 0 { format!("\x1b[{drawn}A\x1b[J") } else { String::new() };
            session.terminal.print(&format!("{up}{text}"))?;
            drawn = text.lines().count();
        } else {
            let gap = if before.is_empty() || output.format == Format::Json { "" } else { "\n" };
            session.terminal.print(&format!("{gap}{text}"))?;
        }
        before = text;
    }
}

fn say_nothing(session: &mut Session, selection: &Selection) {
    let what = kind_word(selection.kind);
    let place = selection.scope.asked.as_ref().map(|p| format!(" in project {p}")).unwrap_or_default();
    let ctl = session.ctl();
    let next = match selection.kind {
        Kind::Nodes | Kind::Servers | Kind::Events | Kind::Audit | Kind::Routes | Kind::Images | Kind::Alerts => {
            String::new()
        }
        Kind::Jobs => "; a Compose file defines jobs under `jobs`".to_owned(),
        Kind::Runs => format!("; start a run with `{ctl} run JOB`"),
        _ => format!("; apply a Compose file with `{ctl} apply`"),
    };
    session.terminal.say(&format!("no {what}{place}{next}"));
}

fn kind_word(kind: Kind) -> &'static str {
    match kind {
        Kind::Projects => "projects",
        Kind::Services => "services",
        Kind::Tasks => "tasks",
        Kind::Jobs => "jobs",
        Kind::Runs => "runs",
        Kind::Nodes => "nodes",
        Kind::Servers => "servers",
        Kind::Volumes => "volumes",
        Kind::Events => "events",
        Kind::Audit => "audit",
        Kind::Routes => "routes",
        Kind::Images => "images",
        Kind::Alerts => "alerts",
        Kind::All => "projects",
    }
}

/// Filters the snapshot to the selection. Fails if a named object does not exist.
fn select(selection: &Selection, mut snapshot: v1::Snapshot) -> Result<v1::Snapshot, Failure> {
    // The server lists them by their random ids.
    snapshot.nodes.sort_by_cached_key(|node| node.info.as_ref().map(|info| info.hostname.clone()));
    if let Some(project) = &selection.scope.asked {
        narrow_to_project(project, &mut snapshot)?;
    }
    let Some(name) = &selection.name else { return Ok(snapshot) };
    match selection.kind {
        Kind::Projects => {
            let known: Vec<String> = snapshot.projects.iter().map(|p| p.name.clone()).collect();
            snapshot.projects.retain(|p| p.name == *name);
            exists("project", name, snapshot.projects.is_empty(), &known)?;
        }
        Kind::Services | Kind::Tasks => {
            let found = name::find(name, &selection.scope, &snapshot)?;
            let job = runs::job(&snapshot, &found.key);
            if job.is_some() && selection.kind == Kind::Services {
                return Err(Failure::refused(format!("`{found}` is a job"))
                    .hint(format!("see `{}`", command!("ctl get jobs {}", found))));
            }
            // A job's tasks are those of its runs.
            let keys = job.map_or(vec![Some(found.key)], |job| runs::of(job).map(|run| Some(run.key())).collect());
            snapshot.services.retain(|s| keys.contains(&s.key));
            snapshot.tasks.retain(|t| keys.contains(&t.service) && found.slot.is_none_or(|n| n == t.slot));
        }
        Kind::Jobs | Kind::Runs => narrow_to_job(name, selection, &mut snapshot)?,
        Kind::Nodes => {
            let known: Vec<String> =
                snapshot.nodes.iter().filter_map(|n| Some(n.info.as_ref()?.hostname.clone())).collect();
            snapshot.nodes.retain(|n| n.info.as_ref().is_some_and(|i| i.hostname == *name || i.id == *name));
            exists("node", name, snapshot.nodes.is_empty(), &known)?;
        }
        Kind::Servers => {
            let known: Vec<String> = snapshot.servers.iter().map(|s| s.id.clone()).collect();
            snapshot.servers.retain(|s| s.id == *name);
            exists("server", name, snapshot.servers.is_empty(), &known)?;
        }
        Kind::Volumes => {
            let (project, short) = split_project(name, &selection.scope);
            let known: Vec<String> = snapshot.volumes.iter().map(|v| v.name.clone()).collect();
            snapshot.volumes.retain(|v| v.name == short && project.as_ref().is_none_or(|p| v.project == *p));
            exists("volume", &short, snapshot.volumes.is_empty(), &known)?;
        }
        Kind::Events => snapshot.events.retain(|e| about(&e.subject, name)),
        // They are not in snapshots; their own modules list them.
        Kind::Audit | Kind::Routes | Kind::Images | Kind::Alerts => {}
        Kind::All => {
            return Err(Failure::usage("`get all` does not accept a name").hint("filter the list with -p PROJECT"));
        }
    }
    Ok(snapshot)
}

/// Among runs, the name may also be that of one run.
fn narrow_to_job(name: &str, selection: &Selection, snapshot: &mut v1::Snapshot) -> Result<(), Failure> {
    let key = name::find(name, &selection.scope, snapshot)?.key;
    let run = runs::find(snapshot, &key).filter(|_| selection.kind == Kind::Runs);
    let job = runs::job(snapshot, run.map_or(&key, |run| run.job)).cloned();
    let mut service = job.ok_or_else(|| name::not_found("job", name).hint("see `ctl get jobs`"))?;
    if let (Some(run), Some(job)) = (run, &mut service.job) {
        job.runs = vec![run.record.clone()];
    }
    snapshot.services = vec![service];
    Ok(())
}

fn services(snapshot: &v1::Snapshot) -> impl Iterator<Item = &v1::Service> {
    snapshot.services.iter().filter(|service| service.job.is_none())
}

fn split_project(name: &str, scope: &Scope) -> (Option<String>, String) {
    match name.split_once('/') {
        Some((project, short)) => (Some(project.to_owned()), short.to_owned()),
        None => (scope.project().map(str::to_owned), name.to_owned()),
    }
}

fn exists(kind: &str, name: &str, empty: bool, known: &[String]) -> Result<(), Failure> {
    if !empty {
        return Ok(());
    }
    let list = format!("see `{}`", command!("ctl get {}s", kind));
    Err(name::suggest(name::not_found(kind, name), name, known.iter().map(String::as_str), &list))
}

/// Whether an event's subject is `name` or one of its services or slots.
fn about(subject: &str, name: &str) -> bool {
    let parts =
        |text: &str| text.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '.']));
    parts(subject) || subject.split_once('/').is_some_and(|(_, service)| parts(service))
}

fn narrow_to_project(project: &str, snapshot: &mut v1::Snapshot) -> Result<(), Failure> {
    let known: Vec<String> = snapshot.projects.iter().map(|p| p.name.clone()).collect();
    exists("project", project, !known.iter().any(|p| p == project), &known)?;
    let of_project = |key: &Option<v1::ServiceKey>| key.as_ref().is_some_and(|k| k.project == project);
    snapshot.projects.retain(|p| p.name == project);
    snapshot.services.retain(|s| of_project(&s.key));
    snapshot.tasks.retain(|t| of_project(&t.service));
    snapshot.volumes.retain(|v| v.project == project);
    snapshot.events.retain(|e| e.subject == project || e.subject.starts_with(&format!("{project}/")));
    Ok(())
}

pub(super) fn render(kind: Kind, snapshot: &v1::Snapshot, output: Output, width: Option<usize>) -> String {
    let wide = output.format == Format::Wide;
    match output.format {
        Format::Json => structured(kind, snapshot, DataFormat::Json),
        Format::Yaml => structured(kind, snapshot, DataFormat::Yaml),
        Format::Name => names(kind, snapshot).iter().map(|name| format!("{name}\n")).collect(),
        Format::Table | Format::Wide => {
            let width = output.format.width(width);
            let tables: Vec<String> =
                tables(kind, snapshot, wide).iter().filter(|t| !t.is_empty()).map(|t| t.render(width)).collect();
            tables.join("\n")
        }
    }
}

fn tables(kind: Kind, s: &v1::Snapshot, wide: bool) -> Vec<Table> {
    match kind {
        Kind::Projects => vec![views::projects(s)],
        Kind::Services => vec![views::services(s, wide)],
        Kind::Tasks => vec![views::processes(s, wide)],
        Kind::Jobs => vec![jobs::table(s, wide)],
        Kind::Runs => vec![jobs::runs_table(runs::all(s), s.at_unix_ms)],
        Kind::Nodes => vec![views::nodes(s, wide)],
        Kind::Servers => vec![views::servers(s, wide)],
        Kind::Volumes => vec![views::volumes(s, wide)],
        Kind::Events => vec![views::events(s, wide)],
        Kind::Audit | Kind::Routes | Kind::Images | Kind::Alerts => Vec::new(),
        Kind::All => vec![
            views::projects(s),
            views::services(s, wide),
            jobs::table(s, wide),
            views::tasks(s, wide),
            views::volumes(s, wide),
        ],
    }
}

fn names(kind: Kind, s: &v1::Snapshot) -> Vec<String> {
    let service = |s: &v1::Service| name::full(&s.key.clone().unwrap_or_default());
    match kind {
        Kind::Projects => s.projects.iter().map(|p| p.name.clone()).collect(),
        Kind::Services => services(s).map(service).collect(),
        Kind::Jobs => runs::jobs(s).map(service).collect(),
        Kind::Runs => runs::all(s).map(|run| name::full(&run.key())).collect(),
        Kind::All => s.services.iter().map(service).collect(),
        Kind::Tasks => s.tasks.iter().map(views::task_name).collect(),
        Kind::Nodes => s.nodes.iter().filter_map(|n| Some(n.info.as_ref()?.hostname.clone())).collect(),
        Kind::Servers => s.servers.iter().map(|s| s.id.clone()).collect(),
        Kind::Volumes => s.volumes.iter().map(volumes::title).collect(),
        Kind::Events => s.events.iter().map(|e| e.subject.clone()).collect(),
        Kind::Audit | Kind::Routes | Kind::Images | Kind::Alerts => Vec::new(),
    }
}

fn write<T: serde::Serialize>(form: DataFormat, kind: &'static str, revision: u64, items: Vec<T>) -> String {
    form.render(&List { kind, revision, items })
}

fn structured(kind: Kind, s: &v1::Snapshot, form: DataFormat) -> String {
    let at = s.revision;
    match kind {
        Kind::Projects => write(form, "ProjectList", at, s.projects.iter().map(json::Project::from).collect()),
        Kind::Services => write(form, "ServiceList", at, services(s).map(json::Service::from).collect()),
        Kind::Tasks => write(form, "TaskList", at, s.tasks.iter().map(json::Task::from).collect()),
        Kind::Jobs => write(form, "JobList", at, runs::jobs(s).map(json::Job::from).collect()),
        Kind::Runs => write(form, "RunList", at, runs::all(s).map(json::Run::from).collect()),
        Kind::Nodes => write(form, "NodeList", at, s.nodes.iter().map(json::Node::from).collect()),
        Kind::Servers => write(form, "ServerList", at, s.servers.iter().map(json::Server::from).collect()),
        Kind::Volumes => write(form, "VolumeList", at, s.volumes.iter().map(json::Volume::from).collect()),
        Kind::Audit | Kind::Routes | Kind::Images | Kind::Alerts => String::new(),
        Kind::Events => write(form, "EventList", at, s.events.iter().map(json::Event::from).collect()),
        Kind::All => {
            let projects = s.projects.iter().map(|p| json::Any::Project(Box::new(p.into())));
            let jobs = runs::jobs(s).map(|job| json::Any::Job(Box::new(job.into())));
            let services = services(s).map(|v| json::Any::Service(Box::new(v.into())));
            let tasks = s.tasks.iter().map(|t| json::Any::Task(Box::new(t.into())));
            let volumes = s.volumes.iter().map(|v| json::Any::Volume(Box::new(v.into())));
            write(form, "List", at, projects.chain(services).chain(jobs).chain(tasks).chain(volumes).collect())
        }
    }
}
