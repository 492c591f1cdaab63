//! `ctl export`: the receivers of logs, events, metrics and traces.

mod request;

use proto::convert::WireEnum;
use proto::export::Signal;
use proto::v1;
use serde_json::json;

use crate::args::{ExportAddArgs, ExportCommand, Format, SettingsListArgs};
use crate::exit::{Exit, Failure};
use crate::name::full;
use crate::output::json::List;
use crate::output::table::{Cell, Table};
use crate::session::Session;
use crate::stored;
use crate::time::rfc3339;

pub async fn run(session: &mut Session, command: &ExportCommand) -> Result<Exit, Failure> {
    match command {
        ExportCommand::Add(args) => add(session, args).await?,
        ExportCommand::List(args) => list(session, args).await?,
        ExportCommand::Remove { name } => {
            session.client().await?.call(v1::RemoveExportRequest { request: None, name: name.to_owned() }).await?;
            session.terminal.say(&format!("removed export {name}"));
        }
    }
    Ok(Exit::Done)
}

async fn add(session: &mut Session, args: &ExportAddArgs) -> Result<(), Failure> {
    let mut request = request::of(args)?;
    let expires = request.aws.as_ref().is_some_and(|aws| !aws.session_token.is_empty());
    let client = session.client().await?;
    // Somebody who only renews a token must not send more than before.
    if args.replace
        && let Some(was) = client.exports("").await?.exports.into_iter().find(|was| was.name == args.name)
    {
        request.sample_ppm.get_or_insert(was.sample_ppm);
        if args.signals.is_empty() {
            request.signals = was.signals;
        }
        if args.exclude.is_empty() {
            request.excluded = was.excluded;
        }
    }
    let export = client.call(request).await?;
    let (what, whom) = (signals_with_share(&export), stored::for_whom(&export.project));
    session.terminal.say(&format!(
        "export {} sends {what} to {}, {whom}{}",
        export.name,
        export.receiver,
        exceptions(&export)
    ));
    if args.sample_ppm.is_none() && !args.replace && signals(&export).any(|signal| signal == Signal::Traces) {
        let note = "by default, 1% of the gateway's requests are traced. This rate also applies to services \
         that create their own traces. To change it, repeat this command with --replace --sample PERCENT";
        session.terminal.notes([note.to_owned()]);
    }
    if args.multiline && !export.multiline {
        session.terminal.notes(["the server ignores --multiline; upgrade it, and add the export again".to_owned()]);
    }
    if expires {
        session.terminal.notes([
            "AWS_SESSION_TOKEN is set, so the keys are temporary; the export will fail when they expire".to_owned(),
        ]);
    }
    if let Ok(snapshot) = client.snapshot(&export.project, 0).await {
        if !export.project.is_empty() && snapshot.projects.is_empty() {
            session.terminal.notes([format!("there is no project {} yet", export.project)]);
        }
        let unknown =
            export.excluded.iter().filter(|key| snapshot.services.iter().all(|s| s.key.as_ref() != Some(key)));
        session.terminal.notes(unknown.map(|key| format!("the excluded service {} does not exist yet", full(key))));
    }
    Ok(())
}

async fn list(session: &mut Session, args: &SettingsListArgs) -> Result<(), Failure> {
    let project = args.of.project.as_deref().unwrap_or_default();
    let v1::GetExportsResponse { exports, revision } = session.client().await?.exports(project).await?;
    let list = List { kind: "ExportList", revision, items: exports.iter().map(item).collect() };
    let names = exports.iter().map(|export| &export.name);
    let text = args.output.format.render(&list, names, || {
        if exports.is_empty() {
            let (ctl, whose) = (session.ctl(), if project.is_empty() { "" } else { " specific to this project" });
            session.terminal.say(&format!("there are no exports{whose}; add one with `{ctl} export add NAME URL`"));
            return String::new();
        }
        table(&exports).render(args.output.format.width(session.terminal.width))
    });
    session.terminal.print(&text)?;
    if matches!(args.output.format, Format::Table | Format::Wide) {
        session.terminal.notes(exports.iter().flat_map(troubles));
    }
    Ok(())
}

fn item(export: &v1::ExportSummary) -> serde_json::Value {
    json!({
        "name": export.name, "receiver": export.receiver, "project": export.project, "multiline": export.multiline,
        "signals": Vec::from_iter(signals(export).map(Signal::name)), "sample_percent": sample_percent(export),
        "excluded": Vec::from_iter(export.excluded.iter().map(full)), "created_at": rfc3339(export.created_at_unix_ms),
        "problems": export.problems, "lost_records": export.lost_records, "gaps": export.gaps,
        "last_loss": export.last_loss, "last_loss_at": rfc3339(export.last_loss_at_unix_ms),
    })
}

fn table(exports: &[v1::ExportSummary]) -> Table {
    let mut table = Table::new(&["NAME", "RECEIVER", "PROJECT", "STATE", "LOST", "SIGNALS"]);
    for export in exports {
        let project = if export.project.is_empty() { "(all)" } else { &export.project };
        let state = if export.problems.is_empty() { "ok" } else { "failing" };
        let lost = match (export.lost_records, export.gaps) {
            (records, 0) => records.to_string(),
            (0, _) => "unknown".to_owned(),
            (records, _) => format!("at least {records}"),
        };
        let cells: [&str; 6] = [
            &export.name,
            &export.receiver,
            &format!("{project}{}", exceptions(export)),
            state,
            &lost,
            &signals_with_share(export),
        ];
        table.row(cells.map(Cell::from).into());
    }
    table
}

fn troubles(export: &v1::ExportSummary) -> impl Iterator<Item = String> {
    let name = &export.name;
    let loss = rfc3339(export.last_loss_at_unix_ms).map(|at| {
        format!("export {name} did not deliver some data, most recently at {at}. Cause: {}", export.last_loss)
    });
    export.problems.iter().map(move |problem| format!("export {name} is failing on {problem}")).chain(loss)
}

fn signals(export: &v1::ExportSummary) -> impl Iterator<Item = Signal> {
    export.signals.iter().filter_map(|number| Signal::from_number(*number).ok())
}

fn signals_with_share(export: &v1::ExportSummary) -> String {
    let word = |signal: Signal| match signal {
        Signal::Logs if export.multiline => "logs (multiline)".to_owned(),
        Signal::Traces => format!("traces ({}%)", sample_percent(export)),
        other => other.name().to_owned(),
    };
    Vec::from_iter(signals(export).map(word)).join(", ")
}

fn exceptions(export: &v1::ExportSummary) -> String {
    let names = Vec::from_iter(export.excluded.iter().map(full)).join(", ");
    if names.is_empty() { names } else { format!(" except {names}") }
}

fn sample_percent(export: &v1::ExportSummary) -> f64 {
    f64::from(export.sample_ppm) / 10_000.0
}
