//! `ctl env list`.

use proto::{command, v1};
use serde::Serialize;

use super::next_deploy;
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
    /// `plain`, `sealed` or `lost`. One that was created after a restored backup is lost too.
    state: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    env_files: Vec<String>,
    changed: Option<String>,
    /// The present release was made before its last change.
    undeployed: bool,
    /// It may have changed after the backup from which the cluster was restored.
    unconfirmed: bool,
}

fn item((name, variable): (String, v1::StoredVariable), undeployed: &[String], unconfirmed: &[String]) -> Item {
    let (state, value) = match variable.sealed {
        false => ("plain", Some(variable.value)),
        true if variable.digest.is_empty() => ("lost", None),
        true => ("sealed", None),
    };
    let undeployed = undeployed.contains(&name);
    Item {
        unconfirmed: unconfirmed.contains(&name),
        name,
        state,
        value,
        env_files: variable.env_files,
        changed: rfc3339(variable.changed_at_unix_ms),
        undeployed,
    }
}

pub(super) async fn run(
    session: &mut Session,
    client: &Client,
    project: &str,
    format: Format,
) -> Result<Exit, Failure> {
    let answer = client.project_settings(project).await?;
    let v1::ProjectSettings {
        mut variables,
        undeployed_variables: undeployed,
        unconfirmed_variables: unconfirmed,
        unnamed_variables,
        ..
    } = answer.settings.into_iter().next().unwrap_or_default();
    for name in &unconfirmed {
        variables.entry(name.clone()).or_insert(v1::StoredVariable { sealed: true, ..Default::default() });
    }
    let items = Vec::from_iter(variables.into_iter().map(|one| item(one, &undeployed, &unconfirmed)));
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
                let value = if item.unconfirmed { format!("{value} (unconfirmed)") } else { value };
                let cells = [item.name, value, item.env_files.join(", "), item.changed.unwrap_or_default()];
                table.row(cells.map(Cell::from).into());
            }
            table.render(session.terminal.width)
        }
    };
    session.terminal.print(&text)?;
    if matches!(format, Format::Table | Format::Wide) && !undeployed.is_empty() {
        let when = next_deploy(client, project).await;
        session.terminal.notes([format!("not deployed yet: {}; that takes effect {when}", undeployed.join(", "))]);
    }
    if unnamed_variables > 0 {
        let note = format!("a restore of the cluster has lost variables whose names are unknown ({unnamed_variables})");
        session.terminal.notes([note]);
    }
    if unnamed_variables > 0 || !unconfirmed.is_empty() {
        let ctl = session.ctl();
        session.terminal.notes([format!(
            "an apply is refused until you repeat the changes that were made after the restored backup, or accept the \
             variables as they are with `{}`",
            command!("{} env confirm -p {}", ctl, project)
        )]);
    }
    Ok(Exit::Done)
}
