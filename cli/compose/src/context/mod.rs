//! State shared while a manifest is converted to a spec: its files, variables, errors and notices.
//!
//! Knows no Compose keys. Used throughout `assemble` and `lower`; the typed accessors are in `values`.

mod fields;
mod values;
mod variables;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

pub use fields::{Field, Fields, Record};

use crate::Sources;
use crate::notice_kind::NoticeKind;
use crate::problem::{Notice, Notices, PROBLEMS_KEPT, PROBLEMS_KEPT_BY_CHECK, Problem};
use crate::suggest::nearest;
use crate::tree::{Fault, Mark};
use crate::variables::VariableUse;
use proto_model::id::ServiceName;
use proto_model::spec::BlobKind;

/// A file's interpolation variables: `.env` or an include's `env_file`, overridden by the process environment.
pub type Environment = Arc<BTreeMap<String, String>>;

/// A file of the manifest.
#[derive(Debug, Clone)]
pub struct Origin {
    /// The file name for messages.
    pub name: Arc<str>,
    /// The absolute directory against which the file's relative paths are resolved.
    pub dir: PathBuf,
    pub env: Environment,
}

/// Provides files and variables to the conversion, and collects its errors and notices.
pub struct Context<'a> {
    pub sources: &'a dyn Sources,
    /// Services skipped for lack of an active profile, each with its profiles.
    pub left_out: BTreeMap<String, Vec<String>>,
    /// Those of them that have `build`, which another build may need.
    pub left_out_builds: BTreeMap<String, crate::tree::Node>,
    origins: Vec<Origin>,
    problems: BTreeSet<(u16, Problem)>,
    problems_kept: usize,
    problems_left_out: usize,
    checks_all_keys: bool,
    pub interpolates: bool,
    silenced: BTreeSet<Mark>,
    pub notices: Notices,
    pub(crate) record: Rc<Record>,
    /// Keys overridden by a later file: path, position, and position of the override.
    pub replaced: Vec<(String, Mark, Mark)>,
    /// The sources of bind mounts that are written relative to the project, made absolute.
    pub relative_paths: BTreeSet<String>,
    /// The jobs that labels define, each with the service that has the labels.
    pub label_jobs: BTreeMap<ServiceName, ServiceName>,
    /// The cluster's name of each `external` config and secret that a service uses.
    pub external: BTreeMap<(BlobKind, String), String>,
    /// The path of each job that labels define, and where they are.
    pub implied: BTreeMap<String, Mark>,
    pub variables: VariableUse,
    /// The shell's HOME. A stored variable of that name is for containers.
    pub home: Option<String>,
    /// The names of the variables that were looked up.
    pub used: Rc<RefCell<BTreeSet<String>>>,
    /// The local env files that stored variables replace.
    ignored: BTreeSet<PathBuf>,
}

/// Sort rank for messages about other files, such as env files: after all manifest files.
const ELSEWHERE: u16 = u16::MAX;

impl<'a> Context<'a> {
    pub fn new(sources: &'a dyn Sources) -> Self {
        Context {
            sources,
            left_out: BTreeMap::new(),
            left_out_builds: BTreeMap::new(),
            origins: Vec::new(),
            problems: BTreeSet::new(),
            problems_kept: PROBLEMS_KEPT,
            problems_left_out: 0,
            checks_all_keys: false,
            interpolates: true,
            silenced: BTreeSet::new(),
            notices: Notices::default(),
            record: Rc::default(),
            replaced: Vec::new(),
            relative_paths: BTreeSet::new(),
            label_jobs: BTreeMap::new(),
            external: BTreeMap::new(),
            implied: BTreeMap::new(),
            variables: VariableUse::default(),
            home: None,
            used: Rc::default(),
            ignored: BTreeSet::new(),
        }
    }

    /// Switches to `ctl check` mode: records every key and raises the error limit.
    pub fn check_all_keys(&mut self) {
        self.problems_kept = PROBLEMS_KEPT_BY_CHECK;
        self.checks_all_keys = true;
        self.record.keep(true);
    }

    /// Whether this is `ctl check` mode.
    pub fn checks_all_keys(&self) -> bool {
        self.checks_all_keys
    }

    /// Whether errors were dropped because the limit was reached.
    pub fn has_left_out(&self) -> bool {
        self.problems_left_out > 0
    }

    /// Registers a file and returns its index for `Mark::file`.
    pub fn add(&mut self, origin: Origin) -> u16 {
        self.origins.push(origin);
        u16::try_from(self.origins.len() - 1).unwrap_or(ELSEWHERE)
    }

    /// Replaces the variables of all files registered so far, to add `COMPOSE_PROJECT_NAME`.
    pub fn set_env(&mut self, env: &Environment) {
        self.origins.iter_mut().for_each(|origin| origin.env = env.clone());
    }

    pub fn files(&self) -> usize {
        self.origins.len()
    }

    /// The file names, indexed by `Mark::file`.
    pub fn names(&self) -> Vec<Arc<str>> {
        self.origins.iter().map(|origin| origin.name.clone()).collect()
    }

    /// The file that contains `at`.
    pub fn origin(&self, at: Mark) -> Option<&Origin> {
        self.origins.get(usize::from(at.file))
    }

    /// The base directory for relative paths in the file that contains `at`.
    pub fn dir(&self, at: Mark) -> &Path {
        self.origin(at).map_or(Path::new("/"), |origin| &origin.dir)
    }

