//! `include`: imports the services, jobs, volumes, networks, configs and secrets of other files, each with its own directory
//! and variables (Compose Specification, section 14).
//!
//! Never merges: a name defined in both files is an error unless the definitions are equal. Called by `assemble`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::super::lower::keys;
use super::super::project;
use super::super::tree::{Entry, Mark, Node, Value, shorten};
use super::{Assembly, INCLUDE_MAX_DEPTH, merge, over, remote};
use crate::context::{Context, Environment, Field, Origin};
use crate::notice_kind::NoticeKind;
use crate::variables::{EnvFileUse, VariableSource, env_file_key};

/// The top-level sections that are imported.
const SECTIONS: [&str; 6] = ["services", "jobs", "volumes", "networks", "configs", "secrets"];

/// One item of `include`.
struct Included {
    at: Mark,
    /// Files, each merged over those before it.
    paths: Vec<(String, Mark)>,
    project_directory: Option<(String, Mark)>,
    env_files: Vec<(String, Mark)>,
}

/// Reads a string or a list of strings, with source positions.
fn one_or_many(cx: &mut Context<'_>, field: &Field<'_>) -> Vec<(String, Mark)> {
    match field.node.value {
        Value::List(_) => cx.text_list(field).unwrap_or_default(),
        _ => cx.filled_text(field).map(|text| (text.to_owned(), field.node.at)).into_iter().collect(),
    }
}

impl Assembly<'_, '_> {
    /// Resolves a document's `include`. `including`: the chain of including files, for cycle detection.
    pub(super) fn include(&mut self, root: &mut Node, including: &mut Vec<PathBuf>) {
        let Value::Map(top) = &mut root.value else { return };
        let Some(index) = top.iter().position(|e| e.key == "include") else { return };
        let entry = top.remove(index);
        self.cx.understood("include", entry.at);
        if entry.value.value == Value::Null {
            return;
        }
        let field = Field { path: "include".into(), at: entry.at, node: &entry.value };
        for item in self.cx.list(&field).unwrap_or_default() {
            let Some(included) = self.item(&item) else { continue };
            let Some(model) = self.model(&included, including) else { continue };
            self.take_over(root, &model, &included);
        }
    }

    fn item(&mut self, item: &Field<'_>) -> Option<Included> {
        let at = item.at;
        if let Value::Scalar(_) = item.node.value {
            let path = self.cx.filled_text(item)?.to_owned();
            return Some(Included { at, paths: vec![(path, at)], project_directory: None, env_files: Vec::new() });
        }
        let mut keys = self.cx.map_or(item, "a path or a map")?;
        let (path, directory, env) = (keys.take("path"), keys.take("project_directory"), keys.take("env_file"));
        keys.finish(self.cx, &[]);
        let Some(path) = path else {
            self.cx.problem(at, format!("`{}` has no `path`", item.path), "write `path: FILE`");
            return None;
        };
        let project_directory = match &directory {
            None => None,
            Some(field) => Some((self.cx.filled_text(field)?.to_owned(), field.node.at)),
        };
        let env_files = env.map(|field| one_or_many(self.cx, &field)).unwrap_or_default();
        Some(Included { at, paths: one_or_many(self.cx, &path), project_directory, env_files })
    }

    /// Loads, resolves and merges the files of one `include` entry.
    fn model(&mut self, included: &Included, including: &mut Vec<PathBuf>) -> Option<Node> {
        let mut paths = Vec::new();
        for (written, at) in &included.paths {
            let path = self.local(written, *at)?;
            if including.contains(&path) {
                let names = including.iter().chain([&path]).map(|p| self.shown(p).to_string());
                let message = format!("`include` has a cycle: {}", names.collect::<Vec<_>>().join(" -> "));
                self.cx.problem(*at, message, "remove one of the references to break the cycle");
                return None;
            }
            paths.push((path, *at));
        }
        if including.len() > INCLUDE_MAX_DEPTH {
            self.cx.problem(included.at, format!("`include` is nested deeper than {INCLUDE_MAX_DEPTH} levels"), "");
            return None;
        }
        let first = paths.first().map(|(path, _)| path.clone())?;
        let dir = match &included.project_directory {
            Some((written, at)) => self.local(written, *at)?,
            None => first.parent().unwrap_or(&first).to_owned(),
        };
        let env = self.environment(included, &dir)?;
        let mut whole: Option<Node> = None;
        for (path, at) in paths {
            let origin = Origin { name: self.shown(&path), dir: dir.clone(), env: env.clone() };
            let mut root = self.open(origin, &path, Some(at))?;
            including.push(path);
            self.resolve(&mut root, whole.as_ref(), including);
            including.pop();
            whole = Some(match whole {
                None => root,
                Some(before) => merge::documents(self.cx, before, root),
            });
        }
        whole
    }

