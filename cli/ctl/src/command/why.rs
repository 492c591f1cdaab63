//! `ctl why`: explains the state of a service, slot, project or node, its cause, and what happens next.
//!
//! The server writes the explanation; this resolves the name and formats the output.

use proto::hint::CommandLine;
use proto::{command, v1};

use super::get::routes;
use super::incidents::IncidentReport;
use crate::args::{WhyArgs, WhyKind};
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::manifest_loader;
use crate::name::object::Object;
use crate::name::{self, Scope, full, runs};
use crate::output::style::{BOLD, DIM, paint};
use crate::output::table::{one_line, wrap};
use crate::output::usage::disks;
use crate::session::Session;

/// Width of the label column.
const MARGIN: usize = 7;

pub async fn run(session: &mut Session, args: &WhyArgs) -> Result<Exit, Failure> {
    let (kind, name) = args.asked()?;
    let scope = manifest_loader::scope(session, &args.scope);
    let client = session.client().await?;
    let snapshot = client.snapshot("", 0).await?;
    // `ctl why job db` still asks whether a service that is called `job` reaches db.
    let is_caller = |word: &&str| ["job", "run"].contains(word) && name::find(word, &scope, &snapshot).is_ok();
    let caller = args.words.first().map(String::as_str).filter(is_caller).filter(|word| *word != name);
    let kind = caller.map(WhyKind::Reach).or(kind);
    let (object, others) = match meant(kind, name, &scope, &snapshot) {
        found
            if kind == Some(WhyKind::Route)
                || name.contains("://")
                || (kind.is_none() && found.is_err() && routes::is_route(name)) =>
        {
            if args.since.is_some() {
                return Err(has_no_past());
            }
            let why = Box::pin(routes::why(&client, scope.asked.as_deref(), name)).await?;
            return print(session, args, name, why, None).map(|()| Exit::Done);
        }
        // Until its first release, only its source knows a project.
        Err(_) if matches!(kind, None | Some(WhyKind::Project)) && has_source(&client, name).await => {
            (Object::Project(name.to_owned()), Vec::new())
        }
        found => found?,
    };
    let (mut request, mut title) = (question(&object), object.to_string());
    if let Some(WhyKind::Reach(caller)) = kind {
        // The first word may as well be a mistyped kind.
        let hint = "to ask about one thing, use `ctl why [service|project|node] NAME`. With two names, `ctl \
         why A B` explains whether service A can reach service B";
        let caller = name::find(caller, &scope, &snapshot).map_err(|f| Failure::usage(f.message).hint(hint))?;
        title = format!("{caller} -> {title}");
        request.reaches = request.service.replace(caller.key);
    }
    let past = match crate::moment::unix_ms(&args.since) {
        Some(since) => Some(Box::pin(IncidentReport::read(session, &client, &with_past(&request)?, since)).await?),
        None => None,
    };
    let mut why = client.call(request).await?;
    if let Object::Node { id, .. } = &object {
        let lines = disks::lines(disks::of(&super::node_disks::ask(&client, id).await, id));
        why.detail.extend(lines.into_iter().enumerate().map(|(at, line)| match at {
            0 => format!("disk: {line}"),
            _ => format!("      {line}"),
        }));
    }
    let of_failure = log_of_failed_release(&object, &snapshot, &why.cause);
    print(session, args, &title, why, past)?;
    if args.output.format.is_some() || args.since.is_some() {
        return Ok(Exit::Done);
    }
    let ctl = session.ctl();
    for other in others {
        session.terminal.say(&format!(
            "\nnote: there is also a {other}; for that, run `{}`",
            command!("{} why {}", ctl, other.arguments())
        ));
    }
    let more = of_failure.unwrap_or_else(|| more(&object, &snapshot));
    session.terminal.say(&format!("\n{} {}", paint(DIM, "more:"), command!("{} {}", ctl, more)));
    Ok(Exit::Done)
}

async fn has_source(client: &Client, project: &str) -> bool {
    Box::pin(client.sources(project)).await.is_ok_and(|found| found.sources.iter().any(|one| one.project == project))
}

/// The service, or the project with an empty service, whose past `--since` shows.
fn with_past(request: &v1::WhyRequest) -> Result<v1::ServiceKey, Failure> {
    if request.reaches.is_some() || !request.node.is_empty() {
        return Err(has_no_past());
    }
    Ok(request.service.clone().unwrap_or(v1::ServiceKey { project: request.project.clone(), service: String::new() }))
}

fn has_no_past() -> Failure {
    Failure::usage("--since works only for a service or a project")
        .hint("for anything else, see `ctl events --since 12h`")
}

fn print(
    session: &mut Session,
    args: &WhyArgs,
    title: &str,
    mut why: v1::WhyResponse,
    past: Option<IncidentReport>,
) -> Result<(), Failure> {
    let Some(format) = args.output.format else {
        past.iter().for_each(|past| past.refer_to_itself(&mut why));
        show(session, title, &why)?;
        return past.map_or(Ok(()), |past| past.show(session));
    };
    let v1::WhyResponse { now, cause, next, detail } = why;
    let mut why =
        serde_json::json!({"kind": "Why", "name": title, "now": now, "cause": cause, "next": next, "detail": detail});
    if let Some(past) = past {
        why["past"] = serde_json::json!(past);
    }
    Ok(session.terminal.print(&format.render(&why))?)
}