    /// The variables visible to the file that contains `at`.
    pub fn env(&self, at: Mark) -> Environment {
        self.origin(at).map(|origin| origin.env.clone()).unwrap_or_default()
    }

    /// Looks up a variable as the file that contains `at` sees it.
    pub fn variable(&self, at: Mark, name: &str) -> Option<String> {
        self.note_use(name);
        self.origin(at)?.env.get(name).cloned()
    }

    /// Describes the position `other` in a message located at `at`: `on line 3` or `in base.yaml:3:5`.
    pub fn elsewhere(&self, other: Mark, at: Mark) -> String {
        match self.origin(other) {
            Some(origin) if other.file != at.file => format!("in {}:{}:{}", origin.name, other.line, other.col),
            _ => format!("on line {}", other.line),
        }
    }

    /// Records, for `ctl check`, a key that is consumed before `lower` runs, such as `extends`.
    pub fn understood(&mut self, path: impl Into<String>, at: Mark) {
        self.record.note(|| path.into(), at);
    }

    /// Takes the recorded key paths and their positions.
    pub fn take_record(&mut self) -> Vec<(String, Mark)> {
        self.record.take()
    }

    /// Notes that a key of an earlier file is replaced by the one of a later file.
    pub fn replaced(&mut self, path: String, earlier: Mark, by: Mark) {
        self.replaced.push((path, earlier, by));
    }

    fn name(&self, at: Mark) -> Arc<str> {
        self.origin(at).map(|origin| origin.name.clone()).unwrap_or_default()
    }

    /// Suppresses follow-up errors at a value whose first error has been reported.
    pub fn silence(&mut self, value: Mark) {
        self.silenced.insert(value);
    }

    pub fn problem(&mut self, at: Mark, message: impl Into<String>, hint: &str) {
        if self.silenced.contains(&at) {
            return;
        }
        let file = self.name(at);
        self.add_problem(at.file, &file, at, message, hint);
    }

    /// Reports an error in a file other than a Compose file, such as an env file.
    pub fn problem_in(&mut self, file: &str, at: Mark, message: impl Into<String>, hint: &str) {
        self.add_problem(ELSEWHERE, file, at, message, hint);
    }

    fn add_problem(&mut self, rank: u16, file: &str, at: Mark, message: impl Into<String>, hint: &str) {
        if self.is_full() {
            return self.leave_out();
        }
        let hint = (!hint.is_empty()).then(|| hint.to_owned());
        let problem = Problem { path: file.to_owned(), line: at.line, col: at.col, message: message.into(), hint };
        self.problems.insert((rank, problem));
    }

    /// Counts an error beyond the limit, and stops recording keys, since per-key verdicts are now unreliable.
    pub(crate) fn leave_out(&mut self) {
        self.problems_left_out += 1;
        self.record.keep(false);
    }

    /// Reports a `Fault` as an error.
    pub fn fault(&mut self, fault: Fault) {
        let hint = self.hint_for(&fault);
        self.problem(fault.at, fault.message, &hint);
    }

    /// A project with stored variables does not get a missing one from `.env`.
    pub fn hint_for(&mut self, fault: &Fault) -> String {
        self.variables.unset.extend(fault.missing_variable.clone());
        match self.store().zip(fault.missing_variable.as_deref()) {
            Some((stored, name)) => stored.hint_to_set(name),
            None => fault.hint.clone().unwrap_or_default(),
        }
    }

    pub fn notice(&mut self, kind: NoticeKind, at: Mark, text: impl Into<String>) {
        let file = self.name(at);
        self.notices.add(at.file, Notice { file, line: at.line, col: at.col, text: text.into(), kind });
    }

    pub fn no_effect(&mut self, kind: NoticeKind, field: &Field<'_>, why: &str) {
        self.notice(kind, field.at, format!("`{}` has no effect: {why}", field.path));
    }

    /// Adds a notice about a file other than a Compose file.
    pub fn notice_in(&mut self, kind: NoticeKind, file: &str, at: Mark, text: String) {
        self.notices.add(ELSEWHERE, Notice { file: file.into(), line: at.line, col: at.col, text, kind });
    }

    /// All errors and notices, sorted by position.
    pub fn finish(self) -> (Vec<Problem>, Vec<Notice>) {
        let name = self.name(Mark::default());
        let notices = if self.checks_all_keys { self.notices.each() } else { self.notices.summary() };
        let mut problems: Vec<Problem> = self.problems.into_iter().map(|(_, problem)| problem).collect();
        if self.problems_left_out > 0 {
            let message = match self.problems_left_out {
                1 => "1 more problem is not shown".to_owned(),
                more => format!("{more} more problems are not shown"),
            };
            problems.push(Problem { path: name.to_string(), line: 0, col: 0, message, hint: None });
        }
        (problems, notices)
    }

    /// A "did you mean" suggestion. Skipped once there are more errors than anyone will read.
    pub fn suggest<'w>(&self, word: &str, known: impl IntoIterator<Item = &'w str>) -> Option<&'w str> {
        if self.problems.len() >= PROBLEMS_KEPT { None } else { nearest(word, known) }
    }

    pub fn problem_count(&self) -> usize {
        self.problems.len() + self.problems_left_out
    }

    pub fn has_problems(&self) -> bool {
        !self.problems.is_empty()
    }

    /// Whether the error limit is reached, so that further errors are only counted.
    pub fn is_full(&self) -> bool {
        self.problems.len() >= self.problems_kept
    }
}
