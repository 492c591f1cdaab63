//! `ctl source list`: each source with its newest commit, and why it is behind if it is.

use proto::source::without_user;
use proto::states::SourceState;
use proto::v1;
use serde_json::{Value, json};

use crate::args::{Format, SettingsListArgs};
use crate::exit::{Exit, Failure};
use crate::output::json::{List, to_json, to_yaml};
use crate::output::table::{Cell, Table, one_line};
use crate::session::Session;
use crate::time::{age_since, rfc3339};

pub(super) async fn run(session: &mut Session, args: &SettingsListArgs) -> Result<Exit, Failure> {
    let project = args.of.project.as_deref().unwrap_or_default();
    let v1::GetSourcesResponse { sources, revision, at_unix_ms } = session.client().await?.sources(project).await?;
    let list = List { kind: "SourceList", revision, items: sources.iter().map(item).collect() };
    let text = match args.output.format {
        Format::Json => to_json(&list),
        Format::Yaml => to_yaml(&list),
        Format::Name => sources.iter().map(|source| format!("{}\n", source.project)).collect(),
        _ if sources.is_empty() => {
            let ctl = session.ctl();
            session.terminal.say(&format!("there are no sources; add one with `{ctl} source add PROJECT URL`"));
            String::new()
        }
        Format::Table => table(&sources, at_unix_ms).render(session.terminal.width),
        Format::Wide => {
            table(&sources, at_unix_ms).render(None)
                + &String::from_iter(sources.iter().map(|one| details(one, at_unix_ms)))
        }
    };
    session.terminal.print(&text)?;
    if matches!(args.output.format, Format::Table | Format::Wide) {
        session.terminal.notes(sources.iter().flat_map(troubles));
        for (project, text) in sources.iter().flat_map(|one| one.warnings.iter().map(|text| (&one.project, text))) {
            session.terminal.say_wrapped("warning: ", &one_line(&format!("{project}: {text}")));
        }
    }
    Ok(Exit::Done)
}

/// Stable: fields may be added, but never renamed or removed.
pub(super) fn item(source: &v1::SourceSummary) -> Value {
    let attempt = |one: &v1::SourceAttempt| {
        json!({
            "number": one.number, "commit": one.commit, "subject": one.subject, "state": one.state, "cause": one.cause,
            "node": one.node, "release": one.release, "began_at": rfc3339(one.began_at_unix_ms),
            "ended_at": one.ended_at_unix_ms.map(rfc3339), "redeploy": one.is_redeploy,
        })
    };
    let options = source.options.clone().unwrap_or_default();
    json!({
        "project": source.project, "url": options.url, "branch": options.branch, "path": options.directory,
        "files": options.files, "profiles": options.profiles, "directories": options.directory_modes,
        "forge": options.forge, "api_url": options.api_url, "checks": options.checks, "state": source.state,
        "cause": source.cause, "next": source.next, "head": source.head, "deploy_key": source.deploy_key,
        "host_keys": source.host_keys, "webhook_url": source.webhook_url, "status_problem": source.status_problem,
        "prune": options.prune, "submodules": options.submodules, "ignored_paths": options.ignored_paths,
        "hosts": options.hosts, "warnings": source.warnings, "running_commit": source.running_commit,
        "attempts": Vec::from_iter(source.attempts.iter().map(attempt)),
    })
}

fn table(sources: &[v1::SourceSummary], now_ms: u64) -> Table {
    let mut table = Table::new(&["PROJECT", "BRANCH", "COMMIT", "STATE", "AGE", "URL"]);
    for source in sources {
        let v1::SourceOptions { url, branch, .. } = source.options.clone().unwrap_or_default();
        let age = source.attempts.first().map(|last| age_since(now_ms, last.began_at_unix_ms)).unwrap_or_default();
        let commit = format!("{:.7}", source.head);
        let project = source.project.as_str().into();
        table.row(vec![
            project,
            branch.into(),
            commit.into(),
            Cell::state(&source.state),
            age.into(),
            without_user(&url).into(),
        ]);
    }
    table
}

/// The keys and the attempts.
fn details(source: &v1::SourceSummary, now_ms: u64) -> String {
    let mut table = Table::new(&["ATTEMPT", "AGE", "COMMIT", "STATE", "RELEASE", "NODE", "SUBJECT"]);
    for one in &source.attempts {
        table.row(vec![
            one.number.to_string().into(),
            age_since(now_ms, one.began_at_unix_ms).into(),
            format!("{:.7}", one.commit).into(),
            Cell::state(&one.state),
            one.release.map(|release| release.to_string()).unwrap_or_default().into(),
            one.node.as_str().into(),
            one_line(&one.subject).into(),
        ]);
    }
    let facts = [("deploy key", &source.deploy_key), ("webhook", &source.webhook_url)].into_iter();
    let facts = facts.chain(source.options.iter().flat_map(|options| &options.hosts).map(|host| ("host name", host)));
    let facts = facts.chain(source.host_keys.iter().map(|key| ("host key", key))).filter(|(_, text)| !text.is_empty());
    let facts = String::from_iter(facts.map(|(name, text)| format!("{name:10}  {}\n", one_line(text))));
    format!("\n{}\n{facts}{}", source.project, if table.is_empty() { String::new() } else { table.render(None) })
}

fn troubles(source: &v1::SourceSummary) -> Vec<String> {
    let (project, problem) = (&source.project, &source.status_problem);
    let behind = (SourceState::parse(&source.state) != Some(SourceState::UpToDate))
        .then(|| format!("{project}: {}; {}", source.cause, source.next));
    let unposted =
        (!problem.is_empty()).then(|| format!("{project}: the last commit status was not posted: {problem}"));
    behind.into_iter().chain(unposted).map(|text| one_line(&text)).collect()
}
