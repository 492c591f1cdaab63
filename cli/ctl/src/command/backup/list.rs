//! `ctl backup list` and `ctl backup target list`. Their JSON is stable: fields may only be added.

use proto::copies::{origin, short_id};
use proto::v1::{self, BackupProvenance};
use serde::Serialize;
use serde_json::{Value, json};

use crate::args::{BackupListArgs, Format};
use crate::command::volume::copy_progress::too_old;
use crate::exit::{Exit, Failure};
use crate::output::jobs::cron_text;
use crate::output::json::{CopyStatus, Cron, List};
use crate::output::size::with_unit;
use crate::output::table::{Table, one_line};
use crate::session::Session;
use crate::time::{age, age_since, ago, now_ms, rfc3339};

#[derive(Serialize)]
struct WithSpans {
    #[serde(flatten)]
    list: List<Value>,
    spans: Vec<Value>,
}

pub(super) async fn snapshots(session: &mut Session, args: &BackupListArgs) -> Result<Exit, Failure> {
    let (subject, format) = (args.subject.clone().unwrap_or_default(), args.output.format);
    let client = session.client().await?;
    let revision = client.snapshot("", 0).await?.revision;
    let mut listed = client.call(subject.list_request(args.target.as_deref())).await?;
    listed.backups.retain(|backup| subject.is_in(backup));
    let item = |b: &v1::BackupSnapshot| {
        json!({
            "name": b.id, "target": b.target, "taken_at": rfc3339(b.at_unix_ms), "project": b.project,
            "volumes": b.volumes, "bytes": b.bytes, "cluster": b.cluster, "before_empty_start": b.before_empty_start,
            "origin": origin(b), "provenance": provenance(b.provenance()), "contents": b.contents, "empty": b.bytes == 0,
            "of_earlier_project": b.of_earlier_project, "unconfirmed": b.unconfirmed,
        })
    };
    let list = List { kind: "BackupList", revision, items: listed.backups.iter().map(item).collect() };
    let span = |s: &v1::RestorableSpan| {
        json!({
            "project": s.project, "volume": s.volume, "target": s.target, "origin": s.origin,
            "provenance": provenance(s.provenance()), "of_earlier_project": s.of_earlier_project,
            "from": rfc3339(s.from_unix_ms), "until": rfc3339(s.until_unix_ms), "clock_in_doubt": s.clock_in_doubt,
        })
    };
    let list = WithSpans { list, spans: listed.spans.iter().map(span).collect() };
    let tables = [table(&listed.backups, format == Format::Wide), span_table(&listed.spans)];
    print(session, format, &list, &list.list.items, &tables)?;
    let ctl = session.ctl();
    session.terminal.notes((listed.omitted > 0).then(|| {
        format!(
            "the list is cut: {} older snapshots are not shown. Name a project or a volume to narrow it; `{ctl} backup \
             restore PROJECT --snapshot ID` accepts the id of any snapshot",
            listed.omitted
        )
    }));
    let has_inherited = listed.backups.iter().any(|backup| backup.provenance() == BackupProvenance::Inherited);
    session.terminal.notes((listed.awaits_adoption && has_inherited).then(|| {
        format!(
            "the snapshots from before this cluster was restored are never deleted. Once the original cluster is gone \
             for good, an admin can run `{ctl} backup adopt`"
        )
    }));
    if !listed.problems.is_empty() {
        return Err(
            Failure::refused("the list is incomplete: a backup target could not be read").lines(listed.problems)
        );
    }
    if listed.backups.is_empty() {
        session.terminal.say("there are no backups");
    }
    Ok(Exit::Done)
}

/// With the offset, so that `--at` reads it as the same time anywhere.
pub(super) fn local_time(unix_ms: u64) -> String {
    crate::moment::in_zone(unix_ms, &jiff::tz::TimeZone::system()).unwrap_or_else(|| unix_ms.to_string())
}

/// `spans` are sorted by time.
fn span_table(spans: &[v1::RestorableSpan]) -> Table {
    let mut table = Table::new(&["VOLUME", "TARGET", "RESTORABLE FROM", "UNTIL", "NOTE"]);
    let mut spans = Vec::from_iter(spans);
    spans.sort_by_key(|span| (&span.project, &span.volume));
    for (at, span) in spans.iter().enumerate() {
        let is_same = |s: &&&v1::RestorableSpan| {
            (&s.project, &s.volume, &s.origin) == (&span.project, &span.volume, &span.origin)
        };
        let gap_ms = spans[..at].iter().rfind(is_same).and_then(|s| span.from_unix_ms.checked_sub(s.until_unix_ms));
        let notes = [
            gap_ms.filter(|ms| *ms > 1).map(|gap_ms| format!("after a gap of {}", age(gap_ms))),
            span.clock_in_doubt.then(|| "the clock may have been wrong".to_owned()),
            (span.provenance() != BackupProvenance::Own).then(|| format!("cluster {}", span.origin)),
            span.of_earlier_project.then(|| "earlier project".to_owned()),
        ];
        table.row(vec![
            format!("{}/{}", span.project, span.volume).into(),
            span.target.as_str().into(),
            local_time(span.from_unix_ms).into(),
            local_time(span.until_unix_ms).into(),
            Vec::from_iter(notes.into_iter().flatten()).join(", ").into(),
        ]);
    }
    table
}

