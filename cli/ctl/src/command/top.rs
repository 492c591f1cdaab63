//! `ctl top`: what tasks, nodes or projects use, which paths are requested, or which service calls which.
//!
//! It is redrawn on a terminal, and printed once elsewhere.

use std::cmp::Reverse;
use std::time::Duration;

use proto::traffic::HISTORY_KEPT_MS;
use proto::v1;

use crate::args::{Format, PathOrder, TopArgs};
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::manifest_loader;
use crate::moment::unix_ms;
use crate::name::{self, Scope, object};
use crate::output::calls::{self, CallRow};
use crate::output::json::{List, to_json, to_yaml};
use crate::output::paths::{self, PathRow};
use crate::output::table::{Table, cut};
use crate::output::usage::projects::{self, ProjectRow};
use crate::output::usage::{self, UsageRow, disks};
use crate::session::Session;
use crate::time::{now_ms, rfc3339};

const HISTORY: Duration = Duration::from_secs(300);
/// Between redraws, beside the second that a measurement takes.
const PAUSE: Duration = Duration::from_secs(1);
/// Nodes read their gateways this often.
const PATHS_PAUSE: Duration = Duration::from_secs(5);

struct Measurement {
    rows: Rows,
    /// What is missing.
    problems: Vec<String>,
    notes: Vec<String>,
}

#[derive(serde::Serialize)]
#[serde(untagged)]
enum Rows {
    Usage(List<UsageRow>),
    Paths(List<PathRow>),
    Projects(List<ProjectRow>),
    Calls(List<CallRow>),
}

impl Rows {
    fn table(&self, whole: bool) -> Table {
        match self {
            Rows::Usage(list) => usage::table(&list.items, whole),
            Rows::Paths(list) => paths::table(&list.items),
            Rows::Projects(list) => projects::table(&list.items),
            Rows::Calls(list) => calls::table(&list.items),
        }
    }

    fn names(&self) -> String {
        match self {
            Rows::Usage(list) => list.items.iter().map(|row| format!("{}\n", row.name)).collect(),
            Rows::Paths(list) => list.items.iter().map(|row| format!("{}\n", row.path)).collect(),
            Rows::Projects(list) => list.items.iter().map(|row| format!("{}\n", row.0.project)).collect(),
            Rows::Calls(list) => list.items.iter().map(|row| format!("{}\n", row.destination)).collect(),
        }
    }
}

pub async fn run(session: &mut Session, args: &TopArgs) -> Result<Exit, Failure> {
    let span_ms = span_ms(args)?;
    let (scope, client) = (manifest_loader::scope(session, &args.scope), session.client().await?);
    let format = args.output.format;
    if session.terminal.out_is_terminal && format == Format::Table && !args.no_stream && args.since.is_none() {
        return tokio::select! {
            failed = Box::pin(follow(session, &client, args, &scope, span_ms)) => failed,
            _ = tokio::signal::ctrl_c() => Ok(Exit::Done),
        };
    }
    let Measurement { rows, problems, notes } = measure(&client, args, &scope, span_ms).await?;
    session.terminal.notes(notes);
    let is_empty = matches!(&rows, Rows::Paths(list) if list.items.is_empty())
        || matches!(&rows, Rows::Calls(list) if list.items.is_empty());
    session.terminal.print(&match format {
        Format::Table | Format::Wide if is_empty => String::new(),
        Format::Json => to_json(&rows),
        Format::Yaml => to_yaml(&rows),
        Format::Name => rows.names(),
        Format::Wide => rows.table(args.since.is_some()).render(None),
        Format::Table => rows.table(args.since.is_some()).render(session.terminal.width),
    })?;
    if problems.is_empty() {
        Ok(Exit::Done)
    } else {
        Err(Failure::refused("some usage data is missing").lines(problems))
    }
}

/// How far back the period begins. Beyond an hour, it is in whole minutes, so that `1d` stays a day.
fn span_ms(args: &TopArgs) -> Result<u64, Failure> {
    let Some(since) = unix_ms(&args.since) else { return Ok(HISTORY.as_millis() as u64) };
    if unix_ms(&args.until).is_some_and(|until| until <= since) {
        return Err(Failure::usage("--until must be later than --since").hint("for example, use --since 9h --until 8h"));
    }
    let exact = now_ms().saturating_sub(since);
    let span_ms = if exact > 3_600_000 { exact - exact % 60_000 } else { exact };
    if span_ms > HISTORY_KEPT_MS {
        return Err(Failure::usage("nodes keep usage and requests for only 14 days").hint("use --since 14d or less"));
    }
    Ok(span_ms)
}

