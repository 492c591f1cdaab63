//! `ctl get alerts`: what needs a person now.

use std::time::Duration;

use proto::v1;
use serde_json::{Value, json};

use crate::args::{Format, GetArgs};
use crate::exit::{Exit, Failure};
use crate::output::json::{List, to_json, to_yaml};
use crate::output::style::{DIM, paint};
use crate::output::table::{Cell, Table, one_line};
use crate::session::Session;
use crate::time::{age, age_since, ago, rfc3339};

const WATCH_EVERY: Duration = Duration::from_secs(1);
/// The newest incidents that have ended within this time get a note.
const MENTIONED_MS: u64 = 86_400_000;
const MENTIONED: usize = 5;

pub async fn run(session: &mut Session, args: &GetArgs) -> Result<Exit, Failure> {
    if args.stale {
        return Err(Failure::usage("--stale does not work with alerts"));
    }
    let (client, format, mut shown) = (session.client().await?, args.output.or_names(args.quiet).format, None);
    let project = args.scope.project.as_deref().unwrap_or_default();
    if !project.is_empty() {
        crate::name::object::project(project, &client.snapshot("", 0).await?)?;
    }
    loop {
        let incidents_since_unix_ms = Some(proto::peer::now_ms().saturating_sub(MENTIONED_MS));
        let request = v1::GetAlertsRequest { project: project.to_owned(), incidents_since_unix_ms, release: None };
        let mut answer = client.call(request).await?;
        answer
            .alerts
            .retain(|alert| args.name.as_ref().is_none_or(|name| [&alert.subject, &alert.project].contains(&name)));
        let now = Some(Vec::from_iter(answer.alerts.iter().map(|alert| (alert.summary.clone(), alert.state.clone()))));
        if shown != now {
            show(session, &answer, format)?;
        }
        shown = now;
        if !args.watch || tokio::time::timeout(WATCH_EVERY, tokio::signal::ctrl_c()).await.is_ok() {
            return Ok(Exit::Done);
        }
    }
}

fn show(session: &mut Session, answer: &v1::GetAlertsResponse, format: Format) -> Result<(), Failure> {
    let list =
        || List { kind: "AlertList", revision: answer.revision, items: answer.alerts.iter().map(item).collect() };
    let text = match format {
        Format::Json => return Ok(session.terminal.print(&to_json(&list()))?),
        Format::Yaml => return Ok(session.terminal.print(&to_yaml(&list()))?),
        Format::Name => answer.alerts.iter().map(|alert| one_line(&alert.subject) + "\n").collect(),
        _ if answer.alerts.is_empty() => {
            session.terminal.say("there are no alerts");
            String::new()
        }
        Format::Table => table(answer).render(session.terminal.width),
        Format::Wide => answer.alerts.iter().map(in_full).collect::<Vec<_>>().join("\n"),
    };
    session.terminal.print(&text)?;
    let silences = answer.silences.iter().map(|silence| {
        let what = if silence.subject.is_empty() { "everything" } else { &silence.subject };
        format!("{what} is silenced for another {}", age(silence.until_unix_ms.saturating_sub(answer.at_unix_ms)))
    });
    session.terminal.notes(silences);
    let failing = answer
        .failing_channels
        .iter()
        .map(|channel| format!("alerts cannot be sent to channel {}: {}", channel.name, channel.last_error));
    session.terminal.notes(failing);
    let ended = answer.incidents.iter().flat_map(|list| &list.items).filter(|incident| incident.ended_unix_ms > 0);
    session.terminal.notes(ended.rev().take(MENTIONED).map(|incident| {
        let name = incident.service.as_ref().map(crate::name::full).unwrap_or_default();
        let when = ago(answer.at_unix_ms, incident.ended_unix_ms);
        format!("requests to {name} failed until {when}; see `{}`", incident.command)
    }));
    if format == Format::Table && !answer.alerts.is_empty() {
        let ctl = session.ctl();
        session.terminal.say(&format!("{} {ctl} get alerts -o wide", paint(DIM, "more:")));
    }
    Ok(())
}

fn table(answer: &v1::GetAlertsResponse) -> Table {
    let mut table = Table::new(&["SUBJECT", "ALERT", "SEVERITY", "STATE", "SINCE", "CAUSE"]);
    for alert in &answer.alerts {
        let since =
            if alert.since_unix_ms == 0 { "-".to_owned() } else { age_since(answer.at_unix_ms, alert.since_unix_ms) };
        let [subject, kind, since, cause] = [&alert.subject, &alert.kind, &since, &alert.cause].map(Cell::from);
        table.row(vec![subject, kind, Cell::state(&alert.severity), Cell::state(&alert.state), since, cause]);
    }
    table
}

fn in_full(alert: &v1::Alert) -> String {
    let parts = [("cause", &alert.cause), ("next ", &alert.next), ("more ", &alert.command)];
    let parts =
        parts.into_iter().filter(|(_, text)| !text.is_empty()).chain(alert.affected.iter().map(|line| ("also ", line)));
    let parts = parts.chain(alert.log.iter().map(|line| ("log  ", line)));
    let lines: String = parts.map(|(name, text)| format!("  {}  {}\n", paint(DIM, name), one_line(text))).collect();
    format!("{} ({}, {})\n{lines}", one_line(&alert.summary), alert.severity, alert.state)
}

fn item(alert: &v1::Alert) -> Value {
    json!({
        "kind": alert.kind, "severity": alert.severity, "state": alert.state, "subject": alert.subject,
        "project": alert.project, "summary": alert.summary, "cause": alert.cause, "next": alert.next,
        "command": alert.command, "affected": alert.affected, "since": rfc3339(alert.since_unix_ms),
        "log": alert.log,
    })
}
