//! `ctl quota`: the priorities of projects, and the limits on their replicas, CPU and memory.

use proto::v1;
use serde::Serialize;

use crate::args::{Format, QuotaCommand, QuotaLimit, QuotaSetArgs};
use crate::exit::{Exit, Failure};
use crate::output::json::{List, to_json, to_yaml};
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

pub async fn run(session: &mut Session, command: &QuotaCommand) -> Result<Exit, Failure> {
    match command {
        QuotaCommand::Set(args) => set(session, args).await,
        QuotaCommand::List(args) => {
            list(session, args.of.project.as_deref().unwrap_or_default(), args.output.format).await
        }
    }
}

async fn set(session: &mut Session, args: &QuotaSetArgs) -> Result<Exit, Failure> {
    let (client, project) = (session.client().await?, &args.project);
    let known = client.project_settings(project).await?.settings.iter().find_map(|s| s.quota).unwrap_or_default();
    let either = |given: Option<QuotaLimit>, known| given.map_or(known, |limit| limit.0);
    let quota = v1::Quota {
        priority: args.priority.unwrap_or(known.priority),
        replicas: either(args.replicas, known.replicas),
        cpu_millis: either(args.cpus, known.cpu_millis),
        memory_bytes: either(args.memory, known.memory_bytes),
    };
    client.set_quota(project, quota).await?;
    if client.snapshot(project, 0).await?.projects.is_empty() {
        session.terminal.notes([format!("there is no project `{project}` yet")]);
    }
    list(session, project, Format::Table).await
}

async fn list(session: &mut Session, project: &str, format: Format) -> Result<Exit, Failure> {
    let answer = session.client().await?.project_settings(project).await?;
    let items = answer.settings.into_iter().filter_map(item).collect();
    let list = List { kind: "QuotaList", revision: answer.revision, items };
    let text = match format {
        Format::Json => to_json(&list),
        Format::Yaml => to_yaml(&list),
        Format::Name => list.items.iter().map(|item: &Item| format!("{}\n", item.name)).collect(),
        Format::Table | Format::Wide if list.items.is_empty() => {
            session.terminal.say("no priority or limit is set");
            String::new()
        }
        Format::Table | Format::Wide => table(&list.items).render(session.terminal.width),
    };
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
            cell(&item.memory_bytes, crate::output::size::bytes),
        ]);
    }
    table
}