async fn follow(
    session: &mut Session,
    client: &Client,
    args: &TopArgs,
    scope: &Scope,
    span_ms: u64,
) -> Result<Exit, Failure> {
    let mut erase = String::new();
    loop {
        let Measurement { rows, problems, notes } = measure(client, args, scope, span_ms).await?;
        let (width, height) = crate::output::window(std::io::stdout());
        let table = rows.table(false).render(Some(width));
        let mut lines: Vec<String> =
            problems.iter().chain(&notes).map(|p| cut(p, width)).chain(table.lines().map(str::to_owned)).collect();
        if lines.len() >= height {
            let more = lines.split_off(height.saturating_sub(2)).len();
            lines.push(format!("and {more} more; use --no-stream to show all rows"));
        }
        session.terminal.redraw(&erase, &lines.join("\n"))?;
        erase = format!("\x1b[{}A\x1b[J", lines.len());
        tokio::time::sleep(if matches!(rows, Rows::Paths(_) | Rows::Calls(_)) { PATHS_PAUSE } else { PAUSE }).await;
    }
}

async fn measure(client: &Client, args: &TopArgs, scope: &Scope, span_ms: u64) -> Result<Measurement, Failure> {
    let snapshot = client.snapshot("", 0).await?;
    let has_path_flags = args.until.is_some() || args.sort.is_some();
    // A service of that name keeps its meaning.
    let is_service = args.name.is_none() && !has_path_flags && name::find("paths", scope, &snapshot).is_ok();
    if args.what.as_deref() == Some("paths") && !is_service {
        Box::pin(measure_paths(client, args, scope, span_ms, &snapshot)).await
    } else if has_path_flags {
        Err(Failure::usage("--until and --sort are only for `ctl top paths`"))
    } else if args.what.as_deref() == Some("calls")
        && (args.name.is_some() || name::find("calls", scope, &snapshot).is_err())
    {
        Box::pin(measure_calls(client, args, scope, &snapshot)).await
    } else if let Some(word @ ("projects" | "project")) = args.what.as_deref()
        && (args.name.is_some() || name::find(word, scope, &snapshot).is_err())
    {
        Box::pin(measure_projects(client, args, scope, &snapshot)).await
    } else {
        Box::pin(measure_usage(client, args, scope, span_ms, &snapshot)).await
    }
}

async fn measure_projects(
    client: &Client,
    args: &TopArgs,
    scope: &Scope,
    snapshot: &v1::Snapshot,
) -> Result<Measurement, Failure> {
    if args.since.is_some() {
        return Err(Failure::usage("`ctl top projects` shows only the present usage").hint("leave out --since"));
    }
    let project = match &args.name {
        Some(name) => object::project(name, snapshot)?.name.clone(),
        None => project(None, scope, snapshot)?,
    };
    let mut usage = ask(client, v1::GetUsageRequest { project, project_sums: true, ..Default::default() }).await?;
    if usage.disks.is_empty() && usage.projects.is_empty() && !snapshot.nodes.is_empty() {
        return Err(Failure::refused("this cluster's version does not add up the usage of projects")
            .hint("upgrade its servers and nodes"));
    }
    for info in snapshot.nodes.iter().filter_map(|node| node.info.as_ref()) {
        let problems = disks::of(&usage, &info.id).map(|node| node.problems.clone()).unwrap_or_default();
        usage.notes.extend(problems.iter().map(|problem| format!("the disks of {}: {problem}", info.hostname)));
    }
    let items = usage.projects.into_iter().map(ProjectRow).collect();
    let rows = Rows::Projects(List { kind: "ProjectUsageList", revision: snapshot.revision, items });
    Ok(Measurement { rows, problems: usage.problems, notes: usage.notes })
}

async fn measure_calls(
    client: &Client,
    args: &TopArgs,
    scope: &Scope,
    snapshot: &v1::Snapshot,
) -> Result<Measurement, Failure> {
    let named = args.name.as_deref().map(|text| name::find(text, scope, snapshot)).transpose()?;
    if args.since.is_some() {
        return Err(Failure::usage("`ctl top calls` shows only the last five minutes").hint("leave out --since"));
    } else if named.as_ref().is_some_and(|named| named.slot.is_some()) {
        return Err(Failure::usage("calls are counted for a whole service").hint("leave out the replica's number"));
    }
    let key = named.as_ref().map(|named| &named.key);
    let mut answer = client.call(v1::GetCallsRequest { project: project(key, scope, snapshot)? }).await?;
    if let Some(key) = key {
        let is_callee = |to: &v1::Destination| to.kind() != v1::CalleeKind::Outside && to.name == key.service;
        answer
            .calls
            .retain(|edge| edge.caller.as_ref() == Some(key) || edge.destination.as_ref().is_some_and(is_callee));
        answer.crowded.retain(|crowded| crowded == key);
    }
    let (mut notes, problems) = (calls::notes(&answer), calls::problems(&answer));
    let items = Vec::from_iter(answer.calls.into_iter().filter_map(CallRow::new));
    notes.extend(items.iter().filter_map(CallRow::failure));
    let rows = Rows::Calls(List { kind: "CallList", revision: snapshot.revision, items });
    Ok(Measurement { rows, problems, notes })
}