    /// Variables for included files: those of `env_file` or their own `.env`, overridden by the including file's.
    fn environment(&mut self, included: &Included, dir: &Path) -> Option<Environment> {
        let outer = self.cx.env(included.at);
        if included.env_files.is_empty() {
            let path = dir.join(".env");
            return Some(self.with_dotenv(&self.shown(&path), &path, &outer));
        }
        // Later env files can use and override earlier ones. The including file's variables override them all.
        let mut found = BTreeMap::new();
        for (written, at) in &included.env_files {
            let path = self.local(written, *at)?;
            let key = env_file_key(self.cx.dir(Mark::default()), &path, written);
            self.cx.variables.env_files.insert(path.clone(), EnvFileUse { key: key.clone(), is_raw: false });
            let is_local = key == ".env" || self.cx.ignores(&path);
            // `outer` has the stored variables.
            if self.cx.sources.stored().is_some_and(|stored| is_local || !stored.replacing_env_file(&key).is_empty()) {
                match is_local {
                    true => found.extend(self.committed_dotenv(&key, &path, &outer)),
                    false => self.ignore_dotenv(&key, &path),
                }
                continue;
            }
            let more = self.dotenv(&self.shown(&path), &path, Some(*at), &outer, &found);
            for name in more.keys() {
                self.cx.variables.sources.entry(name.clone()).or_insert_with(|| VariableSource::File(written.clone()));
            }
            found.extend(more);
        }
        Some(over(&outer, found))
    }

    /// Resolves a path in `include`, rejecting remote sources.
    fn local(&mut self, written: &str, at: Mark) -> Option<PathBuf> {
        if let Some(what) = remote(written) {
            let message = format!("`{}` is {what}: only local files can be included", shorten(written));
            self.cx.problem(at, message, "download the file, and use its local path");
            return None;
        }
        match project::host_path(self.cx, at, written) {
            Ok(path) => Some(path),
            Err(why) => {
                self.cx.problem(at, why, "");
                None
            }
        }
    }

    /// Puts the sections of an included model into the including document.
    fn take_over(&mut self, root: &mut Node, model: &Node, included: &Included) {
        let Some(mut top) = self.cx.map(&Field { path: String::new(), at: model.at, node: model }) else { return };
        if let Some(name) = top.take("name") {
            let text = "`name` has no effect in an included file: the main Compose file determines the project name";
            self.cx.notice(NoticeKind::NoEffect, name.at, text);
        }
        if let Some(version) = top.take("version") {
            self.cx.notice(NoticeKind::NoEffect, version.at, "`version` is obsolete and can be removed");
        }
        if let Some(own) =
            top.take("x-wherry").filter(|own| !matches!(&own.node.value, Value::Map(keys) if keys.is_empty()))
        {
            let text = "the top-level `x-wherry` has no effect in an included file: move it to the main Compose file";
            self.cx.notice(NoticeKind::MisplacedSetting, own.at, text);
        }
        for section in SECTIONS {
            let Some(field) = top.take(section) else { continue };
            if self.cx.map(&field).is_none() {
                continue;
            }
            let Value::Map(entries) = &field.node.value else { continue };
            let Some(into) = section_of(root, section, included.at) else { continue };
            for entry in entries {
                match into.iter().find(|e| e.key == entry.key) {
                    None => into.push(entry.clone()),
                    Some(own) if self.is_the_same(own, entry) => {}
                    Some(own) => conflict(self.cx, section, own, entry, included.at),
                }
            }
        }
        top.finish(self.cx, keys::TOP);
    }

    /// Whether two definitions are equal and, as they may contain relative paths, come from the same directory.
    fn is_the_same(&self, a: &Entry, b: &Entry) -> bool {
        a.value.says_the_same_as(&b.value)
            && (a.value.value == Value::Null || self.cx.dir(a.value.at) == self.cx.dir(b.value.at))
    }
}

/// A section's entries, creating the section if absent. `None` if it is not a map, which `lower` reports.
fn section_of<'n>(root: &'n mut Node, section: &str, at: Mark) -> Option<&'n mut Vec<Entry>> {
    let Value::Map(top) = &mut root.value else { return None };
    let index = top.iter().position(|e| e.key == section).unwrap_or_else(|| {
        top.push(Entry { key: section.to_owned(), at, value: Node::new(at, Value::Map(Vec::new())) });
        top.len() - 1
    });
    let value = &mut top[index].value;
    if value.value == Value::Null {
        value.value = Value::Map(Vec::new());
    }
    match &mut value.value {
        Value::Map(entries) => Some(entries),
        _ => None,
    }
}

fn conflict(cx: &mut Context<'_>, section: &str, own: &Entry, other: &Entry, included: Mark) {
    let at = if own.at.file == included.file { own.at } else { included };
    let (here, there) = (cx.elsewhere(own.at, at), cx.elsewhere(other.at, at));
    let message = format!("`{section}.{}` has two different definitions: {here} and {there}", shorten(&own.key));
    let hint = "rename one of the definitions. If one is meant to override the other, put it in its own file, \
     and include both files together, as in `path: [base.yaml, override.yaml]`";
    cx.problem(at, message, hint);
}
