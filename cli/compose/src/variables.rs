//! A project's stored variables as an input of loading, and what a load has found out about its variables.
//!
//! A sealed variable is interpolated as a reference, so no sealed value is in a tree, a message or a spec.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};

use proto_model::command;
use proto_model::hint::CommandLine;
use proto_model::id::ProjectName;
use proto_model::source_hosts::SourceHost;
use proto_model::variable::{StoredValue, StoredVariable, reference};
use zeroize::Zeroizing;

use crate::tree::Mark;

/// The variables that the cluster stores for a project.
#[derive(Debug, Clone)]
pub struct Stored {
    pub project: ProjectName,
    pub variables: BTreeMap<String, StoredVariable>,
    /// How hints call ctl for this cluster.
    pub ctl: CommandLine,
    /// Identifies their last change.
    pub revision: u64,
    pub committed_env: CommittedEnv,
    /// Those of the project's Git source. The caller adds them to the spec.
    pub hosts: Vec<SourceHost>,
    pub checkout: Option<SourceCheckout>,
}

/// The files are a commit that a Git source has checked out, so nobody can add one.
#[derive(Debug, Clone, Default)]
pub struct SourceCheckout {
    /// The absolute paths of its `--ignore`.
    pub ignored: Vec<PathBuf>,
}

/// Whether a `.env` counts below the stored variables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommittedEnv {
    /// For previews, and for projects that have stored variables with version 0.4.0.
    Ignored,
    /// If Git says that it is committed.
    AskGit,
    /// The files are those of a commit.
    Always,
}

impl Stored {
    /// The names of the variables that stand in for an `env_file`.
    pub(crate) fn replacing_env_file(&self, key: &str) -> Vec<&String> {
        self.variables.iter().filter(|(_, variable)| variable.env_files.contains(key)).map(|(name, _)| name).collect()
    }

    pub(crate) fn hint_to_set(&self, name: &str) -> String {
        format!("store the variable with `{}`", command!("{} env set {} -p {}", self.ctl, name, self.project))
    }

    pub(crate) fn hint_to_set_plain(&self, name: &str) -> String {
        let set = command!("{} env set --plain {}=VALUE -p {}", self.ctl, name, self.project);
        format!("store the variable with `{set}`")
    }

    pub(crate) fn hint_to_import(&self, key: &str) -> String {
        let import = command!("{} env import FILE --for {} -p {}", self.ctl, key, self.project);
        format!("let stored variables stand in for it with `{import}`")
    }
}

/// Where the value of a variable comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VariableSource {
    Stored,
    Shell,
    /// A file of `--env-file`, or the `env_file` of an `include`.
    File(String),
    Unset,
}

impl fmt::Display for VariableSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            VariableSource::Stored => f.write_str("stored"),
            VariableSource::Shell => f.write_str("from the shell"),
            VariableSource::File(name) => write!(f, "from {name}"),
            VariableSource::Unset => f.write_str("not set"),
        }
    }
}

/// What a load has found out about variables. `Debug` hides the values.
#[derive(Clone, Default)]
pub struct VariableUse {
    /// Whether stored variables can change the result: the manifest has variables, env files or profiles.
    pub matters: bool,
    /// `Stored::revision`, also if the project stores none any more.
    pub revision: u64,
    /// The variables that the manifest uses. Empty if the project stores none.
    pub sources: BTreeMap<String, VariableSource>,
    /// The stored variables that it does not use.
    pub unused: BTreeSet<String>,
    /// All that it has looked up.
    pub used: BTreeSet<String>,
    /// The variables without a value or a default, for which an empty string was used, or which are required.
    pub unset: BTreeSet<String>,
    /// The env files that do not exist or count, and for which no variables stand in, each with whether it is required.
    pub missing_env_files: BTreeMap<PathBuf, bool>,
    /// The files that would fill `${NAME}` if the project stored no variables.
    pub dotenv_files: BTreeSet<PathBuf>,
    /// The variables that it uses and that are unset, each with the one of those files that sets it.
    pub only_in_dotenv: BTreeMap<String, PathBuf>,
    pub sealed: BTreeMap<String, StoredValue>,
    /// Local values for sealed variables. Until they are sealed too, the spec has the digests of the stored ones.
    pub overrides: BTreeMap<String, Zeroizing<String>>,
    /// The sealed variables that are used where no secret can go, each with one such place.
    pub misplaced: BTreeMap<String, String>,
    /// The env files of services and of `include`, by their absolute paths.
    pub env_files: BTreeMap<PathBuf, EnvFileUse>,
    /// The values that an unset variable has left empty, each with its name.
    pub(crate) emptied: BTreeMap<Mark, String>,
}

#[derive(Debug, Clone)]
pub struct EnvFileUse {
    /// The path by which variables stand in for it.
    pub key: String,
    /// It has `format: raw`.
    pub is_raw: bool,
}

impl fmt::Debug for VariableUse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("VariableUse").field("sources", &self.sources).finish_non_exhaustive()
    }
}

/// What `${name}` becomes.
pub fn interpolated(name: &str, value: &StoredValue) -> String {
    match value {
        StoredValue::Plain(text) => text.clone(),
        StoredValue::Sealed { is_empty: true, .. } => String::new(),
        StoredValue::Sealed { .. } | StoredValue::Lost => reference(name),
    }
}

/// A path for an env file that is the same in every checkout, and on every system.
pub fn env_file_key(project_dir: &Path, path: &Path, written: &str) -> String {
    if written.starts_with(['/', '~']) {
        return written.to_owned();
    }
    let common = project_dir.iter().zip(path).take_while(|(ours, its)| ours == its).count();
    let up = project_dir.iter().skip(common).map(|_| "..".to_owned());
    Vec::from_iter(up.chain(path.iter().skip(common).map(|part| part.to_string_lossy().into_owned()))).join("/")
}
