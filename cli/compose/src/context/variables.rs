//! Records which variables a manifest uses, and refuses sealed ones where a node would not fill them.

use std::path::Path;

use proto_model::command;
use proto_model::preview::parent_of_group;
use proto_model::variable::{SELECTORS, StoredValue, fill, reference, references};
use zeroize::Zeroizing;

use super::Context;
use crate::ReadError;
use crate::notice_kind::NoticeKind;
use crate::tree::{Mark, Node, Value};
use crate::variables::{Stored, VariableSource, VariableUse};
use crate::words::split_command;

/// What a place in a Compose file does with a text that may be sealed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Whole,
    SplitIntoWords,
    /// `NAME=value`.
    Pair,
}

/// The segment of a path for any item of a list.
const ITEM: &str = "[]";

/// `None` where no secret can go.
fn place(path: &[&str]) -> Option<Place> {
    let of_process = match path {
        ["name"] | ["configs", _, "content"] => return Some(Place::Whole),
        ["services" | "jobs", _, "post_start" | "pre_stop" | "pre_start", ITEM, rest @ ..] => rest,
        ["services" | "jobs", _, rest @ ..] => rest,
        _ => return None,
    };
    match of_process {
        ["command" | "entrypoint"] => Some(Place::SplitIntoWords),
        ["environment", ITEM] => Some(Place::Pair),
        ["command" | "entrypoint" | "environment", _] | ["healthcheck", "test", ..] => Some(Place::Whole),
        // The extensions of other tools go nowhere.
        [key, ..] if key.starts_with("x-") && *key != "x-wherry" => Some(Place::Whole),
        _ => None,
    }
}

