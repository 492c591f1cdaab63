//! Loads Compose files into a typed project. Unsupported keys are rejected with their name and position.
//!
//! Pure except for `files`: contents come through `Sources`, and the environment is an argument. Never contacts a
//! server. Called by `ctl apply`, `plan`, `check`, `config` and `dev`. `lower/keys` lists the unsupported keys.

mod assemble;
mod canonical;
mod check;
mod context;
mod cron;
mod dotenv;
mod encoding;
mod files;
mod final_stage;
mod interpolate;
mod lower;
mod middleware_files;
mod notice_kind;
mod own_keys;
mod parse;
mod problem;
mod project;
mod schema;
mod source;
mod spans;
mod suggest;
mod toml;
mod tree;
mod typography;
mod variables;
mod windows_paths;
mod words;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use proto_model::build::BuildSpec;
use proto_model::id::{BlobDigest, ProjectName, ServiceName};
use proto_model::spec::{BlobKind, FileMount, ProjectSpec};
use zeroize::Zeroizing;

pub use assemble::profiles::PROFILES_OF_SERVICE;
pub use assemble::unapplied::WITHOUT_DEPENDENCIES;
pub use canonical::{Config, Document, config};
pub use check::{CheckReport, KeyReport, KeyVerdict, Support, check};
pub use cron::{CronError, read_cron, six_fields_warning};
pub use files::{DOCKERFILE, Disk, ENV_FILES_VARIABLE, chosen, discover};
pub use final_stage::FinalStage;
pub use middleware_files::{MiddlewareFiles, middleware_files};
pub use notice_kind::NoticeKind;
pub use problem::{Notice, Position, Problem};
pub use project::absolute;
pub use schema::schema;
pub use spans::Spans;
pub use variables::{CommittedEnv, EnvFileUse, SourceCheckout, Stored, VariableSource, VariableUse};
pub use words::{bytes, cpu_millis, duration_ms, split_command};

use context::Context;

/// File access: the disk in production, a map in tests.
pub trait Sources {
    fn read(&self, path: &Path, max_bytes: usize) -> Result<Vec<u8>, ReadError>;

    /// The project's stored variables, if it has any.
    fn stored(&self) -> Option<&Stored> {
        None
    }

    /// The same, also without any variable, if the files are a commit that a Git source has checked out.
    fn of_source(&self) -> Option<&Stored> {
        None
    }

    /// The content of a `.env` as it is committed to Git, if it is and the project's stored variables let it count.
    fn committed(&self, _path: &Path) -> Option<Vec<u8>> {
        None
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    #[error("there is no such file")]
    NotFound,
    /// It is a directory, a socket or the like.
    #[error("the path is not a file")]
    NotAFile,
    #[error("the file has more than {max_bytes} bytes")]
    TooLarge { max_bytes: usize },
    /// Any other OS error.
    #[error("{0}")]
    Other(String),
}

/// The manifest to load.
#[derive(Debug, Clone)]
pub enum Input {
    /// A file, relative to the working directory. Paths in it are relative to its own directory.
    File(PathBuf),
    /// Text such as standard input. Paths in it are relative to the working directory.
    Text {
        /// The name in messages, such as `-`.
        name: String,
        bytes: Vec<u8>,
    },
    /// The one service that the `Dockerfile` in the working directory implies.
    Dockerfile,
}

/// The inputs of `load`. `Debug` hides the environment's values.
#[derive(Clone)]
pub struct LoadOptions {
    /// One or more Compose files, merged in order; later ones override earlier ones.
    pub inputs: Vec<Input>,
    /// Active profiles. If empty, `COMPOSE_PROFILES` applies. `*` activates all.
    pub profiles: Vec<String>,
    /// The project name from `-p`.
    pub project_name: Option<String>,
    /// The process environment. It wins over `.env`.
    pub env: BTreeMap<String, String>,
    /// Must be absolute.
    pub working_dir: PathBuf,
}

impl fmt::Debug for LoadOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LoadOptions")
            .field("inputs", &self.inputs)
            .field("profiles", &self.profiles)
            .field("project_name", &self.project_name)
            .field("env", &format_args!("{} variables", self.env.len()))
            .field("working_dir", &self.working_dir)
            .finish()
    }
}

/// A loaded project. Before it is sent, configs and secrets must be uploaded and images built.
#[derive(Debug, Clone)]
pub struct Loaded {
    /// The project. Digests of configs and secrets are empty: see `with_digests`.
    pub spec: ProjectSpec,
    /// Contents of the configs and secrets that services use.
    pub blobs: Vec<Blob>,
    /// The images to build, by service. A service without an active profile is here if another build uses its image.
    pub builds: BTreeMap<ServiceName, BuildSpec>,
    /// The jobs that labels define, each with the service that has the labels.
    pub label_jobs: BTreeMap<ServiceName, ServiceName>,
    /// The project's directory, absolute.
    pub dir: PathBuf,
    /// The sources of the bind mounts that mean this machine and not a node, made absolute as in `spec`.
    pub relative_paths: BTreeSet<String>,
    /// The cluster's name of each `external` config and secret that a service uses, by kind and key.
    pub external: BTreeMap<(BlobKind, String), String>,
    /// Warnings and notes, sorted by position.
    pub notices: Vec<Notice>,
    /// The source position of each field, to locate errors that the server reports.
    pub spans: Spans,
    pub variables: VariableUse,
}

/// The content of a config or a secret. Wiped from memory when dropped, never shown.
#[derive(Clone, PartialEq, Eq)]
pub struct Blob {
    pub kind: BlobKind,
    /// Key under `configs:` or `secrets:`.
    pub name: String,
    pub content: Zeroizing<Vec<u8>>,
}

