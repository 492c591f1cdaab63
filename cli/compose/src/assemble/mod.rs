//! Combines a manifest's files into one tree, in which each value keeps its source position.
//!
//! In order: read the files, find the project name, interpolate, resolve `include` and `extends`, merge, apply
//! profiles. Interprets no other service keys. Called by `load` and `check`.

mod dockerfile;
mod extends;
mod include;
pub(super) mod merge;
pub mod profiles;
mod stored;
pub mod unapplied;
mod unset;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use proto_model::id::ProjectName;
use proto_model::limits::MANIFEST_MAX_BYTES;

use super::interpolate::{Findings, Substitution};
use super::parse::{Weight, parse};
use super::source::Source;
use super::tree::{Fault, Mark, Node, Value};
use super::{Input, LoadOptions, ReadError, dotenv, encoding, files, project, typography};
use crate::context::{Context, Environment, Origin};
use crate::notice_kind::NoticeKind;
use crate::variables::VariableSource;

/// Files that one manifest may be made of.
const FILES_MAX: usize = 100;
/// Total size limit for all files of a manifest.
const FILES_MAX_BYTES: usize = 4 * MANIFEST_MAX_BYTES;
/// How deep files may include files.
const INCLUDE_MAX_DEPTH: usize = 16;
/// How many services may extend each other in a row.
const EXTENDS_MAX_DEPTH: usize = 16;
/// Limit on YAML nodes copied by `extends`, against exponential expansion. Far above any real manifest.
const EXTENDS_MAX_NODES: usize = 200_000;
/// Bytes of text that `extends` may copy.
const EXTENDS_MAX_BYTES: usize = 8 << 20;

/// A manifest after all its files are merged.
pub struct Assembled {
    pub root: Node,
    pub name: Option<ProjectName>,
    /// Whether the project name was given explicitly instead of derived from the directory.
    pub is_named: bool,
    pub profiles: BTreeSet<String>,
}

/// Reads and merges a manifest. `None` if it is unreadable; the errors are in `cx`.
pub fn assemble(options: &LoadOptions, cx: &mut Context<'_>) -> Option<Assembled> {
    let mut assembly = Assembly::new(options, cx);
    let (paths, roots) = assembly.main_files(options)?;
    let mut env = assembly.cx.env(Mark::default()).as_ref().clone();
    let name = project::name(options, &roots, &env, assembly.cx);
    let is_named = options.project_name.is_some()
        || env.get(project::VARIABLE).is_some_and(|name| !name.is_empty())
        || roots.iter().any(|root| root.get("name").is_some());
    if let Some(name) = &name {
        env.insert(project::VARIABLE.into(), name.to_string());
    }
    assembly.cx.set_env(&Arc::new(env));
    let mut whole: Option<Node> = None;
    for mut root in roots {
        assembly.resolve(&mut root, whole.as_ref(), &mut paths.clone());
        whole = Some(match whole {
            None => root,
            Some(before) => merge::documents(assembly.cx, before, root),
        });
    }
    let mut root = whole?;
    merge::settle(assembly.cx, &mut root);
    // Again, for what `extends` has taken from other files.
    assembly.cx.check_sealed(&root);
    let before = assembly.unset.values_in(&root);
    let profiles = profiles::apply(assembly.cx, &options.profiles, &mut root);
    assembly.unset.report(assembly.cx, &before, &root);
    unapplied::excuse_inputs(assembly.cx, &options.profiles, &root);
    Some(Assembled { root, name, is_named, profiles })
}

/// Determines only the project name, even of an invalid manifest.
pub fn name(options: &LoadOptions, cx: &mut Context<'_>) -> Option<ProjectName> {
    let mut assembly = Assembly::new(options, cx);
    let (_, roots) = assembly.main_files(options)?;
    let env = assembly.cx.env(Mark::default());
    project::name(options, &roots, &env, assembly.cx)
}

/// A manifest being put together.
struct Assembly<'c, 's> {
    cx: &'c mut Context<'s>,
    working_dir: PathBuf,
    read_bytes: usize,
    substituted_bytes: usize,
    /// Source text of the files that contain a `$`, by file index, to locate interpolation errors.
    texts: BTreeMap<u16, Source>,
    unset: unset::UnsetVariables,
    /// The total size copied by `extends` so far.
    copied: Weight,
    /// `extends` cycles already reported, by the position of their first member.
    circled: BTreeSet<Mark>,
    /// Cache of files loaded for `extends`, by path and environment. `None`: unreadable, already reported.
    extended: BTreeMap<(PathBuf, usize), Option<Rc<Node>>>,
}

