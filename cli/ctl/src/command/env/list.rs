//! `ctl env list`.

use proto::v1;
use serde::Serialize;

use crate::args::Format;
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::output::json::{List, to_json, to_yaml};
use crate::output::table::{Cell, Table, one_line};
use crate::session::Session;
use crate::time::rfc3339;

/// Stable: fields may be added, but never renamed or removed.
#[derive(Debug, Serialize)]
struct Item {
    name: String,
    /// `plain`, `sealed` or `lost`.
    state: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    env_files: Vec<String>,
    changed: Option<String>,
}

fn item((name, variable): (String, v1::StoredVariable)) -> Item {
    let (state, value) = match variable.sealed {
        false => ("plain", Some(variable.value)),
        true if variable.digest.is_empty() => ("lost", None),
        true => ("sealed", None),
    };
    Item { name, state, value, env_files: variable.env_files, changed: rfc3339(variable.changed_at_unix_ms) }
}

pub(super) async fn run(
    session: &mut Session,
    client: &Client,
    project: &str,
    format: Format,
) -> Result<Exit, Failure> {
    let answer = client.project_settings(project).await?;
    let items = Vec::from_iter(answer.settings.into_iter().flat_map(|settings| settings.variables).map(item));
    let list = List { kind: "VariableList", revision: answer.revision, items };
    let text = match format {
        Format::Json => to_json(&list),
        Format::Yaml => to_yaml(&list),
        Format::Name => list.items.iter().map(|item| format!("{}\n", item.name)).collect(),
        Format::Table | Format::Wide if list.items.is_empty() => {
            // An older server has no previews.
            let previews = client.previews(project).await.map(|answer| answer.previews).unwrap_or_default();
            let parent = previews.iter().find(|one| one.project == project).and_then(|one| one.parent.parse().ok());
            session.terminal.say(&match parent.and_then(|parent| proto::preview::group_of(&parent).ok()) {
                Some(group) => format!("{project} is a preview, and has the variables of {group}"),
                None => format!("project {project} has no stored variables"),
            });
            String::new()
        }
        Format::Table | Format::Wide => {
            let mut table = Table::new(&["NAME", "VALUE", "ENV_FILE", "CHANGED"]);
            for item in list.items {
                let value = item.value.map_or_else(|| format!("({})", item.state), |text| one_line(&text));
                let cells = [item.name, value, item.env_files.join(", "), item.changed.unwrap_or_default()];
                table.row(cells.map(Cell::from).into());
            }
            table.render(session.terminal.width)
        }
    };
    session.terminal.print(&text)?;
    Ok(Exit::Done)
}