impl Blob {
    fn is_for(&self, file: &FileMount) -> bool {
        self.kind == file.kind && self.name == file.name
    }

    /// The names of the sealed variables in it.
    fn references(&self) -> impl Iterator<Item = &str> {
        proto_model::variable::references(std::str::from_utf8(&self.content).unwrap_or_default())
    }
}

impl fmt::Debug for Blob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Blob({:?} {}, {} bytes)", self.kind, self.name, self.content.len())
    }
}

/// A blob that has no digest yet.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the {kind} `{name}` was not uploaded because of a bug in Wherry; please report it", kind = kind_word(*.kind))]
pub struct MissingDigest {
    pub kind: BlobKind,
    pub name: String,
}

fn kind_word(kind: BlobKind) -> &'static str {
    match kind {
        BlobKind::Config => "config",
        BlobKind::Secret => "secret",
    }
}

impl Loaded {
    /// The project with each config's and secret's digest, as the server returned them for the uploaded blobs.
    pub fn with_digests(
        &self,
        digests: &BTreeMap<(BlobKind, String), BlobDigest>,
    ) -> Result<ProjectSpec, MissingDigest> {
        let mut spec = self.spec.clone();
        let digest = |kind, name: &String| {
            digests.get(&(kind, name.clone())).cloned().ok_or(MissingDigest { kind, name: name.clone() })
        };
        for secret in spec.services.values_mut().flat_map(|s| &mut s.routes).flat_map(|route| &mut route.certificate) {
            secret.digest = digest(BlobKind::Secret, &secret.name)?.0;
        }
        for service in spec.services.values_mut().filter(|s| !s.container.files.is_empty()) {
            for file in &mut Arc::make_mut(&mut service.container).files {
                file.digest = digest(file.kind, &file.name)?;
                let is_sealed = |name: &str| self.variables.sealed.contains_key(name);
                let has_sealed = self.blobs.iter().any(|blob| blob.is_for(file) && blob.references().any(is_sealed));
                // The cluster stores all external ones as secrets, and a node keeps only secrets off its disk.
                if has_sealed || self.external.contains_key(&(file.kind, file.name.clone())) {
                    file.kind = BlobKind::Secret;
                }
            }
        }
        Ok(spec)
    }
}

/// Loads a manifest. On failure returns up to 100 errors sorted by position, plus a count of the rest.
pub fn load(options: &LoadOptions, sources: &dyn Sources) -> Result<Loaded, Vec<Problem>> {
    let mut cx = Context::new(sources);
    let assembled = assemble::assemble(options, &mut cx);
    let lowered = assembled.as_ref().and_then(|a| lower::lower(&a.root, &mut cx, a.name.as_ref()));
    let files = cx.names();
    let dir = cx.dir(tree::Mark::default()).to_owned();
    let (relative_paths, external) = (std::mem::take(&mut cx.relative_paths), std::mem::take(&mut cx.external));
    let (implied, label_jobs) = (std::mem::take(&mut cx.implied), std::mem::take(&mut cx.label_jobs));
    let variables = cx.take_variables();
    let (problems, notices) = cx.finish();
    match (assembled, lowered) {
        (Some(assembled), Some((spec, blobs, builds))) if problems.is_empty() => {
            let spans = Spans::of(&assembled.root, files, implied);
            Ok(Loaded { spec, blobs, builds, label_jobs, dir, relative_paths, external, notices, spans, variables })
        }
        _ if !problems.is_empty() => Err(problems),
        _ => Err(vec![nameless(files.first().cloned().unwrap_or_default())]),
    }
}

/// How a manifest uses variables, even an invalid one. Fails only if its files cannot be read.
pub fn variable_use(options: &LoadOptions, sources: &dyn Sources) -> Result<VariableUse, Vec<Problem>> {
    let mut cx = Context::new(sources);
    let Some(assembled) = assemble::assemble(options, &mut cx) else { return Err(cx.finish().0) };
    lower::lower(&assembled.root, &mut cx, assembled.name.as_ref());
    Ok(cx.take_variables())
}

/// The variables of an env file, and notices about it.
pub type EnvFileContent = (BTreeMap<String, String>, Vec<Notice>);

/// Parses an env file. Its `${NAME}` looks in the file itself, then in `stored`, and then in `shell`. A line with
/// only a name takes the stored value. A sealed value becomes a reference.
pub fn env_file(
    name: &str,
    bytes: &[u8],
    is_raw: bool,
    stored: &Stored,
    shell: &BTreeMap<String, String>,
) -> Result<EnvFileContent, Vec<Problem>> {
    let mut known = shell.clone();
    known.extend(stored.variables.iter().map(|(key, one)| (key.clone(), variables::interpolated(key, &one.value))));
    let own = dotenv::variables(&mut Context::new(&Disk), name, bytes, is_raw, &|_| None, &known);
    let passed_on =
        |key: &str| known.get(key).filter(|_| stored.variables.contains_key(key) && !own.contains_key(key)).cloned();
    let mut cx = Context::new(&Disk);
    let variables = dotenv::variables(&mut cx, name, bytes, is_raw, &passed_on, &known);
    let (problems, notices) = cx.finish();
    if problems.is_empty() { Ok((variables, notices)) } else { Err(problems) }
}

/// The manifest's project name, if its files are readable. Does not validate the manifest.
pub fn name(options: &LoadOptions, sources: &dyn Sources) -> Option<ProjectName> {
    assemble::name(options, &mut Context::new(sources))
}

/// The error for an otherwise valid manifest without a project name.
fn nameless(file: Arc<str>) -> Problem {
    let hint = Some(project::HINT.to_owned());
    Problem { path: file.to_string(), line: 0, col: 0, message: "the project has no name".into(), hint }
}