impl<'c, 's> Assembly<'c, 's> {
    fn new(options: &LoadOptions, cx: &'c mut Context<'s>) -> Self {
        Assembly {
            cx,
            working_dir: options.working_dir.clone(),
            read_bytes: 0,
            substituted_bytes: 0,
            texts: BTreeMap::new(),
            unset: Default::default(),
            copied: Weight::default(),
            circled: BTreeSet::new(),
            extended: BTreeMap::new(),
        }
    }

    /// Reads the top-level manifest files. Paths in all of them are relative to the first file's directory.
    fn main_files(&mut self, options: &LoadOptions) -> Option<(Vec<PathBuf>, Vec<Node>)> {
        let (dir, dotenv) = match options.inputs.first()? {
            Input::Text { .. } | Input::Dockerfile => (options.working_dir.clone(), PathBuf::from(".env")),
            Input::File(file) => {
                let absolute = project::absolute(&options.working_dir, file);
                let dir = absolute.parent().unwrap_or(&options.working_dir).to_owned();
                (dir, file.with_file_name(".env"))
            }
        };
        let env = self.variables(options, &dir, &dotenv)?;
        let (mut paths, mut roots, mut whole) = (Vec::new(), Vec::new(), true);
        for input in &options.inputs {
            let root = match input {
                Input::Text { name, bytes } => {
                    let file = self.cx.add(Origin { name: name.as_str().into(), dir: dir.clone(), env: env.clone() });
                    self.parsed(bytes, file)
                }
                Input::Dockerfile => {
                    let file =
                        self.cx.add(Origin { name: dockerfile::NAME.into(), dir: dir.clone(), env: env.clone() });
                    self.parsed(dockerfile::compose_file(self.cx.sources, &dir).as_bytes(), file)
                }
                Input::File(path) => {
                    let origin = Origin { name: path.to_string_lossy().into(), dir: dir.clone(), env: env.clone() };
                    let absolute = project::absolute(&options.working_dir, path);
                    paths.push(absolute.clone());
                    self.open(origin, &absolute, None)
                }
            };
            match root {
                Some(root) => roots.push(root),
                None => whole = false,
            }
        }
        whole.then_some((paths, roots))
    }

    /// The variables for interpolation. By precedence: the process environment, then the `--env-file` files or, without
    /// any, `.env` in the working directory and then `.env` next to the manifest. Stored variables replace a
    /// `.env`, unless it is committed: then it counts below them.
    fn variables(&mut self, options: &LoadOptions, dir: &Path, dotenv: &Path) -> Option<Environment> {
        self.cx.home = options.env.get("HOME").cloned();
        let Some(stored) = self.cx.sources.stored() else {
            let shell = Arc::new(options.env.clone());
            return Some(over(&shell, self.of_files(options, dir, dotenv, &shell, BTreeMap::new())?));
        };
        let shell = stored::of_shell(stored, &options.env);
        let (above, below) = stored::overrides_and_fallbacks(stored, &shell);
        let has_named = !files::env_files(&options.env).is_empty();
        let mut local = match has_named {
            true => self.of_files(options, dir, dotenv, &Arc::new(above), below)?,
            false => BTreeMap::new(),
        };
        self.cx.variables.sources.extend(shell.keys().map(|name| (name.clone(), VariableSource::Shell)));
        local.extend(shell);
        let all = stored::combined(self.cx, stored, local);
        if has_named { Some(all) } else { self.of_files(options, dir, dotenv, &all, BTreeMap::new()).map(Arc::new) }
    }

    /// The variables of `--env-file` or `.env`. Their values see `outer`, each other, and then `earlier`.
    fn of_files(
        &mut self,
        options: &LoadOptions,
        dir: &Path,
        dotenv: &Path,
        outer: &Environment,
        mut earlier: BTreeMap<String, String>,
    ) -> Option<BTreeMap<String, String>> {
        let named = files::env_files(&options.env);
        if named.is_empty() {
            let mut env = self.with_dotenv(".env", &options.working_dir.join(".env"), outer);
            if dir != options.working_dir {
                env = self.with_dotenv(&dotenv.to_string_lossy(), &dir.join(".env"), &env);
            }
            return Some(Arc::unwrap_or_clone(env));
        }
        let mut found = BTreeMap::new();
        for file in named {
            let (name, path) = (file.to_string_lossy(), options.working_dir.join(&file));
            if self.cx.sources.read(&path, MANIFEST_MAX_BYTES) == Err(ReadError::NotFound) {
                self.cx.problem_in(
                    &name,
                    Mark::default(),
                    "cannot be read: there is no such file",
                    "pass an existing file to `--env-file`",
                );
                return None;
            }
            let more = self.dotenv(&name, &path, None, outer, &earlier);
            self.cx
                .variables
                .sources
                .extend(more.keys().map(|key| (key.clone(), VariableSource::File(name.to_string()))));
            earlier.extend(more.clone());
            found.extend(more);
        }
        Some(found)
    }

