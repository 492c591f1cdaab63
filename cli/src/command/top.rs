//! `ctl top`: what tasks or nodes use. Redrawn on a terminal, printed once elsewhere.

use std::time::Duration;

use proto::v1;

use crate::args::{Format, TopArgs};
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::manifest_loader;
use crate::name::{self, Scope, object};
use crate::output::json::{List, to_json, to_yaml};
use crate::output::table::cut;
use crate::output::usage::{self, UsageRow};
use crate::session::Session;

const HISTORY: Duration = Duration::from_secs(300);
const HISTORY_MAX: Duration = Duration::from_secs(86_400);
/// Between redraws, beside the second that a measurement takes.
const PAUSE: Duration = Duration::from_secs(1);

pub async fn run(session: &mut Session, args: &TopArgs) -> Result<Exit, Failure> {
    if args.since.is_some_and(|span| span > HISTORY_MAX) {
        return Err(Failure::usage("nodes keep resource usage data for only one day").hint("use --since 1d or less"));
    }
    let (scope, client) = (manifest_loader::scope(session, &args.scope), session.client().await?);
    let format = args.output.format;
    if session.terminal.out_is_terminal && format == Format::Table && !args.no_stream && args.since.is_none() {
        return tokio::select! {
            failed = Box::pin(follow(session, &client, args, &scope)) => failed,
            _ = tokio::signal::ctrl_c() => Ok(Exit::Done),
        };
    }
    let (list, problems, notes) = measure(&client, args, &scope).await?;
    session.terminal.notes(notes);
    session.terminal.print(&match format {
        Format::Json => to_json(&list),
        Format::Yaml => to_yaml(&list),
        Format::Name => list.items.iter().map(|row| format!("{}\n", row.name)).collect(),
        Format::Wide => usage::table(&list.items, args.since.is_some()).render(None),
        Format::Table => usage::table(&list.items, args.since.is_some()).render(session.terminal.width),
    })?;
    if problems.is_empty() {
        Ok(Exit::Done)
    } else {
        Err(Failure::refused("some usage data is missing").lines(problems))
    }
}

async fn follow(session: &mut Session, client: &Client, args: &TopArgs, scope: &Scope) -> Result<Exit, Failure> {
    let mut erase = String::new();
    loop {
        let (list, problems, notes) = measure(client, args, scope).await?;
        let (width, height) = crate::output::window(std::io::stdout());
        let table = usage::table(&list.items, false).render(Some(width));
        let mut lines: Vec<String> =
            problems.iter().chain(&notes).map(|p| cut(p, width)).chain(table.lines().map(str::to_owned)).collect();
        if lines.len() >= height {
            let more = lines.split_off(height.saturating_sub(2)).len();
            lines.push(format!("and {more} more; use --no-stream to show all rows"));
        }
        session.terminal.redraw(&erase, &lines.join("\n"))?;
        erase = format!("\x1b[{}A\x1b[J", lines.len());
        tokio::time::sleep(PAUSE).await;
    }
}

/// The rows, and what is missing.
async fn measure(
    client: &Client,
    args: &TopArgs,
    scope: &Scope,
) -> Result<(List<UsageRow>, Vec<String>, Vec<String>), Failure> {
    let snapshot = client.snapshot("", 0).await?;
    let (nodes_only, only) = match (args.what.as_deref(), args.name.as_deref()) {
        (Some("nodes" | "node" | "no"), only) => (true, only),
        (None | Some("tasks" | "task" | "pods" | "pod"), only) | (only, None) => (false, only),
        _ => {
            return Err(Failure::usage("`top` accepts only one service")
                .hint("`ctl top -p PROJECT` shows all services of a project"));
        }
    };
    let named = only.filter(|_| !nodes_only).map(|text| name::find(text, scope, &snapshot)).transpose()?;
    let node = only.filter(|_| nodes_only).map(|text| object::node(text, &snapshot)).transpose()?;
    let project = match (&named, &scope.asked) {
        (Some(named), _) => named.key.project.clone(),
        (None, Some(project)) => object::project(project, &snapshot)?.name.clone(),
        (None, None) => String::new(),
    };
    let (span_ms, whole) = (args.since.unwrap_or(HISTORY).as_millis() as u64, args.since.is_some());
    let mut usage =
        client.usage(v1::GetUsageRequest { project, nodes_only, span_ms, rate: true, ..Default::default() }).await?;
    usage.series.retain(|series| match &series.service {
        None => nodes_only && node.and_then(|node| node.info.as_ref()).is_none_or(|info| info.id == series.node),
        Some(key) => {
            (whole || series.running)
                && named.as_ref().is_none_or(|n| n.key == *key && n.slot.is_none_or(|slot| slot == series.slot))
        }
    });
    usage.series.sort_by_cached_key(|series| (series.service.as_ref().map(name::full), series.slot, series.task));
    let mut items: Vec<UsageRow> = usage.series.iter().map(|series| UsageRow::new(series, &snapshot, whole)).collect();
    if nodes_only {
        items.sort_by(|a, b| a.name.cmp(&b.name));
    }
    Ok((List { kind: "UsageList", revision: snapshot.revision, items }, usage.problems, usage.notes))
}
