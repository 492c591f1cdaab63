//! `ctl gateway middleware`: imports, lists and removes the cluster's named middlewares.

use std::collections::BTreeMap;

use compose::{Disk, MiddlewareFiles};
use proto::route::middleware_name;
use proto::{command, v1};
use serde_json::json;

use crate::args::{DataOutput, ManifestArgs, MiddlewareCommand, MiddlewareImportArgs};
use crate::exit::Failure;
use crate::manifest_loader;
use crate::output::table::Table;
use crate::session::Session;

pub async fn run(session: &mut Session, command: &MiddlewareCommand) -> Result<(), Failure> {
    match command {
        MiddlewareCommand::Import(args) => import(session, args).await,
        MiddlewareCommand::List { output } => {
            let all = session.client().await?.gateway("", "").await?.middlewares;
            show(session, &all, *output)
        }
        MiddlewareCommand::Remove { names } => {
            let lower = names.iter().map(|name| middleware_name(name)).collect();
            session.client().await?.call(v1::RemoveMiddlewaresRequest { request: None, names: lower }).await?;
            session.terminal.say(&format!("removed {}", names.join(", ")));
            Ok(())
        }
    }
}

async fn import(session: &mut Session, args: &MiddlewareImportArgs) -> Result<(), Failure> {
    let options = manifest_loader::options(session, &ManifestArgs { file: args.files.clone(), ..Default::default() })?;
    let unreadable = |problems| Failure::refused("nothing was imported").with_problems(problems);
    let mut read = compose::middleware_files(&options, &Disk).map_err(unreadable)?;
    session.terminal.notes(&read.notices);
    let others = std::mem::take(&mut read.other_sections);
    let middlewares = chosen(read, &args.only)?;
    let names = Vec::from_iter(middlewares.keys().cloned());
    let client = session.client().await?;
    let request = v1::PutMiddlewaresRequest { request: None, middlewares, replace: args.replace };
    let has_changed = client.call(request).await?.changed;
    let left_out = format!("only middlewares are imported; these sections were skipped: {:.200}", others.join(", "));
    session.terminal.notes((!others.is_empty()).then_some(left_out));
    session.terminal.say(if has_changed { "imported" } else { "no change" });
    let v1::GetGatewayResponse { middlewares: mut all, detached, .. } = client.gateway("", "").await?;
    let detached = detached.iter().map(|key| format!("{}/{}", key.project, key.service)).collect();
    let detached = Some(manifest_loader::first_names(&detached)).filter(|names| !names.is_empty());
    session.terminal.notes(detached.map(|names| {
        format!("since a restore, routes of {names} keep their earlier middlewares; apply those projects again")
    }));
    all.retain(|middleware| names.binary_search(&middleware.name).is_ok());
    show(session, &all, DataOutput::default())
}

/// All of those that are asked for, or none.
fn chosen(mut read: MiddlewareFiles, only: &[String]) -> Result<BTreeMap<String, v1::MiddlewareSteps>, Failure> {
    let only = Vec::from_iter(only.iter().map(|name| middleware_name(name)));
    if let Some(unknown) = only.iter().find(|name| !read.middlewares.contains_key(*name)) {
        let hint = format!("the files define {}", Vec::from_iter(read.middlewares.into_keys()).join(", "));
        return Err(Failure::refused(format!("the files define no middleware `{unknown}`")).hint(hint));
    }
    read.middlewares.retain(|name, _| only.is_empty() || only.contains(name));
    let (mut understood, mut refused, mut problems) = (BTreeMap::new(), Vec::new(), Vec::new());
    for (name, steps) in read.middlewares {
        match steps {
            Ok(steps) => {
                _ = understood.insert(name, v1::MiddlewareSteps { steps: steps.iter().map(Into::into).collect() })
            }
            Err(problem) => {
                refused.push(name);
                problems.push(problem);
            }
        }
    }
    if refused.is_empty() {
        return Ok(understood);
    }
    // A chain has the problem of its member.
    problems.sort();
    problems.dedup();
    let failure = Failure::refused(format!(
        "the gateway cannot use these middlewares: {}; nothing was imported",
        refused.join(", ")
    ));
    let others = Vec::from_iter(understood.into_keys()).join(",");
    let failure = if others.is_empty() {
        failure
    } else {
        failure.hint(format!("to import the other middlewares, add `{}`", command!("--only {}", others)))
    };
    Err(failure.with_problems(problems))
}

fn show(session: &mut Session, all: &[v1::NamedMiddleware], output: DataOutput) -> Result<(), Failure> {
    let names =
        |keys: &[v1::ServiceKey]| Vec::from_iter(keys.iter().map(|key| format!("{}/{}", key.project, key.service)));
    if let Some(format) = output.format {
        let items = all.iter().map(|one| {
            json!({"name": one.name, "steps": one.steps, "auth_services": names(&one.auth_services), "used_by": names(&one.used_by), "outdated": one.outdated})
        });
        return Ok(session
            .terminal
            .print(&format.render(&json!({"kind": "MiddlewareList", "items": Vec::from_iter(items)})))?);
    } else if all.is_empty() {
        session.terminal.say("the cluster has no named middlewares; see `ctl gateway middleware import --help`");
        return Ok(());
    }
    let mut table = Table::new(&["NAME", "STEPS", "AUTH SERVICE", "USED BY"]);
    for one in all {
        let lists = [one.steps.clone(), names(&one.auth_services), names(&one.used_by)].map(|list| list.join(","));
        let name = if one.outdated { format!("{} (outdated)", one.name) } else { one.name.clone() };
        table.row([name].into_iter().chain(lists).map(Into::into).collect());
    }
    Ok(session.terminal.print(&table.render(None))?)
}