    /// Reads and parses a manifest file. `by`: the reference to it in another file, where read errors are reported.
    fn open(&mut self, origin: Origin, path: &Path, by: Option<Mark>) -> Option<Node> {
        let name = origin.name.clone();
        if self.cx.files() >= FILES_MAX {
            let at = by.unwrap_or_default();
            self.cx.problem(at, format!("the project consists of more than {FILES_MAX} Compose files"), "");
            return None;
        }
        let read = self.cx.sources.read(path, MANIFEST_MAX_BYTES);
        let at = by.unwrap_or(Mark { file: u16::try_from(self.cx.files()).unwrap_or(u16::MAX), ..Mark::default() });
        let file = if read.is_ok() || by.is_none() { self.cx.add(origin) } else { 0 };
        match read {
            Ok(bytes) => {
                self.read_bytes += bytes.len();
                if self.read_bytes > FILES_MAX_BYTES {
                    self.cx.problem(
                        at,
                        format!("the project's Compose files have more than {FILES_MAX_BYTES} bytes in total"),
                        "",
                    );
                    return None;
                }
                self.parsed(&bytes, file)
            }
            Err(e) => {
                let (named, hint) = match by {
                    Some(_) => (format!("`{name}` "), if e == ReadError::NotFound { "" } else { unread_hint(&e) }),
                    None => (String::new(), unread_hint(&e)),
                };
                self.cx.problem(at, format!("{named}cannot be read: {e}"), hint);
                None
            }
        }
    }

    /// Parses a file, whose top level must be a map, and reports any error.
    fn parsed(&mut self, bytes: &[u8], file: u16) -> Option<Node> {
        let root = self.read(bytes, file);
        root.map_err(|fault| self.cx.fault(Fault { at: Mark { file, ..fault.at }, ..fault })).ok()
    }

    fn read(&mut self, bytes: &[u8], file: u16) -> Result<Node, Fault> {
        let decoded = encoding::decode(bytes)?;
        let meant = typography::yaml(&decoded)?;
        for (at, remark) in meant.remarks {
            self.cx.notice(NoticeKind::Typography, Mark { file, ..at }, remark);
        }
        if meant.text.contains('$') {
            self.texts.insert(file, Source::new(&meant.text));
        }
        match parse(&meant.text, file)? {
            Some(root) if matches!(root.value, Value::Map(_)) => Ok(root),
            Some(root) => {
                let message = format!("the top level must be a map, found {}", root.describe());
                Err(Fault::new(root.at, message, "begin the file with `services:`"))
            }
            None => Err(Fault::new(Mark { file, line: 1, col: 1 }, "the file is empty", "a project needs `services:`")),
        }
    }

    /// Interpolates variables and resolves `include` and `extends`. `before`: the earlier files, merged.
    fn resolve(&mut self, root: &mut Node, before: Option<&Node>, including: &mut Vec<PathBuf>) {
        let env = self.cx.env(root.at);
        self.substitute(&env, |substitution, findings| substitution.document(root, findings));
        self.cx.check_sealed(root);
        self.include(root, including);
        self.extend(root, before);
    }

