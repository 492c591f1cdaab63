//! Puts the values of sealed variables into a container, and keeps them out of what the agent reports.
//!
//! The agent stores no value. Each is in one environment variable of the container, which the label `SEALED` names, so
//! health checks and hooks get them from Docker, also after a reboot with no server in reach.

use proto::label::SEALED;
use proto::limits::BLOB_MAX_BYTES;
use proto::spec::ContainerSpec;
use proto::variable::{FILLED_MAX_BYTES, fill, sole_reference};
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fmt;
use std::fs;
use std::path::Path;

/// In the agent's directory. It has a directory with the secret files of each task.
pub const SECRETS_DIR: &str = "secrets";
/// Begins the variable that carries a value which the container would otherwise have only inside a longer text.
const CARRIER: &str = "WHERRY_SECRET_";
/// So many bytes of a value in a row are hidden, since a message may have cut or escaped it.
const FRAGMENT_BYTES: usize = 8;
/// A shorter value, such as `1` or `yes`, is in many messages by chance. Hiding it there would reveal it.
const HIDDEN_MIN_BYTES: usize = 4;

/// Values by the names of their variables.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct SealedValues(pub BTreeMap<String, String>);

impl fmt::Debug for SealedValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl SealedValues {
    /// Reads them from a container's label `SEALED` and its `NAME=value` lines.
    pub fn of_container(label: &str, environment: &[String]) -> SealedValues {
        let carriers: BTreeMap<String, String> = serde_json::from_str(label).unwrap_or_default();
        let environment = environment.iter().filter_map(|line| line.split_once('='));
        SealedValues(
            environment.filter_map(|(key, value)| Some((carriers.get(key)?.clone(), value.to_owned()))).collect(),
        )
    }

    /// Adds the content of those `mounted` host paths that are secret files of the task. A value that is only in such a
    /// file is in no variable, and nothing tells which part of the file it is.
    pub fn with_secret_files<'a>(mut self, task: &str, mounted: impl Iterator<Item = &'a str>) -> SealedValues {
        let dir = Path::new(SECRETS_DIR).join(task);
        let is_secret = |path: &&str| Path::new(path).parent().is_some_and(|own| own.ends_with(&dir));
        let is_bounded =
            |file: fs::Metadata| file.is_file() && file.len() <= (BLOB_MAX_BYTES + FILLED_MAX_BYTES) as u64;
        for path in mounted.filter(is_secret).filter(|path| fs::metadata(path).is_ok_and(is_bounded)) {
            let content = fs::read(path).unwrap_or_default();
            self.0.insert(path.to_owned(), String::from_utf8_lossy(&content).trim().to_owned());
        }
        self
    }

    /// The container as Docker gets it. It must never be saved or reported.
    pub fn filled(&self, spec: &ContainerSpec) -> Result<ContainerSpec, String> {
        let (mut filled, mut carriers) = (spec.clone(), BTreeMap::new());
        let words = filled.entrypoint.iter_mut().chain(&mut filled.command).flatten();
        fill(words.chain(filled.environment.values_mut()), &self.0)?;
        let own =
            BTreeMap::from_iter(spec.environment.iter().filter_map(|(key, text)| Some((sole_reference(text)?, key))));
        for (name, value) in &self.0 {
            let carrier = own.get(name.as_str()).map_or_else(|| format!("{CARRIER}{name}"), |key| (*key).clone());
            filled.environment.insert(carrier.clone(), value.clone());
            carriers.insert(carrier, name);
        }
        filled.labels.insert(SEALED.to_owned(), serde_json::json!(carriers).to_string());
        Ok(filled)
    }

    /// Replaces the values, and fragments of them, with `(sealed)`.
    pub fn hide_in(&self, text: &mut String) {
        if text.is_empty() || self.0.is_empty() {
            return;
        }
        let values = self.0.values().filter(|value| value.len() >= HIDDEN_MIN_BYTES);
        // Docker quotes a command that it cannot start.
        let forms =
            Vec::from_iter(values.flat_map(|value| [value.clone(), value.replace('\\', "\\\\").replace('"', "\\\"")]));
        // A secret file can be much longer than the text.
        let in_text: HashSet<&[u8]> =
            (HIDDEN_MIN_BYTES..=FRAGMENT_BYTES).flat_map(|bytes| text.as_bytes().windows(bytes)).collect();
        let fragments = forms.iter().flat_map(|form| form.as_bytes().windows(form.len().min(FRAGMENT_BYTES)));
        let fragments = BTreeSet::from_iter(fragments.filter(|fragment| in_text.contains(fragment)));
        let (mut shown, mut hidden_until, mut was_hidden) = (String::new(), 0, false);
        for (at, character) in text.char_indices() {
            let is_fragment =
                |end: &usize| text.as_bytes().get(at..*end).is_some_and(|bytes| fragments.contains(bytes));
            hidden_until =
                (at + HIDDEN_MIN_BYTES..=at + FRAGMENT_BYTES).filter(is_fragment).fold(hidden_until, usize::max);
            match at < hidden_until {
                false => shown.push(character),
                true if was_hidden => {}
                true => shown.push_str("(sealed)"),
            }
            was_hidden = at < hidden_until;
        }
        *text = shown;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map<const N: usize>(pairs: [(&str, &str); N]) -> BTreeMap<String, String> {
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
    }

    #[test]
    fn a_container_gives_its_sealed_values_back() {
        let values = SealedValues(map([("A", "first=1"), ("B", "second")]));
        let environment = map([("OWN", "{{.Sealed.A}}"), ("URL", "u:{{.Sealed.B}}@db")]);
        let spec =
            ContainerSpec { environment, command: Some(vec!["-p{{.Sealed.A}}".to_owned()]), ..Default::default() };
        let filled = values.filled(&spec).unwrap();
        let lines = Vec::from_iter(filled.environment.iter().map(|(name, value)| format!("{name}={value}")));
        assert_eq!(lines, ["OWN=first=1", "URL=u:second@db", "WHERRY_SECRET_B=second"]);
        assert_eq!(filled.command.unwrap(), ["-pfirst=1"]);
        assert_eq!(filled.labels[SEALED], r#"{"OWN":"A","WHERRY_SECRET_B":"B"}"#);
        assert_eq!(SealedValues::of_container(&filled.labels[SEALED], &lines), values);
    }

    #[test]
    fn the_secret_files_of_a_task_are_hidden_but_not_its_other_files() {
        let dir = tempfile::tempdir().unwrap();
        let files = [("secrets/t7", "pass\n"), ("secrets/t7", "url=db://correct-horse@db"), ("files/t7", "greeting")];
        let paths = Vec::from_iter(files.iter().enumerate().map(|(index, (place, content))| {
            let path = dir.path().join(place).join(index.to_string());
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, content).unwrap();
            path.display().to_string()
        }));
        let mut text = "pass, correct-horse and greeting".to_owned();
        SealedValues::default().with_secret_files("t7", paths.iter().map(String::as_str)).hide_in(&mut text);
        assert_eq!(text, "(sealed), (sealed) and greeting");
    }

    #[test]
    fn sealed_values_are_hidden_even_if_cut_or_quoted() {
        let values = SealedValues(map([("A", "correct-hörse-battery"), ("B", "a\"bc"), ("C", "1"), ("D", "")]));
        let mut text = r#"e-battery: code 1, é correct-hörse-battery, "a\"bc" correct-hö..."#.to_owned();
        values.hide_in(&mut text);
        assert_eq!(text, r#"(sealed): code 1, é (sealed), "(sealed)" (sealed)..."#);
    }
}