async fn measure_paths(
    client: &Client,
    args: &TopArgs,
    scope: &Scope,
    span_ms: u64,
    snapshot: &v1::Snapshot,
) -> Result<Measurement, Failure> {
    let named = args.name.as_deref().map(|text| name::find(text, scope, snapshot)).transpose()?;
    if named.as_ref().is_some_and(|named| named.slot.is_some()) {
        return Err(Failure::usage("paths are counted for a whole service").hint("leave out the replica's number"));
    }
    let key = named.as_ref().map(|named| &named.key);
    let request = v1::GetUsageRequest {
        project: project(key, scope, snapshot)?,
        service: key.map(|key| key.service.clone()).unwrap_or_default(),
        paths: true,
        since_unix_ms: unix_ms(&args.since).unwrap_or(snapshot.at_unix_ms.saturating_sub(span_ms)),
        until_unix_ms: unix_ms(&args.until).unwrap_or(0),
        ..Default::default()
    };
    let usage = ask(client, request).await?;
    let mut report = usage.paths.unwrap_or_default();
    let rank = |counts: &v1::RequestCounts| match args.sort {
        None | Some(PathOrder::Errors) => counts.errors,
        Some(PathOrder::Requests) => counts.requests,
        Some(PathOrder::Latency) => counts.p95_us,
    };
    report.rows.sort_by_key(|row| Reverse(row.counts.as_ref().map(rank)));
    let [since, until] = [report.since_unix_ms, report.until_unix_ms].map(|at| rfc3339(at).unwrap_or_default());
    let which = if report.rows.is_empty() { "the gateway counted no requests" } else { "these are the requests" };
    let items = report.rows.into_iter().map(PathRow::new).collect();
    let rows = Rows::Paths(List { kind: "PathList", revision: snapshot.revision, items });
    Ok(Measurement { rows, problems: usage.problems, notes: vec![format!("{which} from {since} to {until}")] })
}

async fn measure_usage(
    client: &Client,
    args: &TopArgs,
    scope: &Scope,
    span_ms: u64,
    snapshot: &v1::Snapshot,
) -> Result<Measurement, Failure> {
    let (nodes_only, only) = match (args.what.as_deref(), args.name.as_deref()) {
        (Some("nodes" | "node" | "no"), only) => (true, only),
        (None | Some("tasks" | "task" | "pods" | "pod"), only) | (only, None) => (false, only),
        _ => {
            return Err(Failure::usage("`top` accepts only one service")
                .hint("`ctl top -p PROJECT` shows all services of a project"));
        }
    };
    let named = only.filter(|_| !nodes_only).map(|text| name::find(text, scope, snapshot)).transpose()?;
    let node = only.filter(|_| nodes_only).map(|text| object::node(text, snapshot)).transpose()?;
    let (project, whole) = (project(named.as_ref().map(|named| &named.key), scope, snapshot)?, args.since.is_some());
    let mut usage =
        ask(client, v1::GetUsageRequest { project, nodes_only, span_ms, rate: true, ..Default::default() }).await?;
    usage.series.retain(|series| match &series.service {
        None => nodes_only && node.and_then(|node| node.info.as_ref()).is_none_or(|info| info.id == series.node),
        Some(key) => {
            (whole || series.running)
                && named.as_ref().is_none_or(|n| n.key == *key && n.slot.is_none_or(|slot| slot == series.slot))
        }
    });
    usage.series.sort_by_cached_key(|series| (series.service.as_ref().map(name::full), series.slot, series.task));
    let row = |series: &v1::UsageSeries| {
        let row = UsageRow::new(series, snapshot, whole);
        if nodes_only { row.with_disks(disks::of(&usage, &series.node)) } else { row }
    };
    let mut items: Vec<UsageRow> = usage.series.iter().map(row).collect();
    if nodes_only {
        items.sort_by(|a, b| a.name.cmp(&b.name));
    }
    let rows = Rows::Usage(List { kind: "UsageList", revision: snapshot.revision, items });
    Ok(Measurement { rows, problems: usage.problems, notes: usage.notes })
}

/// Empty for all projects.
fn project(service: Option<&v1::ServiceKey>, scope: &Scope, snapshot: &v1::Snapshot) -> Result<String, Failure> {
    Ok(match (service, &scope.asked) {
        (Some(key), _) => key.project.clone(),
        (None, Some(project)) => object::project(project, snapshot)?.name.clone(),
        (None, None) => String::new(),
    })
}

async fn ask(client: &Client, request: v1::GetUsageRequest) -> Result<v1::GetUsageResponse, Failure> {
    let needs_long_history = request.needs_long_history();
    let usage = client.call(request).await?;
    if needs_long_history && usage.kept_ms == 0 {
        return Err(Failure::refused("this cluster's version keeps no paths, and only one day of usage")
            .hint("upgrade its servers and nodes"));
    }
    Ok(usage)
}