    /// Runs an interpolation pass and reports its errors and warnings.
    fn substitute(&mut self, env: &Environment, run: impl FnOnce(Substitution<'_>, &mut Findings)) {
        if !self.cx.interpolates {
            return;
        }
        let mut findings = Findings { substituted_bytes: self.substituted_bytes, ..Findings::default() };
        let variables = |name: &str| {
            self.cx.note_use(name);
            env.get(name).cloned()
        };
        let dollars = |at: Mark, nth: usize| self.texts.get(&at.file).map_or(at, |text| text.dollar(at, nth));
        run(Substitution { variables: &variables, dollars: &dollars }, &mut findings);
        self.substituted_bytes = findings.substituted_bytes;
        self.cx.variables.emptied.extend(findings.emptied);
        for (value, fault) in findings.faults {
            self.cx.fault(fault);
            self.cx.silence(value);
        }
        self.unset.add(findings.unset, findings.unset_in);
    }

    /// Adds the variables of an optional `.env` file to `outer`, which takes precedence.
    fn with_dotenv(&mut self, name: &str, path: &Path, outer: &Environment) -> Environment {
        if self.cx.sources.stored().is_some() {
            let found = self.committed_dotenv(name, path, outer);
            return over(outer, found);
        }
        let found = self.dotenv(name, path, None, outer, &BTreeMap::new());
        over(outer, found)
    }

    /// What a `.env` adds to the stored variables, which `outer` has.
    fn committed_dotenv(&mut self, name: &str, path: &Path, outer: &Environment) -> BTreeMap<String, String> {
        let Some(bytes) = self.cx.committed_env_file(name, path) else {
            self.ignore_dotenv(name, path);
            return BTreeMap::new();
        };
        let found = dotenv::variables(self.cx, name, &bytes, false, &|key| outer.get(key).cloned(), &BTreeMap::new());
        self.cx.variables.dotenv_files.insert(path.to_owned());
        for key in found.keys().filter(|key| !outer.contains_key(*key)) {
            self.cx.variables.sources.insert(key.clone(), VariableSource::File(name.to_owned()));
        }
        found
    }

    /// Stored variables replace this file, which would have filled `${NAME}`.
    fn ignore_dotenv(&mut self, name: &str, path: &Path) {
        self.cx.ignore_env_file(name, path);
        self.cx.variables.dotenv_files.insert(path.to_owned());
        let bytes = self.cx.sources.read(path, MANIFEST_MAX_BYTES).unwrap_or_default();
        let Ok(text) = encoding::decode(&bytes) else { return };
        for name in dotenv::parse(&text, &|_| None, &BTreeMap::new()).variables.into_keys() {
            self.cx.variables.only_in_dotenv.entry(name).or_insert_with(|| path.to_owned());
        }
    }

    /// Reads an env file. `by`: the reference to it; `None` makes the file optional. `earlier`: variables read so far.
    fn dotenv(
        &mut self,
        name: &str,
        path: &Path,
        by: Option<Mark>,
        outer: &Environment,
        earlier: &BTreeMap<String, String>,
    ) -> BTreeMap<String, String> {
        match self.cx.sources.read(path, MANIFEST_MAX_BYTES) {
            Ok(bytes) => {
                return dotenv::variables(self.cx, name, &bytes, false, &|name| outer.get(name).cloned(), earlier);
            }
            Err(e) => match by {
                Some(at) => self.cx.problem(at, format!("`{name}` cannot be read: {e}"), ""),
                None if matches!(e, ReadError::NotFound | ReadError::NotAFile) => {}
                None => self.cx.problem_in(name, Mark::default(), format!("cannot be read: {e}"), ""),
            },
        }
        BTreeMap::new()
    }

    /// The path for messages: relative to the working directory if possible.
    fn shown(&self, path: &Path) -> Arc<str> {
        path.strip_prefix(&self.working_dir).unwrap_or(path).to_string_lossy().into()
    }
}

/// Merges two sets of variables; `outer` wins.
fn over(outer: &Environment, mut below: BTreeMap<String, String>) -> Environment {
    if below.is_empty() {
        return outer.clone();
    }
    below.extend(outer.iter().map(|(name, value)| (name.clone(), value.clone())));
    Arc::new(below)
}

fn unread_hint(error: &ReadError) -> &'static str {
    match error {
        ReadError::NotFound => "specify the Compose file with `-f FILE`",
        ReadError::NotAFile => "specify the path of the Compose file, not of its directory",
        ReadError::TooLarge { .. } => {
            "move long text values into separate files, and list those files under `configs:`"
        }
        ReadError::Other(_) => "",
    }
}

/// If `path` is remote (OCI, git or a URL), describes its kind for an error message.
fn remote(path: &str) -> Option<&'static str> {
    if path.starts_with("oci:") {
        return Some("an OCI artifact");
    }
    let is_git =
        path.starts_with("git@") || path.starts_with("github.com/") || path.contains(".git#") || path.ends_with(".git");
    if is_git || path.starts_with("ssh://") || path.starts_with("git://") {
        return Some("a git repository");
    }
    path.contains("://").then_some("a remote file")
}

/// The document's `services` map.
fn services(root: &Node) -> Option<&Node> {
    root.get("services").map(|entry| &entry.value).filter(|node| matches!(node.value, Value::Map(_)))
}
