//! What `ctl registry`, `ctl secret` and `ctl permission` share: which project is meant, input, and their lists.

use std::io::Read;
use std::path::Path;

use proto::v1;
use serde::Serialize;
use zeroize::Zeroizing;

use crate::args::{Format, InProject, SettingsListArgs};
use crate::exit::{Exit, Failure, cannot};
use crate::manifest_loader;
use crate::output::json::{List, to_json, to_yaml};
use crate::output::table::{Cell, Table};
use crate::session::Session;

/// One line of a list. Stable: fields may be added, but never renamed or removed.
#[derive(Debug, Default, Serialize)]
pub struct Item {
    pub name: String,
    /// Absent if it is for all projects.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub project: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub username: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub created: Option<String>,
}

/// `named`, or else that of the Compose file in the working directory.
pub fn project(session: &Session, named: Option<&String>) -> Result<String, Failure> {
    let here = || manifest_loader::scope(session, &InProject::default()).here;
    let none = || {
        Failure::usage("no Compose file in this directory defines a project")
            .hint("specify a project with `-p PROJECT`")
    };
    named.filter(|name| !name.is_empty()).cloned().or_else(here).ok_or_else(none)
}

pub fn for_whom(project: &str) -> String {
    if project.is_empty() { "for all projects".to_owned() } else { format!("for project {project}") }
}

/// Reads at most `max` bytes. `what` names the input in errors.
pub fn read(input: impl Read, max: usize, what: &str) -> Result<Zeroizing<Vec<u8>>, Failure> {
    let mut bytes = Zeroizing::new(Vec::new());
    input
        .take(max as u64 + 1)
        .read_to_end(&mut bytes)
        .map_err(|e| Failure::refused(format!("cannot read {what}: {e}")))?;
    match bytes.len() {
        0 => Err(Failure::refused(format!("{what} is empty; nothing was stored"))),
        length if length > max => {
            Err(Failure::refused(format!("{what} has more than {max} bytes; nothing was stored")))
        }
        _ => Ok(bytes),
    }
}

/// Reads the file at `path`, which is relative to `dir`, or standard input if `path` is `-`.
pub fn read_file(dir: &Path, path: &Path, max: usize) -> Result<Zeroizing<Vec<u8>>, Failure> {
    if path.as_os_str() == "-" {
        return read(std::io::stdin().lock(), max, "standard input");
    }
    read(std::fs::File::open(dir.join(path)).map_err(cannot("read", path))?, max, &path.to_string_lossy())
}

pub fn without_line_end(bytes: &[u8]) -> &[u8] {
    bytes.strip_suffix(b"\r\n").or(bytes.strip_suffix(b"\n")).unwrap_or(bytes)
}

/// A password loses the newline that `echo` or an editor has added. A key of several lines needs its last one.
pub fn as_value(bytes: &[u8]) -> &[u8] {
    let line = without_line_end(bytes);
    if line.trim_ascii_end().contains(&b'\n') { bytes } else { line }
}

/// Prints what `items` finds in the settings of each project. The third heading is for the user name or the time.
pub async fn list(
    session: &mut Session,
    args: &SettingsListArgs,
    (kind, headings): (&'static str, &[&'static str]),
    items: fn(v1::ProjectSettings) -> Vec<Item>,
) -> Result<Exit, Failure> {
    let answer = session.client().await?.project_settings(args.of.project.as_deref().unwrap_or_default()).await?;
    let of_project = |settings: v1::ProjectSettings| {
        let project = settings.project.clone();
        items(settings).into_iter().map(move |item| Item { project: project.clone(), ..item })
    };
    let list =
        List { kind, revision: answer.revision, items: answer.settings.into_iter().flat_map(of_project).collect() };
    let text = match args.output.format {
        Format::Json => to_json(&list),
        Format::Yaml => to_yaml(&list),
        Format::Name => list.items.iter().map(|item: &Item| format!("{}\n", item.name)).collect(),
        Format::Table | Format::Wide if list.items.is_empty() => {
            session.terminal.say("no entries found");
            String::new()
        }
        Format::Table | Format::Wide => {
            let mut table = Table::new(headings);
            for item in &list.items {
                let project = if item.project.is_empty() { "(all)" } else { &item.project };
                let third = item.username.as_deref().or(item.created.as_deref());
                table.row([item.name.as_str(), project].into_iter().chain(third).map(Cell::from).collect());
            }
            table.render(session.terminal.width)
        }
    };
    session.terminal.print(&text)?;
    Ok(Exit::Done)
}
