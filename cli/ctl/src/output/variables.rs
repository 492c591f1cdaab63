//! The part of `ctl plan` that says where each variable's value comes from. It shows no value.

use compose::{VariableSource, VariableUse};
use serde::Serialize;

/// Stable: fields may be added, but never renamed or removed.
#[derive(Debug, Serialize)]
pub struct Entry<'a> {
    name: &'a str,
    /// `stored`, `shell`, `file` or `unset`.
    source: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    file: Option<&'a str>,
    sealed: bool,
    used: bool,
    #[serde(skip)]
    words: String,
}

/// Empty for a project that stores no variables.
pub fn of(variables: &VariableUse) -> Vec<Entry<'_>> {
    let unused = variables.unused.iter().map(|name| (name, &VariableSource::Stored));
    let mut entries = Vec::new();
    for (name, origin) in variables.sources.iter().chain(unused) {
        let (source, file) = match origin {
            VariableSource::Stored => ("stored", None),
            VariableSource::Shell => ("shell", None),
            VariableSource::File(file) => ("file", Some(file.as_str())),
            VariableSource::Unset => ("unset", None),
        };
        let (sealed, used) = (variables.sealed.contains_key(name), !variables.unused.contains(name));
        let kind = match origin {
            VariableSource::Unset => "",
            _ if !used => ", not used",
            _ if sealed => ", sealed",
            _ => ", plain",
        };
        entries.push(Entry { name, source, file, sealed, used, words: format!("{origin}{kind}") });
    }
    entries
}

pub fn text(entries: &[Entry<'_>]) -> String {
    entries.iter().map(|entry| format!("variable {}: {}\n", entry.name, entry.words)).collect()
}