fn meant(
    kind: Option<WhyKind<'_>>,
    name: &str,
    scope: &Scope,
    snapshot: &v1::Snapshot,
) -> Result<(Object, Vec<Object>), Failure> {
    let object = match kind {
        None | Some(WhyKind::Route) => return Object::any(name, scope, snapshot),
        Some(WhyKind::Service | WhyKind::Reach(_)) => Object::Service(name::find(name, scope, snapshot)?),
        Some(WhyKind::Project) => Object::project(name, snapshot)?,
        Some(WhyKind::Node) => Object::node(name, snapshot)?,
    };
    Ok((object, Vec::new()))
}

fn question(object: &Object) -> v1::WhyRequest {
    match object {
        Object::Service(found) => {
            v1::WhyRequest { service: Some(found.key.clone()), slot: found.slot, ..Default::default() }
        }
        Object::Project(name) => v1::WhyRequest { project: name.clone(), ..Default::default() },
        Object::Node { id, .. } => v1::WhyRequest { node: id.clone(), ..Default::default() },
    }
}

fn show(session: &mut Session, title: &str, why: &v1::WhyResponse) -> Result<(), Failure> {
    let width = session.terminal.width.map(|width| width.saturating_sub(MARGIN));
    session.terminal.line(&paint(BOLD, title))?;
    for (head, text) in [("now", &why.now), ("cause", &why.cause), ("next", &why.next)] {
        let lines = if text.is_empty() { Vec::new() } else { wrap(&one_line(text), width) };
        for (number, line) in lines.iter().enumerate() {
            let head = if number == 0 { head } else { "" };
            session.terminal.line(&format!("{}  {line}", paint(DIM, &format!("{head:>5}"))))?;
        }
    }
    if !why.detail.is_empty() {
        session.terminal.line("")?;
    }
    for line in &why.detail {
        for line in detail(&one_line(line), width) {
            session.terminal.line(&format!("  {line}"))?;
        }
    }
    Ok(())
}

/// Wraps a detail line with a hanging indent. Container log lines are left unchanged.
fn detail(line: &str, width: Option<usize>) -> Vec<String> {
    if line.contains(" | ") {
        return vec![line.to_owned()];
    }
    let text = line.trim_start();
    let indent = " ".repeat(line.len() - text.len());
    let lines = wrap(text, width.map(|width| width.saturating_sub(indent.len())));
    lines.iter().enumerate().map(|(n, l)| format!("{indent}{}{l}", if n == 0 { "" } else { "  " })).collect()
}

/// The follow-up command if the `cause` is a rollback. The containers that are left are not the ones that failed.
fn log_of_failed_release(object: &Object, snapshot: &v1::Snapshot, cause: &str) -> Option<CommandLine> {
    let Object::Service(found) = object else { return None };
    let rollout = snapshot.services.iter().find(|s| s.key.as_ref() == Some(&found.key))?.rollout.as_ref()?;
    if rollout.failed_release == 0 || !cause.contains(&rollout.cause) {
        return None;
    }
    Some(match removed_last(rollout, &found.key.project, snapshot) {
        Some(replica) => command!("logs --previous --tail 50 {}", replica),
        None => command!("rollout status {}", full(&found.key)),
    })
}

/// The replica that caused a rollback, if its failed container wrote something and is the last one that was removed.
/// It may belong to another service of the release.
fn removed_last(rollback: &v1::Rollout, project: &str, snapshot: &v1::Snapshot) -> Option<String> {
    let (service, slot) = rollback.cause.split_once(':')?.0.rsplit_once('.')?;
    let (key, slot) =
        (v1::ServiceKey { project: project.to_owned(), service: service.to_owned() }, slot.parse::<u32>().ok()?);
    let own = snapshot.services.iter().find(|s| s.key.as_ref() == Some(&key))?.rollout.as_ref()?;
    let ended = own.ended_at_unix_ms.filter(|_| own.release == rollback.release && !own.log.is_empty())?;
    let mut tasks = snapshot.tasks.iter().filter(|task| task.service.as_ref() == Some(&key) && task.slot == slot);
    tasks.all(|task| task.is_wanted() && task.created_at_unix_ms <= ended).then(|| format!("{}.{slot}", full(&key)))
}

/// The most useful follow-up command to suggest.
fn more(object: &Object, snapshot: &v1::Snapshot) -> CommandLine {
    match object {
        Object::Project(name) => command!("ps -p {}", name),
        Object::Node { host, .. } => command!("describe node {}", host),
        Object::Service(found) if runs::job(snapshot, &found.key).is_some() => command!("get runs {}", found),
        Object::Service(found) if runs::find(snapshot, &found.key).is_some_and(|run| run.had_container()) => {
            command!("logs --tail 50 {}", found)
        }
        Object::Service(found) => {
            let is_it =
                |t: &&v1::Task| t.service.as_ref() == Some(&found.key) && found.slot.is_none_or(|slot| t.slot == slot);
            let mut tasks = snapshot.tasks.iter().filter(is_it).peekable();
            let is_placed = tasks.peek().is_some();
            let has_run = tasks.any(|t| t.status.as_ref().is_some_and(|s| !s.container_id.is_empty()));
            let lacks_node = snapshot.services.iter().any(|s| s.key.as_ref() == Some(&found.key) && s.unplaced > 0);
            match (has_run, is_placed) {
                (true, _) => command!("logs --tail 50 {}", found),
                (false, false) if lacks_node => command!("get nodes -o wide"),
                _ => command!("describe service {}", full(&found.key)),
            }
        }
    }
}