fn provenance(provenance: BackupProvenance) -> &'static str {
    match provenance {
        BackupProvenance::Unspecified => "",
        BackupProvenance::Own => "own",
        BackupProvenance::Inherited => "inherited",
        BackupProvenance::Foreign => "foreign",
    }
}

pub(super) fn table(backups: &[v1::BackupSnapshot], wide: bool) -> Table {
    let mut table = Table::new(&["SNAPSHOT", "TARGET", "TIME", "AGE", "SIZE", "CLUSTER", "CONTENT"]);
    let is_other =
        |b: &v1::BackupSnapshot| origin(b) != origin(&backups[0]) || b.provenance() == BackupProvenance::Foreign;
    let shows_cluster = wide || backups.iter().any(is_other);
    for backup in backups {
        let own = if backup.provenance() == BackupProvenance::Own { " (this one)" } else { "" };
        let mark = |key: &str| if backup.before_empty_start.contains_key(key) { " (started empty)" } else { "" };
        let volumes = Vec::from_iter(backup.volumes.keys().map(|key| format!("{}/{key}{}", backup.project, mark(key))));
        let empty = if backup.bytes == 0 { " (empty)" } else { "" };
        let earlier = if backup.of_earlier_project { " (earlier project)" } else { "" };
        // It matters only for the seed of previews.
        let unconfirmed = if wide && backup.unconfirmed { " (unconfirmed)" } else { "" };
        let content = format!("{}{empty}{earlier}{unconfirmed}", volumes.join(", "));
        table.row(vec![
            if wide { backup.id.clone() } else { short_id(backup) }.into(),
            backup.target.as_str().into(),
            rfc3339(backup.at_unix_ms).map(|time| format!("{time:.19}Z")).unwrap_or_default().into(),
            age_since(now_ms(), backup.at_unix_ms).into(),
            with_unit(backup.bytes).into(),
            if shows_cluster { format!("{}{own}", origin(backup)) } else { String::new() }.into(),
            if backup.project.is_empty() { "the cluster's state".into() } else { content.into() },
        ]);
    }
    table
}

pub(super) async fn targets(session: &mut Session, format: Format) -> Result<Exit, Failure> {
    let client = session.client().await?;
    let v1::Snapshot { revision, at_unix_ms, .. } = client.snapshot("", 0).await?;
    let targets = client.backup_targets().await?.ok_or_else(too_old)?;
    let mut table = Table::new(&["NAME", "LOCATION", "PROJECTS", "STATE SCHEDULE", "STATE BACKUP", "PROBLEM"]);
    let mut list = List { kind: "BackupTargetList", revision, items: Vec::new() };
    for v1::BackupTarget { name, location, projects, state_schedule, state_backup } in targets {
        list.items.push(json!({
            "name": name, "location": location, "projects": projects,
            "state_schedule": state_schedule.as_ref().map(Cron::from),
            "state_backup": state_backup.as_ref().map(CopyStatus::from),
        }));
        let last = state_backup.unwrap_or_default();
        let none = if state_schedule.is_some() { "none yet" } else { "" };
        table.row(vec![
            name.into(),
            location.into(),
            if projects.is_empty() { "all".into() } else { projects.join(", ").into() },
            state_schedule.as_ref().map(cron_text).unwrap_or_default().into(),
            last.taken_at_unix_ms.map_or(none.into(), |at| ago(at_unix_ms, at).into()),
            last.problem.into(),
        ]);
    }
    if table.is_empty() {
        session.terminal.say(&format!(
            "there are no backup targets; add one with `{} backup target add NAME LOCATION`",
            session.ctl()
        ));
    }
    print(session, format, &list, &list.items, &[table]).map(|()| Exit::Done)
}

fn print(
    session: &mut Session,
    format: Format,
    list: &impl Serialize,
    items: &[Value],
    tables: &[Table],
) -> Result<(), Failure> {
    let width = format.width(session.terminal.width);
    let names = items.iter().filter_map(|item| item["name"].as_str()).map(one_line);
    let tables = tables.iter().filter(|table| !table.is_empty()).map(|table| table.render(width));
    let text = format.render(list, names, || Vec::from_iter(tables).join("\n"));
    Ok(session.terminal.print(&text)?)
}
