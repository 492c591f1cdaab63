//! `ctl quota`: the priorities of projects, the limits on their replicas, CPU and memory, and their shares of pools.

use proto::v1;
use serde::Serialize;

use crate::args::{Format, QuotaCommand, QuotaLimit, QuotaSetArgs};
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::output::json::List;
use crate::output::size;
use crate::output::table::{Cell, Table};
use crate::session::Session;

/// One project. Stable: fields may be added, but never renamed or removed.
#[derive(Debug, Serialize)]
struct Item {
    name: String,
    priority: i32,
    replicas: Share,
    cpu_millis: Share,
    memory_bytes: Share,
}

#[derive(Debug, Serialize)]
struct Share {
    used: u64,
    limit: Option<u64>,
}

/// One pool of one project. Stable, like `Item`.
#[derive(Debug, Serialize)]
struct PoolItem {
    name: String,
    /// Absent for the sum of all projects.
    #[serde(skip_serializing_if = "String::is_empty")]
    project: String,
    used_bytes: u64,
    limit_bytes: u64,
}

pub async fn run(session: &mut Session, command: &QuotaCommand) -> Result<Exit, Failure> {
    match command {
        QuotaCommand::Set(args) => set(session, args).await,
        QuotaCommand::List(args) => {
            let (project, format) = (args.list.of.project.as_deref().unwrap_or_default(), args.list.output.format);
            if args.pools { list_pools(session, project, format).await } else { list(session, project, format).await }
        }
    }
}

async fn set(session: &mut Session, args: &QuotaSetArgs) -> Result<Exit, Failure> {
    let (client, project) = (session.client().await?, args.project.as_deref().unwrap_or_default());
    if args.project.is_some() && project.is_empty() {
        return Err(Failure::refused("the project's name is empty"));
    }
    for (pool, bytes) in &args.limit {
        let request = v1::SetPoolLimitRequest {
            request: None,
            project: project.to_owned(),
            pool: pool.to_string(),
            bytes: *bytes,
        };
        client.call(request).await?;
    }
    let has_quota = args.priority.is_some() || [args.replicas, args.cpus, args.memory].iter().any(Option::is_some);
    if has_quota {
        set_quota(&client, project, args).await?;
    }
    if !project.is_empty() && client.snapshot(project, 0).await?.projects.is_empty() {
        session.terminal.notes([format!("there is no project `{project}` yet")]);
    }
    if has_quota {
        list(session, project, Format::Table).await?;
    }
    if !args.limit.is_empty() {
        list_pools(session, project, Format::Table).await?;
    }
    Ok(Exit::Done)
}

async fn set_quota(client: &Client, project: &str, args: &QuotaSetArgs) -> Result<(), Failure> {
    let known = client.project_settings(project).await?.settings.iter().find_map(|s| s.quota).unwrap_or_default();
    let either = |given: Option<QuotaLimit>, known| given.map_or(known, |limit| limit.0);
    let quota = v1::Quota {
        priority: args.priority.unwrap_or(known.priority),
        replicas: either(args.replicas, known.replicas),
        cpu_millis: either(args.cpus, known.cpu_millis),
        memory_bytes: either(args.memory, known.memory_bytes),
    };
    client.call(v1::SetQuotaRequest { request: None, project: project.to_owned(), quota: Some(quota) }).await?;
    Ok(())
}

async fn list_pools(session: &mut Session, project: &str, format: Format) -> Result<Exit, Failure> {
    let answer = session.client().await?.pools(project).await?;
    if answer.pools.is_empty() {
        return Err(
            Failure::refused("this cluster is too old to have pools").hint("upgrade it with `ctl cluster upgrade`")
        );
    }
    let item = |v1::PoolUsage { project, pool, used_bytes, limit_bytes }| PoolItem {
        name: pool,
        project,
        used_bytes,
        limit_bytes,
    };
    let list =
        List { kind: "PoolList", revision: answer.revision, items: answer.pools.into_iter().map(item).collect() };
    let names = list.items.iter().map(|item: &PoolItem| &item.name);
    let text = format.render(&list, names, || pool_table(&list.items).render(session.terminal.width));
    session.terminal.print(&text)?;
    Ok(Exit::Done)
}

fn pool_table(items: &[PoolItem]) -> Table {
    let mut table = Table::new(&["PROJECT", "POOL", "USED", "LIMIT"]);
    for item in items {
        let project = if item.project.is_empty() { "(all)" } else { &item.project };
        let [used, limit] = [item.used_bytes, item.limit_bytes].map(size::bytes);
        table.row(vec![project.into(), item.name.as_str().into(), used.into(), limit.into()]);
    }
    table
}

async fn list(session: &mut Session, project: &str, format: Format) -> Result<Exit, Failure> {
    let answer = session.client().await?.project_settings(project).await?;
    let items = answer.settings.into_iter().filter_map(item).collect();
    let list = List { kind: "QuotaList", revision: answer.revision, items };
    let names = list.items.iter().map(|item: &Item| &item.name);
    let text = format.render(&list, names, || {
        if list.items.is_empty() {
            session.terminal.say("no priority or quota is set; `--pools` shows the projects' shares");
            return String::new();
        }
        table(&list.items).render(session.terminal.width)
    });
    session.terminal.print(&text)?;
    Ok(Exit::Done)
}

fn item(settings: v1::ProjectSettings) -> Option<Item> {
    let (quota, used) = (settings.quota?, settings.used?);
    Some(Item {
        name: settings.project,
        priority: quota.priority,
        replicas: Share { used: used.replicas(), limit: quota.replicas },
        cpu_millis: Share { used: used.cpu_millis(), limit: quota.cpu_millis },
        memory_bytes: Share { used: used.memory_bytes(), limit: quota.memory_bytes },
    })
}

fn table(items: &[Item]) -> Table {
    let mut table = Table::new(&["PROJECT", "PRIORITY", "REPLICAS", "CPUS", "MEMORY"]);
    let cell = |share: &Share, in_words: fn(u64) -> String| -> Cell {
        share
            .limit
            .map_or("no limit".to_owned(), |limit| format!("{} of {}", in_words(share.used), in_words(limit)))
            .into()
    };
    for item in items {
        table.row(vec![
            item.name.as_str().into(),
            item.priority.to_string().into(),
            cell(&item.replicas, |count| count.to_string()),
            cell(&item.cpu_millis, |millis| (millis as f64 / 1e3).to_string()),
            cell(&item.memory_bytes, size::bytes),
        ]);
    }
    table
}
