//! `ctl preview list`: each preview with its link, and why an open pull request has none.

use proto::duration::age;
use proto::v1;
use serde_json::{Map, Value, json};

use crate::args::{Format, SettingsListArgs};
use crate::exit::{Exit, Failure};
use crate::output::json::{List, to_json, to_yaml};
use crate::output::table::{Cell, Table, one_line};
use crate::session::Session;
use crate::time::{age_since, rfc3339};

/// The states that get no note.
const SETTLED: [&str; 3] = ["running", "sleeping", "complete"];

pub(super) async fn run(session: &mut Session, args: &SettingsListArgs) -> Result<Exit, Failure> {
    let answer = session.client().await?.previews(args.of.project.as_deref().unwrap_or_default()).await?;
    let v1::GetPreviewsResponse { policies, mut previews, revision, at_unix_ms } = answer;
    previews.sort_by_key(|preview| (preview.parent.clone(), preview.pull_request));
    let list = List { kind: "PreviewList", revision, items: previews.iter().map(item).collect() };
    let text = match args.output.format {
        Format::Json => to_json(&list),
        Format::Yaml => to_yaml(&list),
        Format::Name => previews.iter().map(|preview| format!("{}\n", preview.project)).collect(),
        _ if previews.is_empty() => {
            let ctl = session.ctl();
            session.terminal.say(&match policies.is_empty() {
                true => format!("previews are not enabled; an admin can run `{ctl} preview enable PROJECT`"),
                false => format!("there are no previews; deploy one with `{ctl} apply --preview NAME`"),
            });
            String::new()
        }
        // A link that is cut is of no use.
        format => table(&previews, at_unix_ms, format == Format::Wide).render(None),
    };
    session.terminal.print(&text)?;
    if matches!(args.output.format, Format::Table | Format::Wide) {
        let troubled = previews.iter().filter(|preview| !SETTLED.contains(&preview.state.as_str()));
        let troubles = troubled.map(|preview| format!("{}: {}; {}", preview.project, preview.cause, preview.next));
        let notices =
            policies.iter().flat_map(|it| it.notices.iter().map(move |text| format!("{}: {text}", it.project)));
        session.terminal.notes(troubles.chain(notices).map(|text| one_line(&text)));
    }
    Ok(Exit::Done)
}

/// Stable: fields may be added, but never renamed or removed.
fn item(preview: &v1::PreviewSummary) -> Value {
    let urls = Map::from_iter(preview.urls.iter().map(|one| (one.service.clone(), one.url.as_str().into())));
    json!({
        "name": preview.name, "parent": preview.parent, "project": preview.project, "state": preview.state,
        "cause": preview.cause, "next": preview.next, "url": preview.urls.first().map(|one| &one.url), "urls": urls,
        "pull_request": preview.pull_request, "created_at": rfc3339(preview.created_at_unix_ms),
        "expires_at": rfc3339(preview.expires_at_unix_ms),
    })
}

fn table(previews: &[v1::PreviewSummary], now_ms: u64, has_all_urls: bool) -> Table {
    let mut table = Table::new(&["NAME", "PARENT", "STATE", "AGE", "EXPIRES IN", "URL"]);
    for preview in previews {
        let urls = preview.urls.iter().take(if has_all_urls { usize::MAX } else { 1 });
        table.row(vec![
            preview.name.as_str().into(),
            preview.parent.as_str().into(),
            Cell::state(&preview.state),
            age_since(now_ms, preview.created_at_unix_ms).into(),
            age(preview.expires_at_unix_ms.saturating_sub(now_ms)).into(),
            Vec::from_iter(urls.map(|one| one.url.as_str())).join(" ").into(),
        ]);
    }
    table
}