impl Context<'_> {
    pub fn note_use(&self, name: &str) {
        self.used.borrow_mut().insert(name.to_owned());
    }

    /// Where a missing variable must be stored. `None` if the shell or a `.env` can have it.
    pub fn store(&self) -> Option<&Stored> {
        self.sources.stored().or(self.sources.of_source())
    }

    /// Whether a Git source is to deploy without this file, which its commit lacks.
    pub fn does_without(&self, path: &Path) -> bool {
        let checkout = self.sources.of_source().and_then(|stored| stored.checkout.as_ref());
        checkout.is_some_and(|checkout| checkout.ignored.iter().any(|ignored| ignored == path))
            && self.sources.read(path, 0) == Err(ReadError::NotFound)
    }

    /// Fills a build's secret with the local values of sealed variables. The others stay references, which a Git source
    /// fills from the cluster, and which ctl otherwise refuses to build with.
    pub fn fill_build_secret(&self, content: &mut Zeroizing<Vec<u8>>) {
        let Ok(mut text) = String::from_utf8(content.to_vec()).map(Zeroizing::new) else { return };
        let local = self.variables.overrides.iter().map(|(name, value)| (name.clone(), value.to_string())).collect();
        if fill([&mut *text], &local).is_ok() {
            *content = Zeroizing::new(text.as_bytes().to_vec());
        }
    }

    /// Checks every value of a document.
    pub fn check_sealed(&mut self, root: &Node) {
        if !self.variables.sealed.is_empty() {
            self.check_sealed_in_tree(root, &mut Vec::new());
        }
    }

    fn check_sealed_in_tree<'n>(&mut self, node: &'n Node, path: &mut Vec<&'n str>) {
        let children: Vec<(&str, &Node)> = match &node.value {
            Value::Null => return,
            Value::Scalar(scalar) => return self.check_sealed_in_text(node.at, &scalar.text, path),
            Value::List(items) => items.iter().map(|item| (ITEM, item)).collect(),
            Value::Map(entries) => entries.iter().map(|entry| (entry.key.as_str(), &entry.value)).collect(),
        };
        for (key, child) in children {
            path.push(key);
            self.check_sealed_in_tree(child, path);
            path.pop();
        }
    }

    fn check_sealed_in_text(&mut self, at: Mark, text: &str, path: &[&str]) {
        let shown = Vec::from_iter(path.iter().copied().filter(|key| *key != ITEM)).join(".");
        match place(path) {
            None => self.refuse_sealed(at, text, &shown),
            Some(Place::Whole) => {}
            Some(Place::Pair) => self.refuse_sealed(at, text.split('=').next().unwrap_or_default(), &shown),
            Some(Place::SplitIntoWords) => {
                let count = |text: &str| split_command(text).map(|split| split.words.len());
                for name in references(text) {
                    let has_spaces =
                        matches!(self.variables.sealed.get(name), Some(StoredValue::Sealed { has_spaces: true, .. }));
                    if has_spaces && count(text) != count(&text.replace(&reference(name), "a b")) {
                        self.misplaced(
                            at,
                            name,
                            &shown,
                            "would split its value at the spaces",
                            "put quotes around it, or ",
                        );
                    }
                }
            }
        }
    }

    /// Reports the sealed variables in a text that ctl or the servers must be able to read.
    pub fn refuse_sealed(&mut self, at: Mark, text: &str, place: &str) {
        let names = Vec::from_iter(references(text).filter(|name| self.variables.sealed.contains_key(*name)));
        let is_command =
            [".backup.before", ".backup.after", ".backup.test.check"].iter().any(|key| place.contains(key));
        let otherwise = match is_command {
            true => "pass it in the service's `environment`, and write `$$NAME` here for the container's shell; or ",
            false => "",
        };
        for name in &names {
            self.misplaced(at, name, place, "cannot hold a secret", otherwise);
        }
        if !names.is_empty() {
            self.silence(at);
        }
    }

    fn misplaced(&mut self, at: Mark, name: &str, place: &str, why: &str, otherwise: &str) {
        let Some(stored) = self.sources.stored() else { return };
        let plain = command!("{} env set --plain {}=VALUE -p {}", stored.ctl, name, stored.project);
        let hint = format!("{otherwise}if the value is not secret, make it plain with `{plain}`");
        self.problem(at, format!("the variable `{name}` is sealed, and {place} {why}"), &hint);
        self.variables.misplaced.entry(name.to_owned()).or_insert_with(|| place.to_owned());
    }

    /// Ends the record, with a note for each override and an error for each lost value that the manifest uses.
    pub fn take_variables(&mut self) -> VariableUse {
        let (mut found, mut used) = (std::mem::take(&mut self.variables), self.used.take());
        used.retain(|name| !SELECTORS.contains(&name.as_str()));
        found.matters = !used.is_empty() || !found.env_files.is_empty();
        found.used.clone_from(&used);
        let Some(stored) = self.sources.stored() else { return VariableUse { sources: Default::default(), ..found } };
        found.unused = stored.variables.keys().filter(|name| !used.contains(*name)).cloned().collect();
        found.overrides.retain(|name, _| used.contains(name));
        found.sources.retain(|name, _| used.contains(name));
        for name in used {
            let source = found.sources.entry(name.clone()).or_insert(VariableSource::Unset);
            let Some(variable) = stored.variables.get(&name) else { continue };
            if variable.value == StoredValue::Lost {
                let message =
                    format!("the value of `{name}` was lost when the cluster was restored without its sealing key");
                self.problem(Mark::default(), message, &stored.hint_to_set(&name));
            } else if found.overrides.get(&name).is_some_and(|text| text.is_empty())
                && matches!(variable.value, StoredValue::Sealed { is_empty: false, .. })
            {
                // A pipeline exports a secret that has been deleted as an empty variable.
                let message = format!("`{name}` {source} is empty, and would override the sealed value");
                self.problem(Mark::default(), message, "unset the local variable to use the stored value");
            } else if *source != VariableSource::Stored {
                let text = format!("`{name}` {source} overrides the stored value");
                self.notice(NoticeKind::StoredVariableOverridden, Mark::default(), text);
            }
        }
        found.only_in_dotenv.retain(|name, _| found.sources.get(name) == Some(&VariableSource::Unset));
        for name in found.only_in_dotenv.keys() {
            let hint = stored.hint_to_set(name);
            let text = format!("`{name}` is unset, as only an ignored env file has it; to keep it, {hint}");
            self.notice(NoticeKind::OnlyInIgnoredEnvFile, Mark::default(), text);
        }
        found
    }

    /// Whether the user has been told that this env file is ignored.
    pub fn ignores(&self, path: &Path) -> bool {
        self.ignored.contains(path)
    }

    /// Stored variables cannot replace an env file that a container gets as a file.
    pub fn note_mounted_env_file(&mut self, at: Mark, path: &Path) {
        if self.ignores(path) {
            let text = "containers still get your local copy of this env file, not the stored variables; use \
                        `env_file`, or a config whose `content` has the variables";
            self.notice(NoticeKind::IgnoredEnvFileMounted, at, text);
        }
    }

    /// The committed content of a `.env`, if that counts. Says so if the local file differs.
    pub fn committed_env_file(&mut self, name: &str, path: &Path) -> Option<Vec<u8>> {
        let committed = self.sources.committed(path)?;
        let local = self.sources.read(path, proto_model::limits::MANIFEST_MAX_BYTES);
        if local.is_ok_and(|local| local != committed) && self.ignored.insert(path.to_owned()) {
            let text = "only the committed content of this file counts, because the project has stored variables";
            self.notice_in(NoticeKind::EnvFileIgnored, name, Mark::default(), text.to_owned());
        }
        Some(committed)
    }

    /// Says that a local env file is not read, if it exists.
    pub fn ignore_env_file(&mut self, name: &str, path: &Path) {
        if self.sources.read(path, proto_model::limits::MANIFEST_MAX_BYTES).is_ok()
            && self.ignored.insert(path.to_owned())
        {
            let is_preview = self.sources.stored().is_some_and(|stored| parent_of_group(&stored.project).is_some());
            let why = match is_preview {
                true => "previews use only stored variables",
                false => "the project has stored variables; see `ctl env list`",
            };
            self.notice_in(
                NoticeKind::EnvFileIgnored,
                name,
                Mark::default(),
                format!("this file is ignored, because {why}"),
            );
        }
    }
}
