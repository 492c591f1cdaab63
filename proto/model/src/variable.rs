//! The variables that the cluster stores for a project, and the references to sealed ones in a spec.
//!
//! A reference such as `{{.Sealed.DB_PASSWORD}}` means something only in a container whose `sealed` lists that name.
//! ctl writes references without knowing the values, and the agent fills them.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::id::BlobDigest;
use crate::revision::Wall;
use crate::spec::{ContainerSpec, HealthCheck, HealthSpec, Probe};

/// How many variables a project may store.
pub const VARIABLES_MAX: usize = 500;
/// The size of one value: enough for a chain of certificates.
pub const VALUE_MAX_BYTES: usize = 32 << 10;
/// The size of all variables of a project. It lets one log entry change them all.
pub const VARIABLES_MAX_BYTES: usize = 256 << 10;
/// The size of a name, and of the path of an `env_file`.
pub const NAME_MAX_BYTES: usize = 255;
/// What filling may add to one container, command or file, since a short reference can be repeated.
pub const FILLED_MAX_BYTES: usize = 1 << 20;

/// They choose the project and its files, so ctl needs them before it can ask for the stored variables.
pub const SELECTORS: [&str; 4] =
    ["COMPOSE_PROJECT_NAME", "COMPOSE_FILE", "COMPOSE_PATH_SEPARATOR", "COMPOSE_ENV_FILES"];

const OPENING: &str = "{{.Sealed.";
const CLOSING: &str = "}}";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoredVariable {
    pub value: StoredValue,
    /// The `env_file`s that it stands in for, by their paths from the project's directory.
    pub env_files: BTreeSet<String>,
    pub changed_at: Wall,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum StoredValue {
    Plain(String),
    /// A blob, with what ctl must know to evaluate `${NAME:-default}` and to split a command.
    Sealed {
        digest: BlobDigest,
        is_empty: bool,
        has_spaces: bool,
    },
    /// It was sealed, and the cluster was restored without its sealing key.
    Lost,
}

impl StoredValue {
    pub fn sealed(digest: BlobDigest, text: &str) -> StoredValue {
        StoredValue::Sealed { digest, is_empty: text.is_empty(), has_spaces: text.contains(char::is_whitespace) }
    }

    pub fn plain(&self) -> Option<&str> {
        if let StoredValue::Plain(text) = self { Some(text) } else { None }
    }

    pub fn digest(&self) -> Option<&BlobDigest> {
        if let StoredValue::Sealed { digest, .. } = self { Some(digest) } else { None }
    }
}

/// The characters of a name in an env file.
pub fn is_name_character(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '.' | '-' | '[' | ']')
}

pub fn is_name(text: &str) -> bool {
    (1..=NAME_MAX_BYTES).contains(&text.len()) && text.chars().all(is_name_character)
}

pub fn reference(name: &str) -> String {
    [OPENING, name, CLOSING].concat()
}

fn places(text: &str) -> impl Iterator<Item = (Range<usize>, &str)> {
    text.match_indices(OPENING).filter_map(move |(start, _)| {
        let rest = &text[start + OPENING.len()..];
        let (name, rest) = rest.split_at(rest.find(|c| !is_name_character(c))?);
        Some((start..text.len() - rest.strip_prefix(CLOSING)?.len(), name))
    })
}

/// The names that a text refers to.
pub fn references(text: &str) -> impl Iterator<Item = &str> {
    places(text).map(|(_, name)| name)
}

/// The name, if the text is one reference and nothing else.
pub fn sole_reference(text: &str) -> Option<&str> {
    places(text).next().filter(|(place, _)| place.len() == text.len()).map(|(_, name)| name)
}

/// The names that a container's process, hooks and health check refer to.
pub fn referenced_by<'a>(container: &'a ContainerSpec, health: &'a HealthSpec) -> BTreeSet<&'a str> {
    let mut texts = Vec::from_iter(container.environment.values());
    texts.extend(container.entrypoint.iter().chain(&container.command).flatten());
    for hook in container.hooks.post_start.iter().chain(&container.hooks.pre_stop) {
        texts.extend(hook.command.iter().chain(hook.environment.values()));
    }
    if let HealthSpec::Check(HealthCheck { probe: Probe::Exec { argv }, .. }) = health {
        texts.extend(argv);
    }
    texts.into_iter().flat_map(|text| references(text)).collect()
}

/// Replaces the references to `values`. Other references stay, and so do those inside a value.
pub fn fill<'a>(
    texts: impl IntoIterator<Item = &'a mut String>,
    values: &BTreeMap<String, String>,
) -> Result<(), String> {
    let mut added = 0;
    for text in texts {
        let (mut filled, mut copied) = (String::new(), 0);
        for (place, value) in places(text).filter_map(|(place, name)| Some((place, values.get(name)?))) {
            added += value.len();
            if added > FILLED_MAX_BYTES {
                return Err(format!(
                    "the sealed values add up to more than {FILLED_MAX_BYTES} bytes; use fewer of them"
                ));
            }
            filled.extend([&text[copied..place.start], value.as_str()]);
            copied = place.end;
        }
        *text = filled + &text[copied..];
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_references_to_known_names_are_filled() {
        let values = BTreeMap::from([("A".to_owned(), "é{{.Sealed.B}}".to_owned()), ("B".to_owned(), "b".to_owned())]);
        let mut text = "{{{.Sealed.A}}:{{.Sealed.B}}{{.Sealed.C}} {{.Sealed.B} {{.Sealed.B".to_owned();
        fill([&mut text], &values).unwrap();
        assert_eq!(text, "{é{{.Sealed.B}}:b{{.Sealed.C}} {{.Sealed.B} {{.Sealed.B");
        assert_eq!(["{{.Sealed.A}}", "{{.Sealed.A}} "].map(sole_reference), [Some("A"), None]);
    }

    #[test]
    fn repeated_references_are_bounded() {
        let values = BTreeMap::from([("A".to_owned(), "x".repeat(VALUE_MAX_BYTES))]);
        let fits = |more| fill(&mut vec![reference("A"); FILLED_MAX_BYTES / VALUE_MAX_BYTES + more], &values).is_ok();
        assert_eq!([fits(0), fits(1)], [true, false]);
    }
}
