//! The project's name and its directory, found as Compose finds them.
//!
//! Never reads a file. Called by `load`.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf, is_separator};

use proto_model::id::ProjectName;

use super::LoadOptions;
use super::interpolate::expand;
use super::tree::{Fault, Mark, Node, Value};
use crate::context::Context;

/// Sets the project name, and exposes it to interpolation.
pub const VARIABLE: &str = "COMPOSE_PROJECT_NAME";
/// What to do about a project without a name.
pub const HINT: &str = "write `name: NAME` at the top of the file, or use `-p NAME`";
const RULE: &str = "use a name such as `my-shop`, with at most 63 characters";

/// The project name: from `-p`, else the environment, else the last `name:`, else the sanitized directory name.
pub fn name(
    options: &LoadOptions,
    roots: &[Node],
    env: &BTreeMap<String, String>,
    cx: &mut Context<'_>,
) -> Option<ProjectName> {
    if let Some(name) = &options.project_name {
        return parsed(cx, Mark::default(), name, "-p ");
    }
    // They were looked up by this name, which may come from the `.env` that is now ignored.
    if let Some(stored) = cx.sources.stored() {
        return Some(stored.project.clone());
    }
    if let Some(name) = env.get(VARIABLE).filter(|n| !n.is_empty()) {
        return parsed(cx, Mark::default(), name, "COMPOSE_PROJECT_NAME=");
    }
    let written = roots.iter().rev().find_map(|root| root.get("name").filter(|e| e.value.value != Value::Null));
    if let Some(entry) = written {
        let Value::Scalar(scalar) = &entry.value.value else {
            cx.problem(entry.value.at, format!("`name` must be a string, found {}", entry.value.describe()), HINT);
            return None;
        };
        let expanded = expand(&scalar.text, &|name| env.get(name).cloned());
        // An interpolation error is reported later, by the main pass.
        return parsed(cx, entry.value.at, &expanded.ok()?.text, "name: ");
    }
    from_directory(cx)
}

fn parsed(cx: &mut Context<'_>, at: Mark, name: &str, origin: &str) -> Option<ProjectName> {
    match name.parse() {
        Ok(name) => Some(name),
        Err(e) => {
            let origin = if at == Mark::default() { format!("{origin}{name}: ") } else { String::new() };
            cx.fault(Fault::new(at, format!("{origin}{e}"), RULE));
            None
        }
    }
}

fn from_directory(cx: &mut Context<'_>) -> Option<ProjectName> {
    let directory = cx.dir(Mark::default()).file_name().map(|n| n.to_string_lossy().to_lowercase()).unwrap_or_default();
    let fitting: String =
        directory.chars().filter(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || matches!(c, '-' | '_')).collect();
    let fitting = fitting.trim_start_matches(['-', '_']);
    if fitting.is_empty() {
        let message =
            format!("cannot derive a project name from the directory `{}`", cx.dir(Mark::default()).display());
        cx.fault(Fault::new(Mark::default(), message, HINT));
        return None;
    }
    match fitting.parse() {
        Ok(name) => Some(name),
        Err(e) => {
            cx.fault(Fault::new(
                Mark::default(),
                format!("the directory name cannot be used as the project name: {e}"),
                HINT,
            ));
            None
        }
    }
}

/// Joins `path` to `dir` and resolves `.` and `..` lexically.
pub fn absolute(dir: &Path, path: &Path) -> PathBuf {
    let mut whole = PathBuf::new();
    for part in dir.join(path).components() {
        match part {
            Component::CurDir => {}
            Component::ParentDir => {
                whole.pop();
            }
            other => whole.push(other),
        }
    }
    whole
}

/// Resolves a host path written at `at`. Expands `~`; a relative path is based on the project directory, or on the
/// file's own if it is included or extended.
pub fn host_path(cx: &Context<'_>, at: Mark, text: &str) -> Result<PathBuf, String> {
    let in_home = text.strip_prefix('~').filter(|rest| rest.is_empty() || rest.starts_with(is_separator));
    match (in_home, cx.home.clone().or_else(|| cx.env(at).get("HOME").cloned())) {
        (Some(rest), Some(home)) => Ok(absolute(Path::new(&home), Path::new(rest.trim_start_matches(is_separator)))),
        (Some(_), None) if cx.sources.of_source().is_some() => {
            Err("`~` cannot be expanded, because a Git source has no home directory".into())
        }
        (Some(_), None) => Err("`~` cannot be expanded, because the environment variable HOME is not set".into()),
        (None, _) if text.starts_with('~') => Err("`~` can refer only to your own home directory, as in `~/`".into()),
        (None, _) => Ok(absolute(cx.dir(at), Path::new(text))),
    }
}
